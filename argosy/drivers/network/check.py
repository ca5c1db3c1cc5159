"""Sends the packets of ``network check``, only to this machine's bridge and to the machines of its plan.  It blocks."""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from argosy_core.rules.network.check import TARGETS_MAX, Finding, Observation, Result, Step, Target, diagnose
from argosy_core.rules.network.lookup import PROBE
from argosy_core.rules.network.plan import Plan
from argosy_core.rules.network.ranges import bridge_address, probe_address

from .probe import PROBE_PORT, Probe

#: Seconds to wait for a first answer, which may need a second handshake; and for later ones.
FIRST_S = 6.0
LATER_S = 3.0
#: Seconds to wait for each size while the largest packet is sought, and the precision of that search in bytes.
SEARCH_S = 0.8
SEARCH_BYTES = 16
#: Seconds between the repetitions of a request.
REPEAT_S = 0.25
#: Bytes of a small ping, and of the headers of IPv4 and ICMP.
SMALL_PING_BYTES = 64
_IP_HEADER = 20
_ICMP_HEADER = 8
_ECHO_REQUEST = 8
_ECHO_REPLY = 0
_DNS_PORT = 53

NewSocket = Callable[[int, int], socket.socket]


class PathCheck:
    """One check on this machine; ``sessions`` gives the subnets with which WireGuard has one."""

    def __init__(self, plan: Plan, mtu: int, probe: Probe | None, sessions: Callable[[], set[str]]) -> None:
        self._plan = plan
        self._mtu = mtu
        self._probe = probe
        self._sessions = sessions
        self._addresses = {peer.subnet: peer.address for peer in plan.peers}

    def run(self, targets: Sequence[Target]) -> list[Finding]:
        """Test all paths at the same time."""
        with ThreadPoolExecutor(TARGETS_MAX + 1, "argosy-check") as pool:
            names = pool.submit(self._names)
            paths = list(pool.map(self._path, targets[:TARGETS_MAX]))
        return [*(finding for path in paths for finding in path), names.result()]

    def _path(self, target: Target) -> list[Finding]:
        if target.subnet not in self._addresses:
            return [Finding(Step.SETUP, Result.FAILED, target.name, "this machine has not learnt of the peer yet")]
        bridge = bridge_address(target.subnet)
        probe = probe_address(target.subnet)
        answers_ping = ping(bridge, SMALL_PING_BYTES, FIRST_S)
        host_connects = _connects(_host_socket, probe) if target.has_probe else None
        probe_connects = _connects(self._probe.new_socket, probe) if host_connects and self._probe else None
        largest = 0
        if answers_ping or host_connects:
            largest = _largest_ping(probe if host_connects else bridge, self._mtu)
        has_handshake = target.subnet in self._sessions()
        address = self._addresses[target.subnet]
        seen = Observation(
            address=address,
            has_handshake=has_handshake,
            answers_ping=answers_ping,
            host_connects=host_connects,
            probe_connects=probe_connects,
            mtu=self._mtu,
            largest=largest,
        )
        return diagnose(self._plan.config, target.name, seen)

    def _names(self) -> Finding:
        resolver = self._plan.bridge_address
        if not _resolves(_host_socket, resolver):
            detail = f"the resolver does not answer on {resolver}:{_DNS_PORT}; 'argosy machine list' shows its problem"
            return Finding(Step.NAMES, Result.FAILED, detail=detail)
        if self._probe is not None and not _resolves(self._probe.new_socket, resolver):
            detail = (
                f"containers do not reach the resolver; allow port {_DNS_PORT} from {self._plan.subnet} in the firewall"
            )
            return Finding(Step.NAMES, Result.FAILED, detail=detail)
        return Finding(Step.NAMES, Result.OK)


def _host_socket(kind: int, protocol: int) -> socket.socket:
    return socket.socket(socket.AF_INET, kind, protocol)


def _connects(new_socket: NewSocket, address: str) -> bool:
    with new_socket(socket.SOCK_STREAM, 0) as client:
        client.settimeout(LATER_S)
        return client.connect_ex((address, PROBE_PORT)) == 0


def _exchange(
    client: socket.socket, to: tuple[str, int], request: bytes, is_answer: Callable[[bytes], bool], seconds: float
) -> bool:
    """Repeat a request until it is answered."""
    deadline = time.monotonic() + seconds
    while (now := time.monotonic()) < deadline:
        with contextlib.suppress(OSError):  # no route, or refused by this machine's firewall
            client.connect(to)
            client.send(request)
        while (left := now + REPEAT_S - time.monotonic()) > 0:
            client.settimeout(left)
            with contextlib.suppress(OSError):  # the time is over, or an error of ICMP has arrived
                if is_answer(client.recv(65535)):
                    return True
    return False


def ping(address: str, size: int, seconds: float) -> bool:
    """Whether a packet of this size comes back.  A path that reports its MTU passes, as it does for applications."""
    body = os.urandom(size - _IP_HEADER - _ICMP_HEADER + 4)  # with the identifier and the sequence number
    request = _echo_request(body)

    def is_answer(packet: bytes) -> bool:
        return packet.endswith(body) and packet[-len(request)] == _ECHO_REPLY

    with _host_socket(socket.SOCK_RAW, socket.IPPROTO_ICMP) as client:
        return _exchange(client, (address, 0), request, is_answer, seconds)


def send_ping(address: str) -> bool:
    """Send one small ping, and return whether this machine's routes and firewall have let it leave."""
    with _host_socket(socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP) as client:
        try:
            client.sendto(_echo_request(os.urandom(4)), (address, 0))
        except OSError:
            return False
    return True


def _echo_request(body: bytes) -> bytes:
    header = bytes([_ECHO_REQUEST, 0])
    return header + _checksum(header + body) + body


def _checksum(data: bytes) -> bytes:
    """The internet checksum (RFC 1071)."""
    total = sum(word for (word,) in struct.iter_unpack("!H", data + b"\0" * (len(data) % 2)))
    while total > 0xFFFF:
        total = (total & 0xFFFF) + (total >> 16)
    return struct.pack("!H", total ^ 0xFFFF)


def _largest_ping(address: str, mtu: int) -> int:
    """The largest size up to ``mtu`` that comes back; 0 if none does."""
    if ping(address, mtu, LATER_S):
        return mtu
    if not ping(address, SMALL_PING_BYTES, LATER_S):
        return 0
    arrives = SMALL_PING_BYTES
    is_lost = mtu
    while is_lost - arrives > SEARCH_BYTES:
        size = (arrives + is_lost) // 2
        if ping(address, size, SEARCH_S):
            arrives = size
        else:
            is_lost = size
    return arrives


def _resolves(new_socket: NewSocket, resolver: str) -> bool:
    """Whether the resolver answers for its own name, which it never asks another server about."""
    identifier = os.urandom(2)
    question = b"".join(bytes([len(label)]) + label for label in PROBE.encode().split(b"."))
    question += struct.pack("!B2H", 0, 1, 1)  # the root, type A, class IN
    request = identifier + struct.pack("!5H", 0x0100, 1, 0, 0, 0) + question

    def is_answer(packet: bytes) -> bool:
        return len(packet) > 3 and packet.startswith(identifier) and packet[3] & 0xF == 0  # NOERROR

    with new_socket(socket.SOCK_DGRAM, 0) as client:
        return _exchange(client, (resolver, _DNS_PORT), request, is_answer, LATER_S)
