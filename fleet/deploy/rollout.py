"""Rollouts: how targets get a new version, decided one step at a time.

:func:`step` gets the record of a rollout and the present state of its targets, and returns what to
change next.  All that it remembers is in the record, so any leader can continue.  Pure.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from ..records import RolloutKind, RolloutPhase, RolloutPolicy, RolloutRecord
from ..unitfile import names, syntax

Phase = RolloutPhase
Policy = RolloutPolicy

#: The maximum number of targets that are changed at once, and of surge instances.
PARALLEL_MAX, SURGE_MAX = 1_000, 20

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
class Target:
    """The present state of one target."""

    version: str  # the hash of the file that it is to run
    #: it runs that version, and is active and healthy, or has completed
    well: bool
    #: it failed with that version
    failed: bool = False
    reason: str = ""
    #: when it became healthy, on the same clock as ``now``
    since: float = 0.0
    #: it has no machine, and ``reason`` says why
    unplaced: bool = False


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
    return RolloutRecord(
        old=old,
        new=new,
        kind=kind,
        targets=tuple(sorted(targets)),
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

    ``targets``: those that exist; one that has vanished is left out.  ``now``: seconds since 1970.
    ``surge``: the instances that run beside them (start-first).
    ``images``: by target, why its machine cannot have the new image; empty once it has it, None while it fetches it.
    """
    if record.phase.is_over or record.phase in (Phase.PAUSED, Phase.WAITING):
        return Step(record)
    beside = surge or {}
    goal = record.old if record.phase is Phase.ROLLING_BACK else record.new
    if record.again:
        failed = [name for name, one in {**targets, **beside}.items() if one.failed and one.version == goal]
        return Step(replace(record, again=False), restart=tuple(sorted(failed)))
    if record.phase is Phase.ROLLING_BACK:
        return _return(record, _survey(record, targets, goal, 0.0, now), now)
    if record.fetch:
        return _fetch(record, images or {}, now)
    return _advance(record, _survey(record, targets, goal, record.policy.monitor, now), beside, now)


@dataclass(frozen=True, slots=True)
class _Survey:
    """The existing targets, grouped by their progress."""

    targets: dict[str, Target]
    failures: dict[str, str]  # with the reasons
    given_up: list[str]  # targets that failed, and were not healthy before either
    settled: list[str]
    moving: list[str]  # they have the version, and may become healthy
    todo: list[str]


def _survey(record: RolloutRecord, targets: Mapping[str, Target], goal: str, monitor: float, now: float) -> _Survey:
    there = {name: targets[name] for name in record.targets if name in targets}
    changed = record.changed
    reasons = {name: _failure(one, changed.get(name), goal, record.policy, now) for name, one in there.items()}
    failed = {name: why for name, why in reasons.items() if why}
    settled = [name for name, one in there.items() if _is_settled(one, changed.get(name), goal, monitor, now)]
    return _Survey(
        there,
        {name: why for name, why in failed.items() if name not in record.ailing},
        [name for name in record.ailing if name in failed],
        settled,
        [name for name, one in there.items() if one.version == goal and name not in settled and name not in failed],
        [name for name, one in there.items() if one.version != goal],
    )


def _failure(target: Target, changed: float | None, goal: str, how: Policy, now: float) -> str:
    """Why a target that was changed has failed; empty if it has not."""
    if changed is None or target.version != goal:
        return ""
    if target.failed:
        return target.reason or "it failed"
    if not target.well and now - changed > how.deadline:
        return f"it is not well {how.deadline:g} s after its change" + (f": {target.reason}" if target.reason else "")
    return ""


def _is_settled(target: Target, changed: float | None, goal: str, monitor: float, now: float) -> bool:
    """Whether a target has been healthy with the version for long enough to continue."""
    if target.version != goal or not target.well:
        return False
    return changed is None or now - max(target.since, changed) >= monitor


def monitored_for(record: RolloutRecord, targets: Mapping[str, Target], now: float) -> float | None:
    """Seconds until the next target has been healthy for long enough; None if none is being monitored."""
    healthy = (
        (one.since, record.changed[name]) for name, one in targets.items() if one.well and name in record.changed
    )
    left = (max(times) + record.policy.monitor - now for times in healthy)
    return min((seconds for seconds in left if seconds > 0), default=None)


