"""Reads the index of an image from its registry, because the engine's API does not tell the digests in an index.

It follows the engine's settings for mirrors, proxies, certificates and insecure registries.  An answer is used only if
it matches the digest that was asked for, so no server on the way can change the result.
"""

from __future__ import annotations

import hashlib
import ipaddress
import logging
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode, urljoin, urlsplit
from urllib.request import parse_http_list, parse_keqv_list, proxy_bypass_environment  # type: ignore[attr-defined]

import msgspec
import urllib3
from msgspec import Struct, field

from argosy_core.rules.images import names
from argosy_core.rules.images.logins import Login
from argosy_core.rules.unitfile.secrets import DEFAULT_REGISTRY, registry_of
from kernel.errors import Failed
from kernel.util.tls_trust import client_context

from ..http_client import Answer, SlowAnswer, fetch

logger = logging.getLogger("argosy.images")

#: Seconds for one connection or one read.
_STEP_S = 3.0
#: Seconds after which nothing more is requested or read.
_TOTAL_S = 8.0
#: The largest manifest that registries must accept.
_BYTES_MAX = 4 * 1024 * 1024
#: The most redirects that are followed for one manifest.
_REDIRECTS_MAX = 3
_CERTIFICATES = Path("/etc/docker/certs.d")
_HUB = "registry-1.docker.io"
_MANIFEST_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)


class _Registry(Struct):
    is_secure: bool = field(name="Secure", default=True)


class _Registries(Struct):
    insecure_networks: list[str] | None = field(name="InsecureRegistryCIDRs", default=None)
    by_name: dict[str, _Registry] | None = field(name="IndexConfigs", default=None)
    mirrors: list[str] | None = field(name="Mirrors", default=None)


class EngineSettings(Struct, rename="pascal"):
    """The part of the engine's ``/info`` that says how it reaches registries."""

    registry_config: _Registries | None = None
    http_proxy: str = ""
    https_proxy: str = ""
    no_proxy: str = ""


class _Platform(Struct):
    os: str = ""
    architecture: str = ""


class _Entry(Struct):
    digest: str
    platform: _Platform | None = None


class _Manifest(Struct):
    manifests: list[_Entry] | None = None


class _Token(Struct):
    token: str = ""
    access_token: str = ""


class _Source(NamedTuple):
    url: str
    login: Login | None = None
    is_insecure: bool = False


def platforms_of(image: str, login: Login | None, settings: EngineSettings) -> dict[str, str]:
    """See :meth:`argosy_core.rules.images.port.EngineImages.platforms`."""
    repository, _, digest = names.split(image)
    registry = registry_of(repository)
    path = repository.removeprefix(f"{registry}/")
    if registry == DEFAULT_REGISTRY and "/" not in path:
        path = f"library/{path}"
    deadline = time.monotonic() + _TOTAL_S
    busy = ""
    problem = ""
    for source in _sources(registry, login, settings.registry_config or _Registries()):
        try:
            answer = _Client(source, settings, deadline).manifest(path, digest)
            if answer.status == HTTPStatus.OK:
                return _platforms_in(answer.body, digest)
        except SlowAnswer:
            busy = "does not answer in time"
            continue
        except (OSError, ValueError) as error:
            problem = type(error).__name__  # its text may quote a proxy's password
            continue
        problem = f"status {answer.status}"
        if answer.status == HTTPStatus.TOO_MANY_REQUESTS or answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            busy = f"answers with status {answer.status}"
        elif answer.status == HTTPStatus.NOT_FOUND:
            busy = ""  # a broken mirror must not hide for ever that the registry has deleted the index
    if busy:
        raise Failed(f"{registry} {busy}")
    logger.info("the index of %s cannot be read (%s), so only its digest is compared", names.shortened(image), problem)
    return {}


def _platforms_in(body: bytes, digest: str) -> dict[str, str]:
    if f"sha256:{hashlib.sha256(body).hexdigest()}" != digest:
        raise ValueError("the manifest does not match its digest")
    entries = msgspec.json.decode(body, type=_Manifest).manifests
    if entries is None:
        return {digest: ""}
    return {
        entry.digest: f"{entry.platform.os}/{entry.platform.architecture}" if entry.platform else ""
        for entry in entries
    }


