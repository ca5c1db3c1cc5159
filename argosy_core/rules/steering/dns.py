"""The rules for DNS records that follow the healthy ingress machines."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address

lazy from ..network.public_addresses import is_public
lazy from .election import Candidate, better_ingresses, staying
lazy from .records import DnsSettings, DnsState

#: The most names that follow the machines.
NAMES_MAX = 20
#: The default TTL of new records and its limits, in seconds.
TTL_S = 60
TTL_S_MIN = 1
TTL_S_MAX = 3600
#: The keys of the metadata that state a machine's public addresses, for example behind NAT.
METADATA = {4: "public-ipv4", 6: "public-ipv6"}
#: Seconds for which ``argosy ingress dns enable`` waits for the leader's first update.
FIRST_UPDATE_S = 90.0
NO_ADDRESS = (
    "no healthy ingress machine has a known public address; "
    f"state each with 'argosy machine metadata MACHINE {METADATA[4]}=ADDRESS'"
)
HALTED = "updates are suspended, because the provider may have damaged the zone"
#: The providers against whose server, or a mock of whose API, every change is tested.
TESTED = ("cloudflare", "digitalocean", "hetzner", "namecheap", "rfc2136", "scaleway", "vultr")
_LABELS = r"([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"


def caveat(provider: str) -> str:
    """Return the warning about a provider without a test, or an empty string."""
    if provider in TESTED:
        return ""
    return f"Argosy is untested with the DNS provider {provider}; keep a copy of the zone, and check it after a drain"


def is_halted(settings: DnsSettings, state: DnsState) -> bool:
    """Return whether damage stops further writes.  At a tested provider, a concurrent edit is the likelier cause."""
    return bool(state.damage) and settings.provider not in TESTED and not settings.trust_provider


def zones_of(names: Sequence[str], zones: Sequence[str]) -> dict[str, str]:
    """The zone of each name, both in their canonical form; raises ``ValueError``."""
    if not 0 < len(names) <= NAMES_MAX:
        raise ValueError(f"expected from 1 to {NAMES_MAX} names")
    known = [_canonical(zone, _LABELS) for zone in zones]
    found = {}
    for name in (_canonical(name, rf"(\*\.)?{_LABELS}") for name in names):
        around = [zone for zone in known if f".{name}".endswith(f".{zone}")]
        if not around:
            raise ValueError(f"{name} is in none of the zones; add its zone with --zone")
        found[name] = max(around, key=len)
    return found


def _canonical(text: str, pattern: str) -> str:
    name = text.lower().removesuffix(".")
    if len(name) > 253 or not re.fullmatch(pattern, name):
        raise ValueError(f"{text[:80]!r} is not a DNS name such as shop.example.com")
    return name


def public_addresses(own: Sequence[str], metadata: Mapping[str, str]) -> list[str]:
    """At most one address of each family for a machine: that of its metadata, or else the first public one."""
    found = []
    for version, key in METADATA.items():
        texts = [metadata[key]] if key in metadata else list(filter(is_public, own))
        for text in texts:
            with suppress(ValueError):  # metadata can be any text, such as "none"
                if (address := ip_address(text)).version == version:
                    found.append(str(address))
                    break
    return found


def addresses_of(machines: Mapping[str, Candidate], own: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """The public addresses of these machines, given those on their interfaces."""
    found = (public_addresses(own.get(machine, ()), candidate.metadata) for machine, candidate in machines.items())
    return tuple(sorted({address for addresses in found for address in addresses}))


def listed(candidates: Mapping[str, Candidate], own: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the machines that belong into the records. One gives way only to a better one that visitors can reach."""
    public = {
        machine
        for machine, candidate in candidates.items()
        if public_addresses(own.get(machine, ()), candidate.metadata)
    }
    return [machine for machine in staying(candidates) if public.isdisjoint(better_ingresses(machine, candidates))]


def wanted_records(current: Collection[str], healthy: Collection[str]) -> tuple[str, ...]:
    """The addresses that a name should have.

    A name gets no family of addresses that it lacks, unless it has no address at all.  It keeps the records of a
    family for which no machine is healthy, so that it never loses its last address.
    """
    wanted: list[str] = []
    for version in (4, 6):
        present = [address for address in current if ip_address(address).version == version]
        if present or not (current or wanted):
            wanted += [address for address in healthy if ip_address(address).version == version] or present
    return tuple(sorted(wanted))
