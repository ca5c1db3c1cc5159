"""The URLs in flags: their addresses, and whether they have TLS."""

from __future__ import annotations

from urllib.parse import urlsplit

from argosy.host.membership import HostError
from kernel.util.host_port import join_host_port

from .values import Flags

CLIENT_FLAGS = ("listen-client-urls", "listen-client-http-urls")


def address_of(flag: str, url: str) -> str:
    """``HOST:PORT`` of a URL; raises :class:`HostError`."""
    try:
        parts = urlsplit(url)
        scheme = parts.scheme
        host = parts.hostname
        port = parts.port
    except ValueError:
        scheme = ""
        host = None
        port = None
    if scheme not in ("http", "https") or not host or port is None:
        raise HostError(f"--{flag}: {url!r} is not http://HOST:PORT or https://HOST:PORT")
    return join_host_port("127.0.0.1" if host == "localhost" else host, port)


def has_tls(url: str) -> bool:
    """Whether a URL is https://."""
    return url.lower().startswith("https:")


def listed(flags: Flags, flag: str, with_tls: bool) -> list[str]:
    """The addresses of a flag's https:// or http:// URLs, each once; raises :class:`HostError`."""
    return listening(flag, [url for url in flags.words(flag) if has_tls(url) == with_tls])


def listening(flag: str, urls: list[str]) -> list[str]:
    """The addresses to bind for some URLs; as in Go, ``[::]`` includes IPv4.  Raises :class:`HostError`."""
    addresses = [address_of(flag, url) for url in urls]
    addresses += [address.replace("[::]", "0.0.0.0") for address in addresses]  # noqa: S104 - as told
    return list(dict.fromkeys(addresses))


def own_peer_urls(flags: Flags) -> list[str]:
    """Where this member listens for others: unless it is told, at the URL that it advertises."""
    advertised = flags.words("initial-advertise-peer-urls")
    return advertised if advertised and not flags.given.get("listen-peer-urls") else flags.words("listen-peer-urls")


def has_peer_tls(flags: Flags) -> bool:
    """Whether members use TLS; raises :class:`HostError` if their URLs differ in that."""
    founders = [entry.partition("=")[2] for entry in flags.words("initial-cluster") if "=" in entry]
    urls = [*own_peer_urls(flags), *flags.words("initial-advertise-peer-urls"), *founders]
    examples = {has_tls(url): url for url in urls}
    if len(examples) > 1:
        raise HostError(f"the peer URLs {examples[True]} and {examples[False]} differ: all members use TLS, or none")
    return True in examples
