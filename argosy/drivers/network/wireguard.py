"""This machine's WireGuard interface: in the kernel, or else in wireguard-go, which outlives the host process.

Only what differs is changed, so that sessions survive.  The private key reaches wg(8) through a pipe.  It blocks.
"""

from __future__ import annotations

import base64
import contextlib
import socket
import time
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

lazy from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from argosy_core.rules.network.keepalives import KEEPALIVE_S
from argosy_core.rules.network.plan import WIREGUARD_PREFIX, Plan
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import bridge_address
from argosy_core.rules.network.records import SubnetRecord
from kernel.util.atomic_file import write_atomically
from kernel.util.host_port import join_host_port

from .links import Link, run_batch
from .programs import missing_programs, run_program

#: Seconds after its handshake at which WireGuard stops using a session.
SESSION_S = 180
#: Seconds after its handshake for which a learned endpoint is kept. An idle peer renews only with its next keepalive.
_ROAMED_S = SESSION_S + 2 * KEEPALIVE_S
#: Peers that are told of a new interface at once.
GREETED_MAX = 256
_DISCARD_PORT = 9


class _Peer(NamedTuple):
    endpoint: str
    allowed: frozenset[str]
    handshake: int  # Unix time; 0 for never
    received: int  # bytes
    has_keepalive: bool

    @property
    def has_session(self) -> bool:
        return time.time() - self.handshake < SESSION_S


def missing_wireguard() -> str:
    """What this machine lacks for WireGuard, with the remedy; empty for nothing."""
    if missing := missing_programs("wg"):
        return missing
    module = Path("/sys/module/wireguard")
    if not module.exists():
        with contextlib.suppress(NetworkError):
            run_program(["modprobe", "wireguard"])
    if module.exists():
        return ""
    if missing := missing_programs("wireguard-go"):
        return f"the kernel has no WireGuard, and {missing}"
    return "" if Path("/dev/net/tun").exists() else "the kernel has neither WireGuard nor TUN; run: modprobe tun"


class WireGuard:
    """The interface, whose name is unique because all instances of wireguard-go keep their sockets in one directory."""

    def __init__(self, machine: str, key_file: Path) -> None:
        self.name = f"{WIREGUARD_PREFIX}{machine[:6]}"
        self._key_file = key_file
        self._keys: tuple[str, str] | None = None
        self._endpoints: dict[str, str] = {}  # that were set last, by key

    def keys(self) -> tuple[str, str]:
        """The private and the public key.  A key that is missing or damaged is replaced: peers learn the new one."""
        if self._keys is None:
            try:
                key = X25519PrivateKey.from_private_bytes(base64.b64decode(self._key_file.read_bytes()))
            except FileNotFoundError, ValueError:
                key = X25519PrivateKey.generate()
                write_atomically(self._key_file, base64.b64encode(key.private_bytes_raw()), mode=0o600, sync=True)
            private = key.private_bytes_raw()
            public = key.public_key().public_bytes_raw()
            self._keys = base64.b64encode(private).decode(), base64.b64encode(public).decode()
        return self._keys

    def create(self) -> str:
        """Create the interface; returns its kind."""
        with contextlib.suppress(NetworkError):
            run_program(["ip", "link", "add", self.name, "type", "wireguard"])
            return "wireguard"
        if missing := missing_wireguard():
            raise NetworkError(missing)
        run_program(["wireguard-go", self.name])
        return "tun"

    def configure(self, plan: Plan, present: Link | None, mtu: int, kept_open: Collection[str] = ()) -> bool:
        """Set the key, the port and the peers; returns whether anything had to change.

        ``kept_open`` has the subnets of the peers that get keepalives.
        """
        private, public = self.keys()
        own, peers = self._read()
        port = plan.config.port
        lines = [f"[Interface]\nPrivateKey={private}\nListenPort={port}"] if own != (public, port) else []
        endpoints = {peer.public_key: join_host_port(peer.address, port) for peer in plan.peers}
        for peer in plan.peers:
            key = peer.public_key
            if changes := self._changes(peer, endpoints[key], peer.subnet in kept_open, peers.get(key)):
                lines += [f"[Peer]\nPublicKey={key}\nAllowedIPs={','.join(peer.subnets)}", *changes]
        removals = [word for key in peers if key not in endpoints for word in ("peer", key, "remove")]
        if removals:
            run_program(["wg", "set", self.name, *removals])
        is_down = present is None or not present.is_up or present.mtu != mtu
        try:
            if lines:
                run_program(["wg", "addconf", self.name, "/dev/stdin"], "\n".join(lines) + "\n")
            run_batch([f"link set {self.name} mtu {mtu} up"] if is_down else [])
        except NetworkError as error:
            if "in use" in str(error):
                raise NetworkError(
                    f"UDP port {port} is in use; choose another with 'argosy network enable --port'"
                ) from None
            raise NetworkError(str(error).replace(private, "(hidden)")) from None
        self._endpoints = endpoints
        return bool(lines or removals or is_down)

    def _changes(self, peer: SubnetRecord, endpoint: str, has_keepalive: bool, present: _Peer | None) -> list[str]:
        changes = []
        if self._differs(peer, endpoint, present):
            changes.append(f"Endpoint={endpoint}")
        if present is None or present.has_keepalive != has_keepalive:
            changes.append(f"PersistentKeepalive={KEEPALIVE_S if has_keepalive else 0}")
        return changes

    def _differs(self, peer: SubnetRecord, endpoint: str, present: _Peer | None) -> bool:
        """WireGuard follows a peer whose packets come from another address; a new host process keeps that too."""
        if present is None or present.allowed != set(peer.subnets):
            return True
        is_recent = time.time() - present.handshake < _ROAMED_S
        has_roamed = is_recent and self._endpoints.get(peer.public_key, endpoint) == endpoint
        return present.endpoint != endpoint and not has_roamed

    def _read(self) -> tuple[tuple[str, int], dict[str, _Peer]]:
        """The interface's public key and port, and its peers by key."""
        own, *rows = (line.split("\t") for line in run_program(["wg", "show", self.name, "dump"]).splitlines())
        peers = {
            key: _Peer(
                endpoint, frozenset(allowed.split(",")), int(handshake), int(received), has_keepalive=keepalive != "off"
            )
            for key, _, endpoint, allowed, handshake, received, _, keepalive, *_ in rows
        }
        return (own[1], int(own[2])), peers

    def received(self) -> dict[str, int]:
        """Return the bytes from each peer, by its subnets. They also count if a firewall then drops them."""
        return {subnet: peer.received for peer in self._read()[1].values() for subnet in peer.allowed}

    def sessions(self) -> set[str]:
        """The subnets of the peers with which there is a session."""
        return {subnet for peer in self._read()[1].values() if peer.has_session for subnet in peer.allowed}

    def greet(self, plan: Plan) -> None:
        """Start handshakes.  Peers would otherwise use their sessions with a previous interface for 15 s more."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
            for peer in plan.peers[:GREETED_MAX]:
                with contextlib.suppress(OSError):
                    sender.sendto(b"", (bridge_address(peer.subnet), _DISCARD_PORT))
