"""Finds the starts at work that a move would interrupt.

``argosy_core/rules/troubles/applications/starts_at_work.py`` has the rule.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.troubles.applications.starts_at_work import may_need
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import databases

from ...replica.window import scan
from .routes_needing import clients_of
from .view import View


def starts_at_work(view: View, units: Iterable[str], machine: str) -> set[str]:
    """Return the units whose starts are at work, and are among these units of a machine or may need one of them."""
    found = set()
    for unit in units:
        spec = view.specs.get(unit)
        if spec is None:
            continue
        if spec.application and (state := view.states(unit).get(machine)) is not None and state.may_lose_work:
            found.add(unit)
        for other in _possible_users(view, spec):
            if any(state.may_lose_work for state in view.states(other).values()) and may_need(view.specs[other], spec):
                found.add(other)
    return found


def _possible_users(view: View, spec: UnitSpec) -> Iterator[str]:
    yield from clients_of(view, spec.name.full)
    if spec.application and databases.written(spec):
        units = (name_in(UNITS, key) for key in scan(view.items(UNITS), key_of(UNITS, f"{spec.application}-")))
        yield from (unit for unit in units if unit in view.specs)


def is_reboot_forced(view: View, machine: str) -> bool:
    """Return whether a person has ordered that a machine reboots, whatever that interrupts."""
    reboot = view.order(machine).turn
    return reboot is not None and reboot.is_forced and not reboot.is_over
