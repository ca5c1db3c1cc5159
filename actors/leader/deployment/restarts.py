"""Turns the next step of a rolling restart into a transaction; the actor of rollouts writes it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import islice

from msgspec.structs import replace

from argosy_core.rules.deploy import overlap, restart
from argosy_core.rules.deploy.census import Target
from argosy_core.rules.deploy.restart import RESTARTS, Group, Member, RestartRecord, Step
from argosy_core.rules.deploy.rollout import Policy
from argosy_core.rules.records import UNITS, UnitRecord, key_of
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.unitfile import names
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item

from ...stored_units import StoredUnits, dumped, template_of
from ..leader_actor import Transaction


def advance(
    name: str,
    item: Item,
    stored: StoredUnits,
    state_of: Callable[[str], Target],
    rollouts: Collection[str],
    pausing: Collection[str],
    now: float,
) -> Transaction | None:
    """The next step of the rolling restart in ``item``; None while there is nothing to write.

    It waits while one of the ``rollouts`` in progress has its name, or that of a service that it is not done with.
    ``pausing`` has the units for which visitors are held.
    """
    record = RestartRecord.load(item.value)
    owners = (template_of(unit) or unit for unit in record.units) if record.services else [name]
    if any(owner in rollouts for owner in owners):
        return None
    after, chosen = _step(name, record, stored, state_of, pausing, round(now, 3))
    if after == record:
        return None
    changed = list(chosen) if record.is_alone else _with_dependents(stored, list(chosen))
    if len(changed) >= TXN_OPERATIONS_MAX:
        why = f"{chosen[0]} has more dependent units than one step can restart ({TXN_OPERATIONS_MAX - 1})"
        after = replace(record, failure=why)
        changed = []
    key = key_of(RESTARTS, name)
    overlapping = set(record.starts_first).intersection(record.units)
    records = {unit: _restarted(stored, unit, unit in overlapping, state_of) for unit in changed}
    if after is not None and after.failure:
        records = _returned(stored, after.restarted, state_of)
        if record.services:  # The failure of one service also cuts short the starts of others.
            waiting = after.waiting | {unit: kept.run_id for unit, kept in records.items()}
            after = replace(after, waiting=waiting, restarted=tuple(sorted(set(after.restarted) - records.keys())))
    steps = [commands.put(key_of(UNITS, unit), dumped(updated)) for unit, updated in records.items()]
    steps.append(commands.put(key, after.dump()) if after is not None else commands.delete(key))
    return [commands.modified_at(key, item.mod), *map(stored.guard, records)], steps


def monitoring_left(record: RestartRecord, stored: StoredUnits, state_of: Callable[[str], Target], now: float) -> float:
    """Return the seconds until a restart in order can end, if it has restarted all its units, or else 0."""
    units = stored.launched(record.restarted) if record.services and not record.waiting else []
    ends = (state_of(unit).since + spec.update.monitor for unit in units if (spec := stored.spec(unit)) is not None)
    return max(0.0, max(ends, default=0.0) - round(now, 3))


def _step(
    name: str,
    record: RestartRecord,
    stored: StoredUnits,
    state_of: Callable[[str], Target],
    pausing: Collection[str],
    now: float,
) -> Step:
    """Decide the next step for the services of an application, the instances of a template, or some other units."""

    def group_of(units: Sequence[str], named: Sequence[str] = ()) -> Group:
        """Return the launched ones among some units, with the terms of the first that the restart names."""
        members = {unit: Member(stored[unit].record.run_id, state_of(unit)) for unit in stored.launched(units)}
        specs = [spec for unit in stored.launched(named or units)[:1] if (spec := stored.spec(unit)) is not None]
        policy = specs[0].update if specs else Policy()
        return Group(members, specs[0].unavailable_of(len(members)) if specs else 1, policy.deadline, policy.monitor)

    if record.services:
        return restart.step_in_order(record, group_of, pausing, now)
    if names.parse(name).is_template:
        return restart.step(record, group_of(stored.instances(name), record.units), now)
    return restart.step(record, group_of(record.units)._replace(unavailable=1), now)


def _restarted(stored: StoredUnits, unit: str, starts_first: bool, state_of: Callable[[str], Target]) -> UnitRecord:
    """Return the record of a launched unit with a new run."""
    before = stored[unit].record
    after = replace(before, run=before.run + 1)
    spec = stored.spec(unit) if starts_first else None
    if spec is None:
        return overlap.stopped_first(after)
    return overlap.started_first(before, after, state_of(unit).is_worth_keeping, spec.update.monitor)


def _returned(
    stored: StoredUnits, restarted: Iterable[str], state_of: Callable[[str], Target]
) -> dict[str, UnitRecord]:
    """Return the records in which the units whose new runs do not work keep their previous ones."""
    failed = (unit for unit in restarted if not state_of(unit).well and stored[unit].record.previous is not None)
    fitting = islice(failed, TXN_OPERATIONS_MAX - 1)
    return {unit: overlap.returned(stored[unit].record, is_well=False) for unit in fitting}


def _with_dependents(stored: StoredUnits, units: list[str]) -> list[str]:
    """These units, and those that any restart of them includes."""
    if not units or not stored.are_related(units):
        return units
    plan = dependencies.plan("restart", units, stored.related_to(units), stored.spec)
    return units + stored.launched(plan.restart)
