"""Asks a project's own proxy what a browser would learn: its certificate, and whether it answers for other names."""

from __future__ import annotations

import socket
import ssl
import struct
import time

import hpack
from cryptography import x509

from argosy_core.rules.ingress.coalescing import INSPECTION_S, OwnProxy, covered, example_of
from argosy_core.rules.ingress.proxy import ProxyError
from kernel.util.host_port import split_host_port

#: The PROXY header, in version 2, of a connection that has no client behind it.
_LOCAL_HEADER = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"
_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#: The head of an HTTP/2 frame: its length in three bytes, its type, its flags and its stream.
_FRAME_HEAD = struct.Struct("!3sBBI")
_HEADERS = 0x1
_SETTINGS = 0x4
#: The flags END_STREAM and END_HEADERS.
_WHOLE_REQUEST = 0x5
#: The longest frame that a server may send without permission.
_FRAME_BYTES_MAX = 16384


def drawn_hosts(proxy: OwnProxy) -> list[str]:
    """Return the foreign hosts whose requests the proxy would take; raises :class:`ProxyError`."""
    deadline = time.monotonic() + INSPECTION_S
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # Nothing secret is sent, and browsers may trust other authorities.
    context.set_alpn_protocols(["h2", "http/1.1"])
    try:
        with socket.create_connection(split_host_port(proxy.address), INSPECTION_S) as plain:
            if proxy.expects_proxy_header:
                plain.sendall(_LOCAL_HEADER)
            with context.wrap_socket(plain, server_hostname=example_of(proxy.host)) as connection:
                if connection.selected_alpn_protocol() != "h2":
                    return []
                hosts = covered(proxy.foreign_hosts, _certified_names(connection))
                return hosts if hosts and not _sends_away(connection, example_of(hosts[0]), deadline) else []
    except (OSError, ValueError) as error:
        raise ProxyError(f"its certificate could not be read: {error}") from None


def _certified_names(connection: ssl.SSLSocket) -> set[str]:
    certificate = x509.load_der_x509_certificate(connection.getpeercert(binary_form=True) or b"")
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return set()
    return {name.lower() for name in names.get_values_for_type(x509.DNSName)}


def _sends_away(connection: ssl.SSLSocket, host: str, deadline: float) -> bool:
    """Return whether a request for a host gets 421, after which a browser opens a new connection."""
    request = hpack.Encoder().encode([(":method", "HEAD"), (":scheme", "https"), (":authority", host), (":path", "/")])
    try:
        connection.sendall(_PREFACE + _frame(_SETTINGS, 0, 0, b"") + _frame(_HEADERS, _WHOLE_REQUEST, 1, request))
        while True:
            length, kind, _, _ = _FRAME_HEAD.unpack(_read(connection, _FRAME_HEAD.size, deadline))
            payload = _read(connection, int.from_bytes(length), deadline)
            if kind == _HEADERS:
                return dict(hpack.Decoder().decode(payload, raw=True)).get(b":status") == b"421"
    except OSError, hpack.HPACKError:
        return False


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return _FRAME_HEAD.pack(len(payload).to_bytes(3), kind, flags, stream) + payload


def _read(connection: ssl.SSLSocket, size: int, deadline: float) -> bytes:
    data = b""
    while len(data) < size:
        if size > _FRAME_BYTES_MAX or time.monotonic() > deadline or not (piece := connection.recv(size - len(data))):
            raise ConnectionError("the server has sent no valid answer in time")
        data += piece
    return data
