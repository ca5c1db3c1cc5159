"""A network namespace of the calling thread, in which real packets pass the kernel's rules."""

from __future__ import annotations

import ctypes
import fcntl
import itertools
import os
import select
import socket
import struct
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy.drivers.network.programs import run_program
from argosy_core.rules.network.records import BRIDGE, Mode, NetworkConfig

from ...waiting import PATIENCE_S

CONFIG = NetworkConfig(Mode.ROUTES, "10.128.0.0/11", "10.160.0.0/16")
SUBNET = "10.128.0.0/24"
GATEWAY = "10.128.0.1"
_CLONE_NEWNET = 0x40000000
_TUNSETIFF = 0x400454CA
#: IFF_TUN and IFF_NO_PI.
_PLAIN_TUN = 0x1001
#: The headers of IPv4 and UDP.
_PACKET = struct.Struct("!BBHIBBH4s4sHHHH")
#: A source, a destination and its port.
Packet = tuple[str, str, int]
#: All rules let this one pass, so it marks the end of a series.
_LAST = ("10.128.0.253", "10.128.0.254", 9)


@contextmanager
def own_namespace() -> Iterator[None]:
    """Move this thread, and the programs that it starts, into a new network namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net", "rb") as home:
        if libc.unshare(_CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "a network namespace cannot be created")
        try:
            yield
        finally:
            if libc.setns(home.fileno(), _CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "the network namespace cannot be left")


def nft(script: str) -> str:
    """Run a script in the current namespace."""
    return run_program(["nft", "-f", "-"], script)


class Router:
    """Stands in for a machine's bridge.  What the kernel forwards comes back through the same device."""

    def __init__(self, device: int) -> None:
        self._device = device
        self._source_ports = itertools.count(10_000)

    def forward(self, packets: Iterable[Packet]) -> list[Packet]:
        """Send UDP packets, each as a new connection, and return those that pass in their translated form."""
        for source, destination, port in (*packets, _LAST):
            rest = (socket.inet_aton(source), socket.inet_aton(destination), next(self._source_ports), port, 8, 0)
            head = (0x45, 0, _PACKET.size, 0, 64, socket.IPPROTO_UDP)
            checksum = -int.from_bytes(_PACKET.pack(*head, 0, *rest)[:20]) % 0xFFFF
            os.write(self._device, _PACKET.pack(*head, checksum, *rest))
        return list(iter(self._receive, _LAST))

    def _receive(self) -> Packet:
        while select.select([self._device], [], [], PATIENCE_S)[0]:
            version, *_, protocol, _, source, destination, _, port, _, _ = _PACKET.unpack_from(
                os.read(self._device, 2048)
            )
            if (version, protocol) == (0x45, socket.IPPROTO_UDP):
                return socket.inet_ntoa(source), socket.inet_ntoa(destination), port
        raise TimeoutError("the last packet was not forwarded")


@contextmanager
def routing() -> Iterator[Router]:
    """Enter a new namespace that has only a router."""
    with own_namespace(), open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", BRIDGE.encode(), _PLAIN_TUN))
        run_program(
            ["ip", "-batch", "-"], f"link set {BRIDGE} up txqueuelen 10000\naddress add {GATEWAY}/8 dev {BRIDGE}\n"
        )
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        yield Router(device.fileno())
