"""Receives the packets that an nftables rule logs to a group (nfnetlink_log)."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable, Iterator

#: From linux/netlink.h and linux/netfilter/nfnetlink_log.h.
_NETLINK_NETFILTER = 12
_REQUEST = 1
_PACKET = 0x400
_CONFIG = 0x401
_COMMAND = 1
_MODE = 2
_QUEUE_THRESHOLD = 5
_PAYLOAD = 9
_BIND = 1
_COPY_PACKET = 2
_MESSAGE = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")
#: The header of netfilter's messages: family, version and group.
_GROUP = struct.Struct("!BBH")
_IP_HEADER_BYTES = 20


def subscribe(group: int, length: int) -> socket.socket:
    """A socket for the first ``length`` bytes of each packet, in the calling thread's namespace; raises ``OSError``."""
    log = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETLINK_NETFILTER)
    request = (
        _GROUP.pack(socket.AF_INET, 0, group)
        + _attribute(_COMMAND, bytes([_BIND]))
        + _attribute(_MODE, struct.pack("!IBx", length, _COPY_PACKET))
        + _attribute(_QUEUE_THRESHOLD, struct.pack("!I", 1))
    )
    log.send(_MESSAGE.pack(_MESSAGE.size + len(request), _CONFIG, _REQUEST, 0, 0) + request)
    return log


class PacketReader:
    """Reads the socket of :func:`subscribe`.  Each packet has at least its IP header."""

    def __init__(self, log: socket.socket, on_packet: Callable[[bytes], None]) -> None:
        self._socket = log
        self._on_packet = on_packet
        asyncio.get_running_loop().add_reader(self._socket.fileno(), self._read)

    def close(self) -> None:
        """Stop listening."""
        asyncio.get_running_loop().remove_reader(self._socket.fileno())
        self._socket.close()

    def _read(self) -> None:
        try:
            message = self._socket.recv(65536)
        except OSError:
            return  # the buffer has overflowed; the rule logs the address again later
        length, kind, *_ = _MESSAGE.unpack_from(message)
        for attribute, value in _attributes(message[_MESSAGE.size + _GROUP.size : length]) if kind == _PACKET else ():
            if attribute == _PAYLOAD and len(value) >= _IP_HEADER_BYTES:
                self._on_packet(value)


class PacketLog(PacketReader):
    """Reports the destinations of one group's packets; the constructor raises ``OSError``."""

    def __init__(self, group: int, on_destination: Callable[[str], None]) -> None:
        log = subscribe(group, _IP_HEADER_BYTES)
        super().__init__(log, lambda packet: on_destination(socket.inet_ntoa(packet[16:20])))


def _attribute(kind: int, value: bytes) -> bytes:
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value + bytes(-len(value) % 4)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    while len(data) >= _ATTRIBUTE.size:
        length, kind = _ATTRIBUTE.unpack_from(data)
        yield kind, data[_ATTRIBUTE.size : length]
        data = data[max(length + -length % 4, _ATTRIBUTE.size) :]
