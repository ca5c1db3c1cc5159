"""Whether the visitors of a name would follow a failover."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from ..report import some

_REMEDY = "point it at a floating address, or see 'argosy ingress dns enable'"


@dataclass(frozen=True, slots=True)
class Entrances:
    """The ways into a cluster, as IP addresses."""

    machines: Mapping[str, Collection[str]]  # by the machine's name
    floating: Collection[str]
    maintained: Collection[str]  # the names whose records follow the machines
    has_command: bool
    problems: Mapping[str, str]  # of the "address" and of the "records"


def note_on(host: str, found: Collection[str] | None, entrances: Entrances) -> str:
    """What to say about a name that has these addresses, or None if the DNS has not answered; empty if all is well."""
    if host in entrances.maintained:
        if problem := entrances.problems.get("records"):
            return f"visitors would not follow a failover: {problem}"
        return "its DNS records follow a failover, which helps only visitors who arrive after their TTL"
    if not found:
        return "cannot tell whether visitors would follow a failover: its name could not be looked up"
    fixed = sorted(name for name, own in entrances.machines.items() if not set(own).isdisjoint(found))
    is_floating = not set(entrances.floating).isdisjoint(found)
    if fixed and entrances.has_command and not entrances.floating:
        return "cannot tell whether visitors would follow a failover: that depends on --floating-command"
    if len(fixed) > 1 and entrances.maintained:
        return (
            f"visitors would follow a failover only if its name is an alias of {some(entrances.maintained)}; "
            "otherwise nobody maintains its records, so add it to 'argosy ingress dns enable'"
        )
    if fixed and is_floating:
        return f"some visitors would not follow a failover: its name also leads to {some(fixed)}; remove those records"
    if len(fixed) == 1:
        return f"visitors would not follow a failover: its name leads to one fixed machine, {fixed[0]}; {_REMEDY}"
    if fixed:
        return (
            f"visitors would not follow a failover: its name leads to {some(fixed)}, and nobody maintains these "
            f"records, so a browser can wait minutes for a dead machine; {_REMEDY}"
        )
    if unknown := set(found) - set(entrances.floating):
        return (
            f"cannot tell whether visitors would follow a failover: its name leads to {some(unknown)}, "
            "which may be a load balancer or a CDN"
        )
    problem = entrances.problems.get("address")
    return f"visitors would not follow a failover: {problem}" if problem else ""
