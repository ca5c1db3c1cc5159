"""Tries out where the new replicas of a scaling command will run, before anything is changed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from actors.pace import Pace
from argosy_core.rules.scheduling.trial import Trial
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import parser

from ...call import Call
from ...fleet_view import view_of
from .plans import about_victims


class Forecast(NamedTuple):
    """The number of an operator's replicas that will have to wait for room, and what to tell the caller."""

    waiting: int
    warnings: list[str]


async def forecast(call: Call, texts: Mapping[str, str], destroyed: Iterable[str]) -> Forecast:
    """Place replicas by the scheduler's own rules.  ``texts`` has the file of each that is to run."""
    pace = Pace(call.actor)
    async with view_of(call) as view:
        state = view.state
        for unit in destroyed:
            for machine in list(state.where.get(unit, ())):
                state.remove(unit, machine)
        specs = []
        for unit, text in texts.items():
            if unit not in state.where and not (spec := parser.load_shared(unit, text)).is_global:
                state.set_spec(unit, spec)
                specs.append(spec)
                await pace.spend(len(text))
        with Trial(state, spares_others=call.keeps_rights) as trial:
            for _ in trial.place(specs):
                await pace.count(len(state.machines))
            warnings = about_victims(trial)
            waiting = [unit for unit in texts if unit in trial.refused and unit not in trial.evicted]
            if not waiting or not call.keeps_rights:
                return Forecast(0, warnings)
            warnings.append(
                f"{some(waiting)} will wait for room ({trial.refused[waiting[0]]}), because the replicas that an "
                "operator adds displace only clones; an administrator's scaling may"
            )
            return Forecast(len(waiting), warnings)
