"""Tells the doctor and a deployment's plan about the machines' other networks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from argosy_core.rules.network.records import CONFIG, PEERS, NetworkConfig
from argosy_core.rules.records import name_in
from argosy_core.rules.troubles.infrastructure import other_networks as rules
from argosy_core.rules.troubles.report import Check, Findings, some
from argosy_core.rules.troubles.trouble import Severity, Troubles
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import prefix_end

from ...call import Call


async def check(call: Call, findings: Findings, troubles: Troubles) -> None:
    """Add a collision with Tailscale, and note a risk of one and the machines that have only IPv6."""
    item = await call.read(lambda store: store.live.get(CONFIG), linearizable=False)
    if item is None:
        return
    config = NetworkConfig.load(item.value)
    has_failures = any(trouble.severity is Severity.CRITICAL for trouble in troubles.troubles)
    problems = rules.of_tailscale(config, await _machines_with(call, "has_tailscale"), has_failures)
    findings.add(problems)
    risk = "" if problems else rules.about_tailscale(config)
    for note in filter(None, (risk, rules.about_ipv6_only(await _machines_with(call, "has_only_ipv6")))):
        findings.note(Check.NETWORK, note)


async def warnings(call: Call, specs: Iterable[UnitSpec]) -> list[str]:
    """Return a warning if some of these units may run where they can reach nothing outside."""
    units = rules.expecting_way_out(specs)
    why = rules.about_ipv6_only(await _machines_with(call, "has_only_ipv6")) if units else ""
    return [f"{some(units)}: {why}"] if why else []


async def _machines_with(call: Call, flag: Literal["has_only_ipv6", "has_tailscale"]) -> list[str]:
    """Return the names of the machines whose ``PeerRecord`` has a flag set, without decoding thousands of records."""
    field = f'"{flag}":true'.encode()
    found = await call.read(
        lambda store: list(store.live.containing(PEERS, prefix_end(PEERS), field)), linearizable=False
    )
    return sorted(call.fleet.machine_name(name_in(PEERS, key)) for key, _ in found)