def _advance(record: RolloutRecord, survey: _Survey, beside: Mapping[str, Target], now: float) -> Step:
    """Change more targets to the new version, as far as the policy allows."""
    how, targets = record.policy, survey.targets
    began = record.fetched if record.fetched is not None else record.began
    reasons = {name: _failure(one, began, record.new, how, now) for name, one in beside.items()}
    failures = survey.failures | {name: why for name, why in reasons.items() if why}
    if failures and how.on_failure != "continue":
        return Step(_stopped(record, failures))
    if record.surge and any(name not in record.changed for name in targets):
        early = [name for name, one in beside.items() if not one.well and name not in failures]
        if early or not beside:
            waiting = f": {_waiting(early, beside)}" if early else ""
            return Step(replace(record, reason=f"starting {record.surge} more first{waiting}"))
    todo, width = survey.todo, how.parallel
    if record.phase is Phase.CANARY and targets:
        first = list(targets)[: how.canary]
        if all(name in survey.settled or name in survey.given_up or name in failures for name in first):
            healthy = sum(name in survey.settled for name in first)
            detail = f"{healthy} of {len(first)} canaries are healthy: promote, or roll back"
            return Step(replace(record, phase=Phase.WAITING, reason=detail))
        todo, width = [name for name in todo if name in first], how.canary
    is_proven = record.overlaps and any(name in record.changed for name in survey.settled)
    busy = [name for name in survey.moving if not (is_proven and targets[name].well)]
    chosen = todo[: max(0, width - len(busy))]
    ailing = [name for name in chosen if not targets[name].well and name not in record.ailing]
    record = replace(
        record,
        ailing=(*record.ailing, *ailing),
        changed=record.changed | dict.fromkeys(chosen, round(now, 3)),
        reason=_progress(survey, [*survey.moving, *chosen], failures),
    )
    if not todo and not survey.moving:
        failed = tuple(sorted({*failures, *survey.given_up}))
        record = replace(record, phase=Phase.DONE, ended=round(now, 3), failed=failed)
    return Step(record, tuple(chosen), record.new)


def _return(record: RolloutRecord, survey: _Survey, now: float) -> Step:
    """Roll targets back to the old version; failing ones at once, because they serve nobody."""
    moving = [name for name in survey.moving if name in record.changed]  # the others were not healthy before either
    down = [name for name in survey.todo if not survey.targets[name].well]
    working = [name for name in survey.todo if name not in down]
    chosen = [*down, *working[: max(0, record.policy.parallel - len(moving))]]
    if survey.todo or moving:
        changed = record.changed | dict.fromkeys(chosen, round(now, 3))
        reason = _progress(survey, [*moving, *chosen], survey.failures)
        return Step(replace(record, changed=changed, reason=reason), tuple(chosen), record.old)
    failures = sorted(survey.failures)
    detail = "; the version before does not work either: " + ", ".join(failures) if failures else ""
    return Step(
        replace(
            record,
            phase=Phase.FAILED if failures else Phase.ROLLED_BACK,
            ended=round(now, 3),
            failed=tuple(sorted({*failures, *survey.given_up})),
            reason=record.cause + detail,
        ),
        version=record.old,
    )


def _fetch(record: RolloutRecord, images: Mapping[str, str | None], now: float) -> Step:
    """Wait until every machine has the image; stop the rollout if one cannot pull it."""
    refused = {name: why for name, why in images.items() if why}
    if refused:
        is_pause = record.policy.on_failure == "pause"
        return Step(
            _stopped(record, refused) if is_pause else back(record, f"rolled back, because {_describe(refused)}")
        )
    waiting = sorted(name for name, why in images.items() if why is None)
    if waiting:
        return Step(replace(record, reason=f"fetching the new image for {_some(waiting)}"))
    return Step(replace(record, fetch=False, fetched=round(now, 3)))


def _stopped(record: RolloutRecord, failures: Mapping[str, str]) -> RolloutRecord:
    """The record after failures, as the policy requires."""
    if record.policy.on_failure == "pause":
        return pause(record, f"paused, because {_describe(failures)}")
    return back(record, f"rolled back, because {_describe(failures)}")


# -- what operators do with a rollout -------------------------------------------------------------


def back(record: RolloutRecord, why: str) -> RolloutRecord:
    """Begin a rollback to the old version."""
    return replace(record, phase=Phase.ROLLING_BACK, cause=why, reason=why, changed={})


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
        changed=dict.fromkeys(record.changed, round(now, 3)),
        again=True,
    )


def promote(record: RolloutRecord) -> RolloutRecord:
    """Continue after the canaries."""
    return replace(record, phase=Phase.ROLLING, reason="promoted")


# -- what a rollout says of itself ------------------------------------------------------------------


def _describe(failures: Mapping[str, str]) -> str:
    return "; ".join(f"{name}: {why}" for name, why in sorted(failures.items())[:3])


def _some(units: list[str]) -> str:
    return ", ".join(units[:5]) + (" and others" if len(units) > 5 else "")


def _waiting(units: list[str], targets: Mapping[str, Target]) -> str:
    """The units that a rollout waits for, and why the first that has no machine has none."""
    stuck = next((name for name in units if targets[name].unplaced), "")
    return f"waiting for {_some(units)}" + (f" ({stuck}: {targets[stuck].reason})" if stuck else "")


def _progress(survey: _Survey, waiting: list[str], failures: Mapping[str, str]) -> str:
    text = f"{len(survey.settled)} of {len(survey.targets)} are done"
    if waiting:
        text += f"; {_waiting(waiting, survey.targets)}"
    if failures:
        text += f"; failed: {', '.join(sorted(failures)[:5])}"
    return text
