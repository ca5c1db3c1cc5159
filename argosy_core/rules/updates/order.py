"""The order in which machines are drained, so that a database moves once and the second drain is a real test. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple


class Burden(IntEnum):
    """The most delicate thing that runs on a machine."""

    NOTHING = 0
    SERVICES = 1
    VOLUMES = 2
    DATABASE = 3


class Standing(NamedTuple):
    """What decides a machine's place in a round."""

    burden: Burden = Burden.NOTHING
    #: The same, of the services that are not tied to it.
    movable: Burden = Burden.NOTHING
    #: Whether it could run a container with a replicated volume.
    takes_databases: bool = False


def canary_first(machines: Sequence[str], standings: Mapping[str, Standing], canaries: int = 1) -> list[str]:
    """Put machines without data first, and let those follow that have most to move. Ties keep their order."""

    def delay(machine: str) -> tuple[int, Burden]:
        standing = standings.get(machine, Standing())
        return -standing.movable, standing.burden

    def risk(machine: str) -> tuple[bool, bool, bool]:
        standing = standings.get(machine, Standing())
        return standing.burden is Burden.DATABASE, not standing.takes_databases, standing.burden is Burden.VOLUMES

    by_risk = sorted(machines, key=risk)
    # If only one machine has services, they must be left for the second drain.
    busy = [machine for machine in machines if standings.get(machine, Standing()).burden]
    if len(busy) == 1:
        by_risk.sort(key=lambda machine: machine in busy)
    followers = sorted(by_risk[canaries:], key=delay)
    return by_risk[:canaries] + followers


def leader_last(machines: Sequence[str], standings: Mapping[str, Standing], leader: str) -> list[str]:
    """Order a round of reboots. The leader is last, which saves elections, unless only it has no database."""
    others = canary_first([machine for machine in machines if machine != leader], standings)
    if leader not in machines:
        return others
    free = [machine for machine in machines if standings.get(machine, Standing()).burden is not Burden.DATABASE]
    return [leader, *others] if free == [leader] else [*others, leader]
