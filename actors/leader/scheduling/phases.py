"""This module runs the phases of one pass of the scheduler, in their order.

A phase reads the pass's view and adds steps to it; it neither waits nor writes to the store. Each phase sees the
decisions of those before it. So volumes are bound before a unit leaves its machine, and units leave before others are
placed. A phase that wants to move a unit off a live machine asks ``evict``, which has the guards.
"""

from __future__ import annotations

from argosy_core.rules.records import REBALANCE

from .arrivals import follow_moves
from .decisions import Pass
from .forecasts import Forecasts
from .host_names import record_host_names
from .impaired import leave_engineless
from .leaving import drain, drop_unwanted, leave_failed, leave_halted, leave_stalled, leave_unbound, rebalance
from .losses import prune_release
from .movable import record_contents
from .placing import keep_data, place_globals, place_missing, update_places
from .reactions import finish_jobs, forget_destroyed, react
from .reliefs import follow_reliefs
from .replicated import create_volumes, move_volumes
from .split_applications import leave_split
from .starved import leave_starved
from .successors import leave_without_image
from .trials import end_trials
from .volume_markers import mark_volumes


class UpdatePhases:
    """Machine updates take part in a pass at these points. The subclass in ``../updates/`` fills them in."""

    def review(self, turn: Pass, now: float) -> None:
        """Tell updaters whether their machines can be drained, and whether the services that have left work."""

    def before_drains(self, turn: Pass) -> None:
        """Move units before those of drained and broken machines are examined."""

    def after_drains(self, turn: Pass) -> None:
        """Move units that are still on their machines after that."""


class Phases:
    """This runs the phases, and keeps what they remember during one term."""

    def __init__(self, forecasts: Forecasts, updates: UpdatePhases) -> None:
        self._forecasts = forecasts
        self._updates = updates
        #: When each unit was last started because another unit names it in ``Upholds=``.
        self.upheld: dict[str, float] = {}
        #: The units that were killed for lack of memory yet again, until a pass has examined them.
        self.killed: set[str] = set()

    def run(self, turn: Pass, now: float, machines_changed: bool, stuck: int) -> None:
        """Add all decisions to a pass. Each phase sees those of the earlier ones in the view.

        ``now`` is monotonic, and ``stuck`` is the number of units that earlier passes could not place.
        """
        view = turn.view
        if pruning := prune_release(view):
            turn.steps.add(*pruning)

        # Bring the records of volumes up to date, since they restrict where units can run.
        mark_volumes(turn)
        create_volumes(turn)
        keep_data(turn)
        record_contents(turn)
        record_host_names(turn)

        # Stop the old instances of services whose new ones work.
        end_trials(turn)
        follow_reliefs(turn)

        self._updates.review(turn, now)

        # Notice the units that should leave their machines, and ask ``evict`` to move them.
        drop_unwanted(turn)
        self._updates.before_drains(turn)
        drain(turn)
        leave_halted(turn)
        leave_stalled(turn)
        leave_engineless(turn)
        self._updates.after_drains(turn)
        leave_split(turn)
        rebalance(turn, view.items(REBALANCE).get(REBALANCE))
        leave_failed(turn)
        leave_starved(turn, self.killed)
        self.killed.difference_update(turn.units)
        leave_without_image(turn, self._forecasts.failing_pulls)
        leave_unbound(turn)
        self._forecasts.planned = turn.awaiting_images

        # Update the remaining placements, and find machines for the units and volumes that need one.
        update_places(turn)
        place_globals(turn, machines_changed)
        place_missing(turn, stuck)
        move_volumes(turn)
        turn.update_pauses()
        follow_moves(turn)

        # Act on units that have ended or were destroyed.
        react(turn, self.upheld)
        finish_jobs(turn)
        forget_destroyed(turn)

        _record_volume_locations(turn)


def _record_volume_locations(turn: Pass) -> None:
    """Add the writes that record which machine holds each volume that this pass has bound or changed."""
    for guard, step in turn.view.data_steps():
        turn.steps.add([guard], [step])