def _sources(registry: str, login: Login | None, config: _Registries) -> Iterator[_Source]:
    """The addresses to try.  A mirror never gets the registry's login."""
    if registry == DEFAULT_REGISTRY:
        yield from (_Source(mirror.rstrip("/")) for mirror in config.mirrors or ())
        yield _Source(f"https://{_HUB}", login)
    elif _is_insecure(registry, config):
        yield _Source(f"https://{registry}", login, is_insecure=True)
        yield _Source(f"http://{registry}", login, is_insecure=True)
    else:
        yield _Source(f"https://{registry}", login)


def _is_insecure(registry: str, config: _Registries) -> bool:
    if (known := (config.by_name or {}).get(registry)) is not None:
        return not known.is_secure
    with suppress(OSError, ValueError):
        networks = [ipaddress.ip_network(network) for network in config.insecure_networks or ()]
        found = socket.getaddrinfo(urlsplit(f"//{registry}").hostname, None) if networks else []
        return any(ipaddress.ip_address(entry[4][0]) in network for entry in found for network in networks)
    return False


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return host == "localhost"


class _Client:
    """The requests to one source."""

    def __init__(self, source: _Source, settings: EngineSettings, deadline: float) -> None:
        self._source = source
        self._settings = settings
        self._deadline = deadline

    def manifest(self, path: str, digest: str) -> Answer:
        """Request a manifest, and follow its redirects.  Another server never gets the login or a token for it."""
        url = f"{self._source.url}/v2/{path}/manifests/{digest}"
        answer = self._logged_in(url, path)
        for _ in range(_REDIRECTS_MAX):
            if not answer.location:
                break
            url = urljoin(url, answer.location)
            target = urlsplit(url)
            if target.scheme not in ("https", urlsplit(self._source.url).scheme):
                raise ValueError("a registry with TLS redirects to a server without it")
            origin = f"{target.scheme}://{target.netloc}"
            source = self._source if origin == self._source.url else _Source(origin)
            answer = _Client(source, self._settings, self._deadline)._logged_in(url, path)
        return answer

    def _logged_in(self, url: str, path: str) -> Answer:
        """Request a manifest, and log in if the server demands it."""
        headers = {"accept": ", ".join(_MANIFEST_TYPES)}
        answer = self._get(url, headers)
        if answer.status != HTTPStatus.UNAUTHORIZED:
            return answer
        scheme, _, parameters = answer.headers.get("www-authenticate", "").partition(" ")
        if scheme.lower() != "bearer":
            return self._get(url, headers | self._login())
        answer = self._token(parse_keqv_list(parse_http_list(parameters)), path)
        if answer.status != HTTPStatus.OK:
            return answer
        token = msgspec.json.decode(answer.body, type=_Token)
        return self._get(url, headers | {"authorization": f"Bearer {token.token or token.access_token}"})

    def _token(self, challenge: dict[str, str], path: str) -> Answer:
        realm = challenge.get("realm", "")
        if urlsplit(realm).scheme not in ("https", urlsplit(self._source.url).scheme):
            raise ValueError("a registry with TLS names a token service without it")
        query = urlencode({"service": challenge.get("service", ""), "scope": f"repository:{path}:pull"})
        return self._get(f"{realm}{'&' if '?' in realm else '?'}{query}", self._login())

    def _login(self) -> dict[str, str]:
        if not (login := self._source.login):
            return {}
        return urllib3.make_headers(basic_auth=f"{login['username']}:{login['password']}", basic_auth_encoding="utf-8")

    def _get(self, url: str, headers: dict[str, str]) -> Answer:
        if time.monotonic() > self._deadline:
            raise TimeoutError
        tls = self._tls() if urlsplit(url).scheme == "https" else None
        proxy = self._proxy(url)
        return fetch(
            url, seconds=_STEP_S, bytes_max=_BYTES_MAX, headers=headers, proxy=proxy, tls=tls, deadline=self._deadline
        )

    def _proxy(self, url: str) -> str:
        target = urlsplit(url)
        settings = self._settings
        proxy = settings.https_proxy if target.scheme == "https" else settings.http_proxy
        is_exempt = _is_loopback(target.hostname or "") or proxy_bypass_environment(
            target.netloc, {"no": settings.no_proxy}
        )
        return "" if is_exempt else proxy

    def _tls(self) -> ssl.SSLContext:
        """The system's authorities, and the files that the engine has for this registry."""
        if self._source.is_insecure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
            return context
        context = client_context()
        folder = _CERTIFICATES / urlsplit(self._source.url).netloc
        for authority in folder.glob("*.crt"):
            context.load_verify_locations(authority)
        for certificate in folder.glob("*.cert"):
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
        return context
