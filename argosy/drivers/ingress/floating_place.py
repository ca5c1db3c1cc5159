"""Finds the interfaces for a floating address, and refuses an address that would harm this machine or not be served."""

from __future__ import annotations

import os
import socket
from ipaddress import ip_address, ip_interface

import msgspec
from msgspec import Struct

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.floating import PEERS_MAX, Share
from argosy_core.rules.ingress.keepalived import PROGRAM, Place
from argosy_core.rules.ingress.proxy import ProxyError

from ..network.programs import missing_programs, run_program


class _Assigned(Struct):
    local: str
    prefixlen: int


class _Link(Struct):
    ifname: str
    addr_info: list[_Assigned] = []


class _Route(Struct):
    gateway: str = ""


def find_place(share: Share, directory: str, http: Address, https: Address) -> Place:
    """Blocks; raises :class:`ProxyError`, or ``NetworkError`` if ``ip`` fails."""
    floating = share.floating
    if os.geteuid() != 0:
        raise ProxyError("a floating address needs a host that runs as root")
    if missing := missing_programs(PROGRAM, "ip"):
        raise ProxyError(missing)
    if share.machine not in floating.peers:
        raise ProxyError(f"this is not one of the {PEERS_MAX} machines that may hold the floating address")
    for setting, address in (("ingress-http", http), ("ingress-https", https)):
        if floating.addresses and address.host and not ip_address(address.host).is_unspecified:
            raise ProxyError(f"HAProxy listens only on {address.host}; set the host's {setting} to :{address.port}")
    links = msgspec.json.decode(run_program(["ip", "-json", "address"]), type=list[_Link])
    found = {machine: _resolved(host) for machine, host in floating.peers.items()}
    own = found[share.machine] or floating.peers[share.machine]
    peers = {machine: one for machine, one in found.items() if one and (":" in one) == (":" in own)}
    interface = next((link.ifname for link in links for one in link.addr_info if one.local == own), "lo")
    if interface == "lo":
        raise ProxyError(f"this machine's address {own} is on none of its network interfaces; VRRP needs that")
    fallback = interface if floating.command else ""
    devices = {one: _device(one, links, fallback) for one in floating.addresses}
    return Place(directory, http, interface, peers, devices, bash=os.path.realpath("/bin/bash"))


def _resolved(host: str) -> str:
    try:
        return min(str(found[4][0]) for found in socket.getaddrinfo(host, None))
    except OSError, UnicodeError:  # one machine must not keep the others from starting
        return ""


def _device(text: str, links: list[_Link], fallback: str) -> str:
    address = ip_address(text)
    routes = msgspec.json.decode(run_program(["ip", "-json", f"-{address.version}", "route"]), type=list[_Route])
    assigned = {ip_interface((one.local, one.prefixlen)): link.ifname for link in links for one in link.addr_info}
    around = [own for own in assigned if address in own.network and own.network.num_addresses > 1]
    taken = {one for own in around for one in (own.ip, own.network.network_address, own.network.broadcast_address)}
    if address in taken or any(route.gateway == text for route in routes):
        raise ProxyError(f"{text} belongs to this machine, its router or its network; choose an unused address")
    if not (around or fallback):
        raise ProxyError(f"{text} is in no network of this machine; if a provider routes it, add --floating-command")
    return assigned[around[0]] if around else fallback
