"""Judges what hosts have measured of each other: whether they answer, and how far their clocks are apart."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median_low
from typing import NamedTuple

from ..report import Check, Problem, some
from ..trouble import Severity, argosy
from .machines import RESTART_HOST

#: Seconds by which a clock may differ from the others.
SKEW_S = 1.0


class Reading(NamedTuple):
    """Another clock is ``offset_s`` ahead of the one that has measured it, give or take ``error_s``."""

    offset_s: float
    error_s: float


def reading(sent: float, remote: float, round_trip_s: float) -> Reading:
    """The other clock showed ``remote`` at some moment of a round trip that began at ``sent``."""
    return Reading(remote - sent - round_trip_s / 2, round_trip_s / 2)


def of_clocks(readings: Mapping[str, Reading]) -> tuple[list[Problem], list[str]]:
    """The clocks that are certainly wrong, and the machines whose readings are too coarse to tell.

    The reference is the median of the precise readings, so that a wrong clock of the measuring host is blamed itself.
    """
    precise = [one for one in readings.values() if one.error_s <= SKEW_S / 4]
    reference = median_low(precise) if precise else Reading(0.0, 0.0)
    problems = []
    unknown = []
    for name, one in sorted(readings.items()):
        offset = one.offset_s - reference.offset_s
        error = one.error_s + reference.error_s
        if abs(offset) - error > SKEW_S:
            problems.append(_skewed(name, offset, error))
        elif abs(offset) + error > SKEW_S:
            unknown.append(name)
    return problems, unknown


def _skewed(name: str, offset: float, error: float) -> Problem:
    return Problem(
        check=Check.CLOCKS,
        id=f"clock/{name}",
        machine=name,
        summary=f"the clock of {name} is {abs(offset):.1f} s {'ahead of' if offset > 0 else 'behind'} the others",
        reason=f"measured to within {error:.3f} s; logs, timers and the validity of certificates depend on it",
        remedy="Synchronize the clock with NTP",
        fix="timedatectl set-ntp true",
        fix_on=name,
    )


def unregistered(machine: str, name: str, address: str, is_voter: bool) -> Problem:
    """A member has joined, but has never run as a machine, and does not answer. Its name may not be unique."""
    return Problem(
        check=Check.NETWORK,
        id=f"unreachable/{machine}",
        severity=Severity.CRITICAL if is_voter else Severity.WARNING,
        machine=name,
        summary=f"{name} has joined, but has never registered",
        reason=f"no answer at {address}: its host has ended after the join, or cannot be reached",
        remedy=f"Start its host with the same data directory, and allow TCP connections to {address}. If you have "
        "given it up, remove it",
        fix=argosy("machine", "remove", machine),
    )


def unreachable(name: str, address: str, is_member: bool, sources: Sequence[str]) -> Problem:
    """A machine that is not known to be lost does not answer some voters."""
    effect = (
        "voters must reach each other"
        if is_member
        else "those voters cannot fetch its logs or open exec sessions on it"
    )
    return Problem(
        check=Check.NETWORK,
        id=f"unreachable/{name}",
        severity=Severity.CRITICAL if is_member else Severity.WARNING,
        machine=name,
        summary=f"{name} does not answer {some(sources)}",
        reason=f"no answer at {address}: {effect}",
        remedy=f"Allow TCP connections to {address}. If the host process has stopped or hangs, restart it",
        fix=RESTART_HOST,
        fix_on=name,
    )
