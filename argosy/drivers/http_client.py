"""Makes one HTTP request with ``requests``.  It blocks, and is slow to import: import it where a request is made.

No ``Session`` is used, because it would send the passwords in ``~/.netrc``, trust certifi's authorities instead of the
system's, choose a proxy by itself, and read the body of a redirect without a limit.
"""

from __future__ import annotations

import math
import ssl
import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any, NamedTuple
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

import requests
import urllib3
from requests.adapters import HTTPAdapter

from kernel.util.tls_trust import client_context

_READ_BYTES = 64 * 1024


class SlowAnswer(TimeoutError):
    """The server has accepted the connection, but does not answer in time."""


class Answer(NamedTuple):
    """A response of any status."""

    status: int
    reason: str
    headers: urllib3.HTTPHeaderDict
    body: bytes
    location: str  # of a redirect


class ContextAdapter(HTTPAdapter):
    """Verifies servers only as a given context says, also through a proxy."""

    def __init__(self, context: ssl.SSLContext | None) -> None:
        super().__init__()
        self._context = context

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        server, _ = super().build_connection_pool_key_attributes(*args, **kwargs)
        return server, {"ssl_context": self._context}

    def cert_verify(self, *args: Any, **kwargs: Any) -> None:
        """The base class would add certifi's authorities to the context."""


class LenientAdapter(HTTPAdapter):
    """Trusts the authorities that its session chooses, and verifies as :func:`client_context` does."""

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        server, options = super().build_connection_pool_key_attributes(*args, **kwargs)
        context = urllib3.util.create_urllib3_context()
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return server, {**options, "ssl_context": context}


def environment_proxy(url: str) -> str:
    """Return the proxy for a URL by ``HTTP_PROXY``, ``HTTPS_PROXY`` and ``NO_PROXY``, or an empty string."""
    target = urlsplit(url)
    proxy = "" if proxy_bypass(target.netloc) else getproxies().get(target.scheme, "")
    return proxy.removeprefix("https://") if target.scheme == "https" else proxy  # A tunnel is asked for without TLS.


def fetch(
    url: str,
    *,
    seconds: float,
    bytes_max: int,
    method: str = "GET",
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    proxy: str = "",
    tls: ssl.SSLContext | None = None,
    deadline: float = math.inf,
) -> Answer:
    """Send a request once, follow no redirect, and return up to ``bytes_max`` bytes of the answer.

    ``seconds`` limits the connection and each read, and no read begins after the monotonic time ``deadline``.  Without
    ``tls``, the system's authorities are trusted.  Raises an ``OSError`` that repeats no URL, header or proxy.
    """
    proxies = {"all": proxy if "://" in proxy else f"http://{proxy}"} if proxy else {}
    try:
        # Without ``auth``, a user name in the URL would replace the caller's authorization.
        request = requests.Request(method, url, headers, data=body, auth=lambda same: same).prepare()
        context = tls or (client_context() if urlsplit(url).scheme == "https" else None)
        with (
            closing(ContextAdapter(context)) as adapter,
            adapter.send(request, stream=True, timeout=seconds, proxies=proxies) as response,
        ):
            raw, content = response.raw, bytearray()
            while (room := bytes_max - len(content)) and (data := raw.read1(min(room, _READ_BYTES))):
                content += data
                if time.monotonic() > deadline:
                    raise TimeoutError("timed out")
            return Answer(raw.status, response.reason, raw.headers, bytes(content), raw.get_redirect_location() or "")
    except (requests.RequestException, urllib3.exceptions.HTTPError) as error:
        raise _plain(error) from None


def _plain(error: Exception) -> OSError:
    """Return the system's error behind one of the libraries, whose texts quote URLs."""
    for cause in _causes(error):
        if isinstance(cause, urllib3.exceptions.ReadTimeoutError):
            return SlowAnswer("timed out")
        if isinstance(cause, urllib3.exceptions.IncompleteRead):
            return OSError("the server's answer is incomplete")
        if isinstance(cause, OSError) and not isinstance(cause, requests.RequestException):
            return cause
    return OSError(f"the request has failed ({type(cause).__name__})")


def _causes(error: BaseException) -> Iterator[BaseException]:
    yield error
    for cause in (error.__cause__, *error.args):
        if isinstance(cause, BaseException):
            yield from _causes(cause)
