"""The exceptions to the brake: the loss of one whole site or provider, and a release by an administrator.

A cluster with a large main site and two small ones exists to survive exactly the loss that engages the brake. A release
stores machines instead of a time, so it outlasts a change of leader, and does not cover the next outage.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from collections.abc import Set as AbstractSet

from ..cluster.failure_domains import Domain
from ..records import Record
from ..wording import format_size
from .footprints import service_of
from .placement import Placements, brake

BRAKE_RELEASE = b"/_argosy/brake-release"  # BrakeRelease


class BrakeRelease(Record, frozen=True):
    """The lost machines that the brake does not count. The scheduler removes each one when it returns."""

    machines: tuple[str, ...] = ()


def largest_lost_domain(lost: AbstractSet[str], domains: Iterable[Domain]) -> frozenset[str]:
    """Return the machines of the largest site or provider that has none left, or an empty set."""
    return max((domain.machines for domain in domains if domain.machines <= lost), key=len, default=frozenset())


def engages(lost: AbstractSet[str], as_one: AbstractSet[str], alive: int, silent: int = 0) -> bool:
    """Return whether losses engage the brake, if those in ``as_one`` count as one machine.

    ``silent`` is the number of live machines that seem to be failing too.
    """
    losses = len(lost - as_one) + (not lost.isdisjoint(as_one))
    return brake(losses + silent, losses + alive)


def shortage(units: Iterable[str], lost: Collection[str], state: Placements) -> str:
    """Return what the other machines lack in total to take over these units, or an empty string.

    It compares sums, because the brake guards against overload. Whether each unit finds a machine is up to placement.
    """
    specs = [spec for spec in map(state.rules, units) if spec is not None]
    moving = [spec for spec in specs if not (spec.is_global or spec.is_job or spec.machine_id)]
    moving = [spec for spec in moving if not state.volumes.fixed(spec)]
    needs_engine = any(spec.container is not None for spec in moving)
    free_memory = 0.0
    free_cpus = 0.0
    for machine in state.machines.values():
        if machine.id in lost or machine.draining or (needs_engine and not machine.has_engine):
            continue
        load = state.load(machine.id)
        free_memory += max(min(state.unused_memory(machine), (machine.memory or float("inf")) - load.memory), 0)
        free_cpus += max((machine.cpus or float("inf")) - load.cpus, 0)
    memory = sum(max(state.estimates.get(service_of(spec), 0), spec.memory) for spec in moving)
    if memory > free_memory:
        return f"the units need {format_size(memory)} of memory, and {format_size(int(free_memory))} is free"
    cpus = sum(spec.cpu for spec in moving)
    if round(cpus - free_cpus, 3) > 0:
        return f"the units reserve {cpus:g} processors, and {free_cpus:g} are free"
    return ""
