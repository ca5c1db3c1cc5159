"""Authenticates units by their tokens, and limits them to the keys that ``Keys=`` names.

A token is valid while the unit is placed on the machine that made it, and until its next start on the same side.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import lru_cache, partial
from itertools import islice
from typing import NamedTuple

from argosy_core.rules import unit_identity
from argosy_core.rules.records import ALIVE, PLACES, STATES, key_of
from argosy_core.rules.wording import first_lines
from argosy_core.store.auth import WRITE, Grant
from argosy_core.store.store import Item, Store

from ..http.caller import PlacedUnit
from .unit_grants import UNITS_KEPT_MAX, grants_of_placement, specifiers_of

#: The entries that a refusal names, and the characters of each key. gRPC carries it in a header, whose size is limited.
_SHOWN_ENTRIES_MAX = 10
_SHOWN_CHARACTERS_MAX = 80


class UnitTokens:
    """Checks tokens against this host's copy of the store."""

    def __init__(self, store: Callable[[], Store]) -> None:
        self._store = store

    def grants(self, authorization: str) -> tuple[Grant, ...] | None:
        """The ranges of the unit that sent this header; None if it has no token of a unit that is placed."""
        holder = self.holder(authorization)
        return None if holder is None else self.grants_of_placed(holder)

    def holder(self, authorization: str) -> PlacedUnit | None:
        """Return the unit whose valid token is in this header, if there is one."""
        kind, _, rest = authorization.partition(" ")
        token = rest.strip() if kind.lower() == "bearer" else authorization
        named = unit_identity.holder(token)
        if named is None:
            return None
        machine, unit = named
        live = self._store().live
        where = f"{machine}/{unit}".encode()
        placement = live.get(PLACES + where)
        state = live.get(STATES + where)
        alive = live.get(key_of(ALIVE, machine))
        if placement is None or state is None or alive is None:
            return None
        record = json.loads(state.value)
        runs = (run for run in (record, record.get("beside")) if run and run["fence"] == placement.create)
        if not any(unit_identity.is_token(token, run.get("token_hash")) for run in runs):
            return None
        return PlacedUnit(machine, unit)

    def grants_of_placed(self, placed: PlacedUnit) -> tuple[Grant, ...]:
        """Return the ranges of a unit: those of its placement, and those of its runs that have not stopped yet.

        So a run that is being replaced or moved keeps working, and can delete its registration. An agent writes its
        states as it likes, so they only select among the files that the scheduler has placed on it.
        """
        store = self._store()
        where = f"{placed.machine}/{placed.unit}".encode()
        alive = store.live.get(key_of(ALIVE, placed.machine))
        if alive is None:
            return ()
        placement = store.live.get(PLACES + where)
        found = [placement] if placement is not None else []
        state = store.live.get(STATES + where)
        for run in _runs_of(state.value) if state is not None else ():
            past = (item for _, item in reversed(store.history.get(PLACES + where) or ()))
            is_of_run = partial(_is_placement_of, run)
            if placement is None or not is_of_run(placement):
                found += islice(filter(is_of_run, past), 1)
        machine = specifiers_of(placed.machine, alive.value)
        return tuple(grant for item in found for grant in grants_of_placement(placed.unit, item.value, machine))


class _Run(NamedTuple):
    fence: int
    hash: str


def _runs_of(state: bytes) -> list[_Run]:
    record = json.loads(state)
    return [_Run(run["fence"], run.get("hash", "")) for run in (record, record.get("beside")) if run]


def _is_placement_of(run: _Run, placement: Item) -> bool:
    return placement.create == run.fence and _hash_of(placement.value) == run.hash


@lru_cache(UNITS_KEPT_MAX)
def _hash_of(placement: bytes) -> str:
    return str(json.loads(placement).get("hash", ""))


def describe(grants: tuple[Grant, ...]) -> str:
    """Return the ranges of a unit as the entries of ``Keys=`` that give them."""
    entries = []
    for what, start, end in dict.fromkeys(grants):
        if end is not None:
            is_folder = start == b"/" or (start.endswith(b"/") and (what, start[:-1], None) in grants)
            key = start.decode()
            shown = key if len(key) <= _SHOWN_CHARACTERS_MAX else f"{key[:_SHOWN_CHARACTERS_MAX]}..."
            entries.append(f"{shown} {'write' if WRITE in what else 'read'}{'' if is_folder else ' prefix'}")
    return ", ".join(first_lines(entries, _SHOWN_ENTRIES_MAX)) or "no keys"
