"""Judges whether the canaries of a round work with their updates.  Pure.

An unplanned restart of a canary, or a service that begins to fail there, starts the soak again. If that happens a
second time or lasts, the update stays where it is. A service counts only if it works on a machine without the update.

One incident is not enough, because servers also lose power, and services have faults of their own. A restart is
recognized by a changed boot id. A lost lease does not count as one, because a broken link says nothing about the
update.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import NamedTuple

from msgspec.structs import replace

from ..records import Record

#: The seconds in which a failing service may recover before it is tried on an unchanged machine.
RECOVERY_S = 120.0
#: The seconds for which it must work there, and in which it must get there.
TRIAL_S = 300.0
_DEPARTURE_S = 900.0
#: The seconds for which a canary may be lost or have a new problem, and a service may fail for another reason.
AILING_S = 900.0
#: The seconds after an incident in which services may still fail because of it.
_AFTERMATH_S = 600.0
#: The most services that are in doubt at a time, and the most that a soak remembers as excused.
_DOUBTS_MAX = 20
_EXCUSED_MAX = 200


class Doubt(Record, frozen=True, omit_defaults=True):
    """A service that has begun to fail on a canary. Times are in seconds since 1970."""

    canary: str
    reason: str
    since: float
    file_hash: str = ""
    #: The seconds for which it must work elsewhere.
    trial_s: float = TRIAL_S
    #: Somebody has written the unit since the update, so only a trial can blame that.
    is_changed: bool = False
    #: Something else may have been the cause, so a quick recovery is no evidence.
    is_ambiguous: bool = False
    #: The machine that it leaves for its trial, and since when. It is empty while the service may still recover.
    source: str = ""
    tried_at: float = 0.0
    #: When it was first seen to fail on an unchanged machine during its trial.
    failed_elsewhere_at: float = 0.0


class Soak(Record, frozen=True, omit_defaults=True):
    """What has happened to the canaries of a round. Machines are given by their ids."""

    #: The revision of the store at the end of the first canary's turn.
    revision: int = 0
    #: The boot in which each canary was last seen. It is empty during an orderly reboot.
    boots: dict[str, str] = {}
    #: Since when each canary has been lost, or has had a new problem.
    ailing_since: dict[str, float] = {}
    #: Why the soak has started again, and when.
    incident: str = ""
    restarted_at: float = 0.0
    doubts: dict[str, Doubt] = {}
    #: The services that fail without the update too, until they work again.
    excused: tuple[str, ...] = ()


class MachineSighting(NamedTuple):
    """How a canary is doing."""

    name: str
    #: It is empty if its host does not tell, or has yet to.
    boot_id: str
    #: It is leaving that boot on purpose, or has left the one in which it was last seen.
    is_rebooted: bool
    #: That it is lost, or what no longer works.
    ailment: str


class ServiceSighting(NamedTuple):
    """How a service is doing that fails on a canary, or has done so."""

    #: Where it runs now, and the canary on which it fails, if it does.
    machine: str
    canary: str = ""
    failure: str = ""
    #: Since when it has been ready on an unchanged machine.
    works_since: float = math.inf
    #: Since when it has been ready on any machine.
    ready_since: float = math.inf
    #: It or one of its replicas fails on an unchanged machine.
    fails_elsewhere: bool = False
    #: Another service of its application is down on an unchanged machine.
    lacks_company: bool = False
    file_hash: str = ""
    is_changed: bool = False
    #: The seconds over which its last crashes were spread.
    span_s: float = 0.0


class Verdict(NamedTuple):
    """The next state of a soak. If there is a failure, it has happened on ``canary``."""

    soak: Soak
    canary: str = ""
    failure: str = ""


def observe(
    soak: Soak,
    machines: Mapping[str, MachineSighting],
    services: Mapping[str, ServiceSighting],
    is_due: bool,
    now: float,
) -> Verdict:
    """Take one look at the canaries. ``is_due`` tells that only they keep the next machine waiting."""
    for machine, seen in sorted(machines.items()):
        verdict = _observe_machine(soak, machine, seen, is_due, now)
        if verdict.failure:
            return verdict
        soak = verdict.soak
    soak = _without_old_excuses(soak, services, now)
    soak = replace(soak, doubts=_open_doubts(soak, services, now))
    for unit, doubt in sorted(soak.doubts.items()):
        verdict = _follow(soak, unit, doubt, services[unit], now)
        if verdict.failure:
            return verdict
        soak = verdict.soak
    return Verdict(soak)


def awaited(soak: Soak, machines: Mapping[str, MachineSighting]) -> str:
    """Return what keeps a soak from ending although its time has passed, or an empty string."""
    for _, seen in sorted(machines.items()):
        if seen.ailment:
            return f"the canary {seen.name} must recover: {seen.ailment}"
    for unit, doubt in sorted(soak.doubts.items()):
        step = "is being tried on a machine without the update" if doubt.source else "must recover"
        return f"{unit} has failed on the canary, and {step}"
    return ""


def _observe_machine(soak: Soak, machine: str, seen: MachineSighting, is_due: bool, now: float) -> Verdict:
    ailing_since = {other: since for other, since in soak.ailing_since.items() if other != machine}
    if seen.ailment:
        ailing_since[machine] = soak.ailing_since.get(machine, now)
        if is_due and now - ailing_since[machine] >= AILING_S:
            return Verdict(soak, machine, seen.ailment)
    known = soak.boots.get(machine, "")
    present = "" if seen.is_rebooted else seen.boot_id or known
    soak = replace(soak, boots=soak.boots | {machine: present}, ailing_since=ailing_since)
    if not (known and present) or present == known:
        return Verdict(soak)
    if soak.incident:
        return Verdict(soak, machine, f"it has restarted unexpectedly, and before that, {soak.incident}")
    return Verdict(replace(soak, incident=f"{seen.name} had restarted unexpectedly", restarted_at=now))


def _without_old_excuses(soak: Soak, services: Mapping[str, ServiceSighting], now: float) -> Soak:
    """Watch the excused services that work again. The canary has not run them meanwhile, so that is an incident."""
    for unit in soak.excused:
        seen = services.get(unit)
        if seen is not None and not seen.fails_elsewhere and now - seen.ready_since >= TRIAL_S:
            soak = replace(soak, excused=tuple(other for other in soak.excused if other != unit))
            soak = _begun_again(soak, f"{unit} had failed on several machines", now)
    return soak


def _begun_again(soak: Soak, incident: str, now: float) -> Soak:
    """Start a soak again for a service, unless it has had an incident already."""
    return soak if soak.incident else replace(soak, incident=incident, restarted_at=now)


def _open_doubts(soak: Soak, services: Mapping[str, ServiceSighting], now: float) -> dict[str, Doubt]:
    """Add the services that have begun to fail, and drop those that somebody has changed or stopped."""
    known = ((unit, doubt) for unit, doubt in soak.doubts.items() if unit in services)
    doubts = {unit: doubt for unit, doubt in known if doubt.file_hash == services[unit].file_hash}
    for unit, seen in sorted(services.items()):
        if seen.failure and unit not in doubts and unit not in soak.excused and len(doubts) < _DOUBTS_MAX:
            trial_s = max(TRIAL_S, 2 * seen.span_s)
            is_aftermath = bool(soak.incident) and now < soak.restarted_at + _AFTERMATH_S
            doubts[unit] = Doubt(seen.canary, seen.failure, now, seen.file_hash, trial_s, seen.is_changed, is_aftermath)
    return doubts


def _follow(soak: Soak, unit: str, doubt: Doubt, seen: ServiceSighting, now: float) -> Verdict:
    """Wait for a service to recover, or else for the result of its trial."""
    others = replace(soak, doubts={other: one for other, one in soak.doubts.items() if other != unit})
    if not doubt.source:
        doubt = replace(doubt, is_ambiguous=doubt.is_ambiguous or seen.lacks_company or seen.fails_elsewhere)
    is_repeated = _is_repeated(soak, doubt)
    has_recovered = not seen.failure and (seen.machine == doubt.canary or not doubt.source)
    if has_recovered and not is_repeated:
        incident = f"{unit} had failed ({doubt.reason})"
        return Verdict(others if doubt.is_ambiguous else _begun_again(others, incident, now))
    if doubt.source:
        return _judge_trial(soak, others, unit, doubt, seen, now)
    has_lasted = now - doubt.since >= (AILING_S if doubt.is_ambiguous else RECOVERY_S)
    if has_lasted or is_repeated or seen.machine != doubt.canary:
        doubt = replace(doubt, source=seen.machine or doubt.canary, tried_at=now)
    return Verdict(replace(soak, doubts=soak.doubts | {unit: doubt}))


def _is_repeated(soak: Soak, doubt: Doubt) -> bool:
    return not doubt.is_ambiguous and bool(soak.incident) and doubt.since >= soak.restarted_at + _AFTERMATH_S


def _judge_trial(soak: Soak, others: Soak, unit: str, doubt: Doubt, seen: ServiceSighting, now: float) -> Verdict:
    """``others`` is the same soak without this doubt."""
    failure = f"{unit} has failed there ({doubt.reason})"
    is_late = now - doubt.tried_at >= _DEPARTURE_S + doubt.trial_s
    if seen.fails_elsewhere:
        doubt = replace(doubt, failed_elsewhere_at=doubt.failed_elsewhere_at or now)
        if now - doubt.failed_elsewhere_at >= RECOVERY_S:
            return Verdict(replace(others, excused=(*soak.excused, unit)[-_EXCUSED_MAX:]))
        return Verdict(replace(soak, doubts=soak.doubts | {unit: doubt}))
    if now - seen.works_since >= doubt.trial_s and (seen.machine != doubt.source or is_late):
        if doubt.failed_elsewhere_at and not _is_repeated(soak, doubt):  # The cause may have ended everywhere.
            return Verdict(_begun_again(others, f"{unit} had failed ({doubt.reason})", now))
        return Verdict(soak, doubt.canary, f"{failure}, and works without the update")
    if is_late and not doubt.is_changed:
        return Verdict(soak, doubt.canary, f"{failure}, and could not be tried without the update")
    # The change may be the cause, so the round waits while the service fails, instead of blaming the update.
    return Verdict(others if is_late and now - seen.ready_since >= doubt.trial_s else soak)
