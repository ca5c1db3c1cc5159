"""Checks a login against a registry of images, as the registry's HTTP API V2 and its token authentication specify.

The password is sent only over TLS with a trusted certificate, or to this machine's loopback addresses.
"""

from __future__ import annotations

import json
import ssl
from base64 import b64encode
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlencode, urlsplit
from urllib.request import parse_http_list

from argosy.drivers.http_client import Answer, environment_proxy, fetch
from argosy_core.rules.unitfile.secrets import DEFAULT_REGISTRY
from kernel.util.host_port import host_of, is_loopback
from kernel.util.tls_trust import client_context

#: Seconds to wait for a connection, and for each part of an answer.
WAIT_S = 10.0
#: Bytes of an answer that are read.
BODY_BYTES_MAX = 1 << 20
#: Where Docker's engine looks for the authorities of private registries: ``HOST[:PORT]/*.crt``.
AUTHORITIES = Path("/etc/docker/certs.d")
#: Serves the API of docker.io.
_DOCKER_HUB = "registry-1.docker.io"


class LoginRejected(Exception):
    """The registry does not accept the user name and password."""


class LoginUnchecked(Exception):
    """The registry could not be asked, or its answer decides nothing; the text says why."""


def check_login(registry: str, username: str, password: str) -> None:
    """Return if a registry accepts a login; raises :class:`LoginRejected` or :class:`LoginUnchecked`."""
    url, first = _probe(registry)
    if first.status != HTTPStatus.UNAUTHORIZED:
        is_open = first.status == HTTPStatus.OK
        raise LoginUnchecked("it does not ask for one" if is_open else f"{url} answers with status {first.status}")
    challenges = dict(map(_challenge, first.headers.getlist("WWW-Authenticate")))
    authorization = "Basic " + b64encode(f"{username}:{password}".encode()).decode()
    if "bearer" in challenges:
        authorization = "Bearer " + _token(registry, challenges["bearer"], username, authorization)
    elif "basic" not in challenges:
        raise LoginUnchecked("it offers neither Basic nor Bearer authentication")
    _authenticated(registry, url, authorization)


def _probe(registry: str) -> tuple[str, Answer]:
    """The URL of the API, and its answer without a login.  Like the engine, this accepts plain HTTP on loopback."""
    host = _DOCKER_HUB if registry == DEFAULT_REGISTRY else registry
    try:
        return f"https://{host}/v2/", _get(registry, f"https://{host}/v2/")
    except LoginUnchecked:
        if not is_loopback(host_of(host)):
            raise
    return f"http://{host}/v2/", _get(registry, f"http://{host}/v2/")


def _challenge(header: str) -> tuple[str, dict[str, str]]:
    """The scheme and parameters of a ``WWW-Authenticate`` header."""
    scheme, _, rest = header.strip().partition(" ")
    pairs = (item.partition("=") for item in parse_http_list(rest))
    return scheme.lower(), {key.strip().lower(): value.strip().strip('"') for key, _, value in pairs}


def _token(registry: str, challenge: dict[str, str], username: str, authorization: str) -> str:
    """A token from the service that the registry names."""
    realm = challenge.get("realm", "")
    try:
        parts = urlsplit(realm)
    except ValueError as error:
        raise LoginUnchecked(f"its token service {realm!r}: {error}") from None
    is_local = is_loopback(parts.hostname or "")
    if is_local and not is_loopback(host_of(registry)):
        raise LoginUnchecked(f"its token service {realm!r} is a loopback address")
    if parts.scheme not in (("https", "http") if is_local else ("https",)):
        raise LoginUnchecked(f"its token service {realm!r} does not use HTTPS")
    query = {"account": username} | {key: challenge[key] for key in ("service", "scope") if key in challenge}
    url = parts._replace(query="&".join(filter(None, [parts.query, urlencode(query)]))).geturl()
    try:
        answer = json.loads(_authenticated(registry, url, authorization).body)
    except ValueError:
        answer = None
    token = answer.get("token") or answer.get("access_token") if isinstance(answer, dict) else None
    if not isinstance(token, str) or not (token.isascii() and token.isprintable()):
        raise LoginUnchecked(f"its token service {realm!r} answers without a token")
    return token


def _authenticated(registry: str, url: str, authorization: str) -> Answer:
    """The answer to a request with credentials, if it accepts them."""
    response = _get(registry, url, authorization)
    if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        raise LoginRejected(f"status {response.status}")
    if response.status != HTTPStatus.OK:
        raise LoginUnchecked(f"{url} answers with status {response.status}")
    return response


def _get(registry: str, url: str, authorization: str = "") -> Answer:
    """One request.  Redirects are not followed: they could take the credentials elsewhere."""
    try:
        is_local = is_loopback(urlsplit(url).hostname or "")
        headers = {"Authorization": authorization} if authorization else {}
        proxy = "" if is_local else environment_proxy(url)
        tls = _tls(registry, is_local)
        return fetch(url, seconds=WAIT_S, bytes_max=BODY_BYTES_MAX, headers=headers, proxy=proxy, tls=tls)
    except (OSError, ValueError) as error:
        raise LoginUnchecked(f"{url} cannot be reached from here: {error}") from None


def _tls(registry: str, is_local: bool) -> ssl.SSLContext:
    """Trusts what the engine trusts: the system's authorities, the registry's own, and any certificate on loopback."""
    context = client_context()
    if is_local:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    for file in sorted((AUTHORITIES / registry).glob("*.crt")):
        context.load_verify_locations(file)
    return context
