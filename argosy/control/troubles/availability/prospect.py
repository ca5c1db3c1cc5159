"""The cluster that a verdict is about: the present one, or the one that a planned change would leave."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from actors.pace import Pace
from argosy_core.rules.cluster.quorum import Votes
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.trial import Trial

from ...call import Call
from ...fleet_view import view_of
from ...state.quorum import votes_in


class Prospect(NamedTuple):
    """The votes, and the ids of the machines that will have left."""

    votes: Votes
    gone: frozenset[str] = frozenset()

    @classmethod
    async def present(cls, call: Call) -> Prospect:
        """Return the cluster as it is."""
        return cls(votes_in(call.fleet, await call.status()))

    @asynccontextmanager
    async def placements(self, call: Call) -> AsyncIterator[Placements]:
        """Lend the scheduler's picture, in which services have left the machines that are gone."""
        pace = Pace(call.actor)
        async with view_of(call) as view:
            with Trial(view.state) as trial:
                for _ in trial.lose([machine for machine in sorted(self.gone) if machine in view.state.machines]):
                    await pace.count(len(view.state.machines))
                yield view.state
