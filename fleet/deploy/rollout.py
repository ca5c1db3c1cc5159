"""Rollouts: how targets get a new version, decided one step at a time.

:func:`step` gets the record of a rollout and the present state of its targets, and returns what to
change next.  All that it remembers is in the record, so any leader can continue.  The record and the work of a step
grow with the targets that are being changed or have failed, not with the others.  Pure.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Any

from msgspec.structs import replace

from ..causes import Cause
from ..records import RolloutKind, RolloutPhase, RolloutPolicy, RolloutRecord
from ..records.rollouts import RolloutFailure
from ..unitfile import names, syntax
from .census import Census, Target

Phase = RolloutPhase
Policy = RolloutPolicy

#: The maximum number of targets that are changed at once, and of surge instances.
PARALLEL_MAX, SURGE_MAX = 1_000, 20
#: The targets that a record names, unless it has more canaries.
NAMED_MAX = 100
#: The most seconds for which the first target of a rollback must be healthy before further healthy ones follow.
TRIAL_S = 2.0

_ORDERS = ("stop-first", "start-first")
_ON_FAILURE = ("rollback", "pause", "continue")
ACCEPTED = (
    "parallel N, order stop-first|start-first, canary N, monitor TIME, deadline TIME, "
    "on-failure rollback|pause|continue"
)


def policy(text: str) -> Policy:
    """Parse the value of ``Update=``; raises ``ValueError``."""
    values: dict[str, Any] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        match = re.fullmatch(r"([a-z-]+)\s+(.+)", part)
        word, value = match.groups() if match else (part, "")
        key = word.replace("-", "_")
        if key not in Policy.__struct_fields__ or not value:
            raise ValueError(f"{part!r} is not one of: {ACCEPTED}")
        if key in values:
            raise ValueError(f"{word} is given twice")
        values[key] = _value(key, value)
    return Policy(**values)


def _value(key: str, value: str) -> Any:
    if key in ("parallel", "canary"):
        lowest = 1 if key == "parallel" else 0
        if not value.isdigit() or not lowest <= int(value) <= PARALLEL_MAX:
            raise ValueError(f"{key} {value}: a number from {lowest} to {PARALLEL_MAX}")
        return int(value)
    if key in ("monitor", "deadline"):
        seconds = syntax.duration(value)
        if seconds == syntax.INFINITY or (key == "deadline" and not seconds):
            raise ValueError(f"{key} {value}: expected a finite time span")
        return seconds
    accepted = _ORDERS if key == "order" else _ON_FAILURE
    if value not in accepted:
        raise ValueError(f"{key.replace('_', '-')} {value}: one of {', '.join(accepted)}")
    return value


@dataclass(frozen=True, slots=True)
class Step:
    """What to do next: change targets to ``version``, and store the record."""

    record: RolloutRecord
    change: tuple[str, ...] = ()
    version: str = ""
    #: targets that failed with this version and are to be started again
    restart: tuple[str, ...] = ()

    @property
    def surge(self) -> bool:
        """Whether instances with the new version run beside the targets."""
        record = self.record
        phase = record.resume or Phase.ROLLING if record.phase is Phase.PAUSED else record.phase
        has_begun = not record.fetch and not record.jobs
        return record.surge > 0 and has_begun and phase in (Phase.CANARY, Phase.WAITING, Phase.ROLLING)


def begin(
    old: str,
    new: str,
    targets: list[str],
    how: Policy,
    now: float,
    kind: RolloutKind = RolloutKind.TEMPLATE,
    fetch: bool = False,
) -> RolloutRecord:
    """The record of a new rollout.  ``old`` and ``new`` are hashes of files.

    ``fetch``: the machines of the targets need an image before anything is changed.
    """
    named = tuple(sorted(targets)[: max(NAMED_MAX, how.canary)])
    return RolloutRecord(
        old=old,
        new=new,
        kind=kind,
        targets=named,
        counts=(len(targets), 0) if len(named) < len(targets) else None,
        policy=how,
        phase=Phase.CANARY if how.canary and len(targets) > how.canary else Phase.ROLLING,
        resume="",
        reason="",
        began=round(now, 3),
        ended=0.0,
        changed={},
        ailing=(),
        failed=(),
        surge=min(how.parallel, len(targets), SURGE_MAX) if how.order == "start-first" else 0,
        fetch=fetch,
    )


def surge_names(template: str, record: RolloutRecord) -> list[str]:
    """The instances that run beside the targets of a rollout (start-first)."""
    parsed = names.parse(template)
    return [f"{parsed.prefix}@surge-{n}{parsed.suffix}" for n in range(1, record.surge + 1)]


# -- one look --------------------------------------------------------------------------------------


def step(
    record: RolloutRecord,
    targets: Mapping[str, Target],
    now: float,
    surge: Mapping[str, Target] | None = None,
    images: Mapping[str, str | None] | None = None,
) -> Step:
    """Decide what to change next.

    ``targets``: those that exist; a caller that takes many steps keeps a :class:`Census` of them.
    ``now``: seconds since 1970.
    ``surge``: the instances that run beside them (start-first).
    ``images``: by target, why its machine cannot have the new image; empty once it has it, None while it fetches it.
    """
    if record.phase.is_over or record.phase in (Phase.PAUSED, Phase.WAITING):
        return Step(record)
    beside, census = surge or {}, targets if isinstance(targets, Census) else _count(record.goal, targets, now)
    named = tuple(islice(census, max(NAMED_MAX, record.policy.canary)))
    counts = (len(census), len(census) - len(census.todo)) if len(named) < len(census) else None
    record = replace(record, targets=named, counts=counts)
    if record.again:
        return _start_again(record, census, beside, now)
    if record.fetch and record.phase is not Phase.ROLLING_BACK:
        return _fetch(record, images or {}, now)
    survey = _Survey(record, census, beside if record.phase is not Phase.ROLLING_BACK else {}, now)
    return _return(survey, now) if _is_return(record) else _advance(survey, now)


def _count(goal: str, targets: Mapping[str, Target], now: float) -> Census:
    census = Census(goal)
    for name, target in targets.items():
        census.note(name, target, now)
    return census


def _is_return(record: RolloutRecord) -> bool:
    return record.phase is Phase.ROLLING_BACK or record.is_undo


def _start_again(record: RolloutRecord, census: Census, beside: Mapping[str, Target], now: float) -> Step:
    failed = sorted(name for name in census.broken if census[name].failed)[:PARALLEL_MAX]
    changed = record.changed | dict.fromkeys(failed, round(now, 3))
    failed += [name for name, one in beside.items() if one.failed and one.version == record.goal]
    others = tuple(sorted(set(record.failed).difference(failed)))
    return Step(replace(record, again=False, changed=changed, failed=others), restart=tuple(failed))


class _Survey:
    """Judges the targets that are being changed, and those that have become unhealthy since their change.

    The deadline ends when a target is first healthy.  If it then moves or loses its machine, the rollout waits for it
    for as long again, and goes on without it.
    """

    def __init__(self, record: RolloutRecord, census: Census, beside: Mapping[str, Target], now: float) -> None:
        census.expire(now - record.policy.deadline)
        self.record, self.census, self._beside, self._now = record, census, beside, now
        self.is_proven = record.is_proven
        self.changed: dict[str, float] = {}
        self._healthy, self._ailing = set(record.healthy), set(record.ailing)
        self._lost: dict[str, RolloutFailure] = {}  # those that fail in this step
        self.failed = set(record.failed)
        for name, at in record.changed.items():
            if name not in self.failed and (target := census.get(name)) is not None and target.version == census.goal:
                self._follow(name, target, at)
        for name, target in beside.items():
            if target.version == census.goal:
                self._has_failed(name, target, record.fetched if record.fetched is not None else record.began)
        #: unhealthy targets that are not being changed; each counts against ``parallel``
        self.recovering = self._survey_others() if record.phase is not Phase.ROLLING_BACK else []
        self.failed.update(self._lost)
        #: the new failures, except of targets that were unhealthy before their change
        self.failures = {name: why for name, why in self._lost.items() if name not in self._ailing}

    def _follow(self, name: str, target: Target, at: float) -> None:
        if self._has_failed(name, target, at):
            return
        monitor = _monitor(self.record, self.census)
        if target.well and not (monitor and (target.is_young or self._now - max(target.since, at) < monitor)):
            self.is_proven = True
        elif name not in self._healthy or name not in self.census.absent:
            self.changed[name] = at

    def _has_failed(self, name: str, target: Target, at: float) -> bool:
        if target.well:
            self._healthy.add(name)
        is_excused = target.well or (target.is_pending and name in self._healthy)
        if target.is_looping and not target.failed and _is_return(self.record):  # its deadline would add nothing
            self._lost[name] = RolloutFailure(target.cause, f"it keeps restarting: {target.reason}", name)
        elif target.failed or (not is_excused and self._now - at > self.record.policy.deadline):
            self._lose(name, target)
        return name in self._lost

    def _lose(self, name: str, target: Target) -> None:
        self._lost[name] = RolloutFailure(target.cause, failure_of(target, self.record.policy), name)

    def _survey_others(self) -> list[str]:
        record, census = self.record, self.census
        known = {*record.changed, *record.failed}
        for name in census.broken - known:
            self._lose(name, census[name])
        others = list(islice((name for name in census.recovering if name not in known), record.policy.parallel))
        if record.is_proven:
            return others
        if len(self.changed) < PARALLEL_MAX:  # an earlier rollout gave them the version; they may never have run
            self.changed |= dict.fromkeys(others, round(self._now, 3))
        return []

    @property
    def waiting(self) -> list[str]:
        """The targets that have the version, and are waited for."""
        return [*self.changed, *self.recovering]

    @property
    def at_fault(self) -> list[str]:
        """The targets that have failed so far, and were healthy before their change."""
        return sorted(self.failed - self._ailing)

    def is_version_broken(self) -> bool:
        """Whether a target has failed for another reason than that it has no machine."""
        found = (self.census.get(name) or self._beside.get(name) for name in self.at_fault)
        return any(target is not None and not target.unplaced for target in found)

    def surge_delay(self) -> str:
        """Why no healthy target may be changed yet (start-first); empty if they may."""
        if not self.record.surge or not self.census.todo or self.record.phase is Phase.ROLLING_BACK:
            return ""
        early = [
            name
            for name, one in self._beside.items()
            if not one.well and name not in self.failed and not (one.is_pending and name in self._healthy)
        ]
        if self._beside and not early:
            return ""
        return f"starting {self.record.surge} more first" + (f": {_waiting(early, self._beside)}" if early else "")

    def step(self, chosen: list[str], reason: str = "") -> Step:
        """Change these targets."""
        self.failed.difference_update(chosen)
        # a leader of version 0.3.0 would wait forever for a failed target without a time
        failed = {name: self.record.changed.get(name, self.record.began) for name in sorted(self.failed)}
        changed = failed | self.changed | dict.fromkeys(chosen, round(self._now, 3))
        ailing = self._ailing
        if not _is_return(self.record):
            ailing = (ailing & changed.keys()) | {name for name in chosen if not self.census[name].well}
        record = replace(
            self.record,
            changed=changed,
            healthy=tuple(name for name in sorted(self._healthy) if name in self.changed or name in self._beside),
            ailing=tuple(sorted(ailing)),
            failed=tuple(sorted(self.failed)),
            is_proven=self.is_proven,
            reason=reason or self._progress(chosen),
            failure=self.record.failure or (_combined(self._lost) if self._lost else None),
        )
        return Step(record, tuple(chosen), self.census.goal)

    def forgive(self) -> None:
        """At the end: targets that have recovered, or are gone, have not failed."""
        found = ((name, self.census.get(name) or self._beside.get(name)) for name in self.failed)
        self.failed = {name for name, target in found if target is not None and not target.well}

    def _progress(self, chosen: list[str]) -> str:
        census = self.census
        monitored = sum(census[name].well for name in self.changed)
        left = monitored + sum(map(len, (census.todo, census.recovering, census.broken, census.absent)))
        text = f"{len(census) - left} of {len(census)} are done"
        if waiting := sorted([*self.waiting, *chosen]):
            text += f"; {_waiting(waiting, census)}"
        return text + (f"; failed: {_some(at_fault)}" if (at_fault := self.at_fault) else "")


def failure_of(target: Target, how: Policy) -> str:
    """What to say of a target that has failed, or has missed its deadline."""
    if target.failed:
        return target.reason or "it failed"
    return f"it did not become healthy within {how.deadline:g} s" + (f": {target.reason}" if target.reason else "")


def _monitor(record: RolloutRecord, census: Census) -> float:
    """Seconds for which a changed target must be healthy."""
    if not _is_return(record):
        return record.policy.monitor
    return min(record.policy.monitor, TRIAL_S) if census.todo and not record.is_proven else 0.0


def monitored_for(record: RolloutRecord, targets: Mapping[str, Target], now: float) -> float | None:
    """Seconds until the next target has been healthy for long enough; None if none is being monitored."""
    found = ((targets.get(name), at) for name, at in record.changed.items())
    left = (max(one.since, at) + record.policy.monitor - now for one, at in found if one is not None and one.well)
    return min((seconds for seconds in left if seconds > 0), default=None)


def _advance(survey: _Survey, now: float) -> Step:
    """Change more targets to the new version, as far as the policy allows."""
    record, census, how = survey.record, survey.census, survey.record.policy
    if survey.failures and how.on_failure != "continue":
        return Step(_stopped(record, survey.failures))
    if delay := survey.surge_delay():
        return survey.step([], delay)
    todo, width, waiting = list(islice(census.todo, how.parallel)), how.parallel, survey.waiting
    if record.phase is Phase.CANARY and census:
        first = record.targets[: how.canary]
        todo, width = [name for name in first if name in census.todo], how.canary
        if not todo and set(waiting).isdisjoint(first):
            detail = f"{sum(census[name].well for name in first)} of {len(first)} canaries are healthy"
            return Step(replace(survey.step([], f"{detail}: promote, or roll back").record, phase=Phase.WAITING))
    if not todo and not waiting:
        survey.forgive()
        return Step(replace(survey.step([]).record, phase=Phase.DONE, ended=round(now, 3)), version=record.new)
    busy = [name for name in waiting if not (record.overlaps and survey.is_proven and census[name].well)]
    return survey.step(todo[: max(0, width - len(busy))])


def _return(survey: _Survey, now: float) -> Step:
    """Roll targets back: unhealthy ones at once, because they serve nobody, and others while the version works."""
    record, census, waiting = survey.record, survey.census, survey.waiting
    chosen = list(islice(census.down, max(0, PARALLEL_MAX - len(waiting))))
    is_broken = survey.is_version_broken()
    if is_broken or (waiting and not survey.is_proven):  # one that only moves keeps the version that works
        chosen = [name for name in chosen if not census[name].is_pending]
    delay = "" if is_broken else survey.surge_delay()
    if not is_broken and not delay and len(chosen) == len(census.down):
        room = record.policy.parallel - len(waiting) if survey.is_proven else 1 - len(waiting) - len(chosen)
        chosen += islice((name for name in census.todo if name not in census.down), max(0, room))
    if chosen or waiting or delay:
        return survey.step(chosen, delay)
    if not census.todo:
        survey.forgive()
    phase, reasons = Phase.ROLLED_BACK if record.phase is Phase.ROLLING_BACK else Phase.DONE, [record.cause]
    if at_fault := survey.at_fault:
        phase = Phase.FAILED
        reasons.append(f"the version before does not work either: {_some(at_fault)}")
    if census.todo:
        reasons.append(f"{len(census.todo)} of {len(census)} are healthy with the newer one, and keep it")
    ended = survey.step([], "; ".join(filter(None, reasons))).record
    return Step(replace(ended, phase=phase, ended=round(now, 3)), version=census.goal)


def _fetch(record: RolloutRecord, images: Mapping[str, str | None], now: float) -> Step:
    """Wait until every machine has the image; stop the rollout if one cannot pull it."""
    refused = {name: RolloutFailure(Cause.REGISTRY, why, name) for name, why in images.items() if why}
    if refused:
        return Step(_stopped(record, refused))
    waiting = sorted(name for name, why in images.items() if why is None)
    if waiting:
        return Step(replace(record, reason=f"fetching the new image for {_some(waiting)}"))
    return Step(replace(record, fetch=False, fetched=round(now, 3)))


def _stopped(record: RolloutRecord, failures: Mapping[str, RolloutFailure]) -> RolloutRecord:
    """The record after failures, as the policy requires."""
    failure = _combined(failures)
    if record.policy.on_failure == "pause":
        return pause(replace(record, failure=failure), f"paused, because {failure}")
    return back(record, f"rolled back, because {failure}", failure)


# -- what operators do with a rollout -------------------------------------------------------------


def back(record: RolloutRecord, why: str, failure: RolloutFailure | None = None) -> RolloutRecord:
    """Begin a rollback to the old version.  Without a ``failure``, a person has asked for it."""
    return replace(
        record,
        phase=Phase.ROLLING_BACK,
        cause=why,
        reason=why,
        failure=failure or RolloutFailure(Cause.CANCELED, why),
        changed={},
        healthy=(),
        failed=(),
        is_proven=False,
    )


def halt(record: RolloutRecord, why: str, now: float) -> RolloutRecord:
    """End a rollout where it is; each target keeps the version that it has."""
    failure = record.failure if record.cause else RolloutFailure(Cause.COMMAND, why)
    return replace(record, phase=Phase.FAILED, reason=why, failure=failure, failed=(), ended=round(now, 3))


def pause(record: RolloutRecord, why: str) -> RolloutRecord:
    """Change nothing more until an operator resumes it."""
    return replace(record, phase=Phase.PAUSED, resume=record.phase, reason=why)


def resume(record: RolloutRecord, now: float) -> RolloutRecord:
    """Continue the rollout; failed targets are restarted."""
    return replace(
        record,
        phase=Phase(record.resume or Phase.ROLLING),
        resume="",
        reason="resumed",
        failure=record.failure if record.cause else None,
        changed=dict.fromkeys(record.changed, round(now, 3)),
        again=True,
    )


def promote(record: RolloutRecord) -> RolloutRecord:
    """Continue after the canaries."""
    return replace(record, phase=Phase.ROLLING, reason="promoted")


# -- what a rollout says of itself ------------------------------------------------------------------


def _combined(failures: Mapping[str, RolloutFailure]) -> RolloutFailure:
    """One failure that names up to three.  Those of the application come first, because they judge the version."""
    ordered = sorted(failures.values(), key=lambda failure: (failure.cause is not Cause.APPLICATION, failure.target))
    first, *others = ordered[:3]
    return replace(first, reason="; ".join([first.reason, *map(str, others)]))


def _some(units: list[str]) -> str:
    return ", ".join(units[:5]) + (" and others" if len(units) > 5 else "")


def _waiting(units: list[str], targets: Mapping[str, Target]) -> str:
    """The units that a rollout waits for, and why the first that has no machine has none."""
    stuck = next((name for name in units if targets[name].unplaced), "")
    return f"waiting for {_some(units)}" + (f" ({stuck}: {targets[stuck].reason})" if stuck else "")
