"""Splits and joins ``HOST:PORT``, in which an IPv6 address stands in brackets (RFC 3986, section 3.2.2).  Pure."""

from __future__ import annotations

lazy from ipaddress import ip_address

PORT_MAX = 65535


def join_host_port(host: str, port: int) -> str:
    """``HOST:PORT``, also for a URL; ``host`` may have its brackets already."""
    bare = host.strip("[]")
    return f"[{bare}]:{port}" if ":" in bare else f"{bare}:{port}"


def split_host_port(text: str) -> tuple[str, int]:
    """The host, without brackets, and the port; raises ``ValueError``.

    The port follows the last colon, so an IPv6 address without brackets is understood, too.
    """
    host, colon, port = text.rpartition(":")
    if not colon or not (port.isascii() and port.isdigit()) or int(port) > PORT_MAX:
        raise ValueError("an endpoint is HOST:PORT")
    return host.strip("[]"), int(port)


def host_of(text: str) -> str:
    """The host of ``HOST`` or ``HOST:PORT``, without brackets."""
    return (text if text.endswith("]") else text.rpartition(":")[0] or text).strip("[]")


def is_loopback(host: str) -> bool:
    """Whether only the machine itself reaches this address or name."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
