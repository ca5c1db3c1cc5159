"""Whether the voters' memory stays level while units with ever new names are started and destroyed."""

from __future__ import annotations

import shutil
from contextlib import ExitStack

from .. import turns
from ..lab import Lab
from ..table import Row
from ..waiting import until
from .hollow_fleet import PATIENCE_S, START_S, UNIT, HollowFleet

MACHINES = 100
#: Units that are started together, at most; and the least number of such waves.
WAVE_UNITS, WAVES_MIN = 5_000, 8
#: The clocks of the hosts run so many times slower, because all of them share few processors.
SLOWER = 2.0
#: Bytes by which a voter may grow for each unit: less than one small object.
GROWTH_BYTES = 32


def churn(lab: Lab) -> list[Row]:
    """Units are started and destroyed in waves; the voters' memory in the last quarter, against that in the second."""
    units, folder = lab.effort.churn, lab.folder / "churn"
    wave = min(WAVE_UNITS, units // WAVES_MIN)
    folder.mkdir()
    fleet = HollowFleet(folder, MACHINES, SLOWER, lab.say)
    resident: list[list[int]] = []
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        stack.callback(fleet.stop)
        fleet.start()
        fleet.start_machines(PATIENCE_S, True)
        fleet.submit("u@.service", UNIT)
        leader, waves = fleet.leader(), [range(first, first + wave) for first in range(0, units, wave)]
        fleet.take_long_turns()  # those of the start
        try:
            for numbers in waves:
                resident.append(_wave(fleet, numbers, leader))
        except (Exception, KeyboardInterrupt) as error:
            if len(resident) < WAVES_MIN:
                raise
            failure = f"{type(error).__name__}: {error}"
            return [row(resident, wave), Row(f"the other waves of {units:,} units", "failed", note=failure)]
        return rows(resident, wave, sum(fleet.take_long_turns().values()))


def _wave(fleet: HollowFleet, numbers: range, leader: int) -> list[int]:
    """Start units, and destroy them; the resident bytes of each voter.  They end while the next wave starts."""
    journals = fleet.journals

    def has_replaced_the_last() -> bool:
        journals.read()
        fleet.progress(f"{len(journals.first_runs):,} units have started, {journals.ends:,} have ended")
        return len(journals.first_runs) >= numbers.stop and journals.ends >= numbers.start

    fleet.change_all("start", numbers, leader)
    until("the start of a wave, and the end of the one before", has_replaced_the_last, START_S, 0.05)
    resident = fleet.use().voters_bytes
    fleet.change_all("destroy", numbers, leader)
    return resident


def rows(resident: list[list[int]], wave: int, long_turns: int) -> list[Row]:
    """The rows of a complete run."""
    return [row(resident, wave), *turns.counted("churn", long_turns)]


def row(resident: list[list[int]], wave: int) -> Row:
    """``resident``: the bytes of each voter after each wave.  In the first quarter, history and log fill up."""
    quarter = len(resident) // 4
    peaks = [(max(voter[quarter : 2 * quarter]), max(voter[-quarter:])) for voter in zip(*resident, strict=True)]
    before, after = max(peaks, key=lambda pair: pair[1] - pair[0])
    each = (after - before) / ((len(resident) - 2 * quarter) * wave)
    return Row(
        f"{len(resident) * wave:,} starts and stops: a voter's memory, in the second quarter and in the last",
        f"{before / 2**20:,.0f} and {after / 2**20:,.0f} MiB: {each:+.0f} bytes for each unit",
        goal=f"<= {GROWTH_BYTES} bytes",
        met=each <= GROWTH_BYTES,
        note=(
            f"the voter that grew most; waves of {wave:,} units on {MACHINES} simulated machines; "
            "only the voters ran supervisors; "
            f"the hosts' clocks ran {SLOWER:g} times slower"
        ),
        data={"resident_bytes": resident},
    )
