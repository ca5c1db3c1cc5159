"""Silent losses of the leader in the simulator: whether exclusive units stop on the machines that remain."""

from __future__ import annotations

import logging

from tests.sim.leader_losses import AGENTS, TURN_S, Loss, lose_leaders

from ..lab import Lab, median
from ..table import Row

_LOSSES_PER_SEED = 10
#: The seeds alternate between one site and three that are 20 ms apart.
_ROUND_TRIPS_S = (0.0, 0.02)


def bystanders(lab: Lab) -> list[Row]:
    """Every machine runs an exclusive unit, and each new leader is busy at first."""
    losses: list[Loss] = []
    logging.disable(logging.CRITICAL)
    try:
        for seed in range(lab.effort.leader_losses // _LOSSES_PER_SEED):
            losses += lose_leaders(seed, _LOSSES_PER_SEED, _ROUND_TRIPS_S[seed % len(_ROUND_TRIPS_S)])
    finally:
        logging.disable(logging.NOTSET)
    harmful = sum(bool(loss.stopped) for loss in losses)
    margins = [loss.margin_s for loss in losses]
    return [
        Row(
            f"simulated: silent losses of the leader that stop an exclusive unit, with {AGENTS} agents and a successor "
            f"whose turns take {TURN_S * 1000:g} ms",
            f"{harmful} of {len(losses)}",
            goal="0",
            met=not harmful,
            note=f"time left before the fence: median {median(margins):.2f} s, least {min(margins):.2f} s; "
            f"an agent turned to the dead leader in {sum(bool(loss.returned) for loss in losses)} losses",
            data={"margins_s": [round(margin, 2) for margin in margins]},
        )
    ]
