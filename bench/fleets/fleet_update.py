"""All units of a hollow fleet with real clocks are updated, while a tenth of its machines is lost."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass

from argosy_core.rules.records import RolloutPhase
from argosy_core.rules.unitfile.directives.rollout_policy import PARALLEL_MAX

from .. import turns
from ..hollow import LOOK_S, LOST_SHARE
from ..lab import Lab
from ..table import Row
from ..waiting import until
from .hollow_child import machine_id
from .hollow_fleet import PATIENCE_S, UNIT, HollowFleet

#: Seconds from the end of a machine's lease until its units run elsewhere.
GOAL_S = 15.0
#: Processes that compete for the processors during the update.
BUSY_LOOPS = 2
#: The share of the units that is updated before the machines are lost, and at most at a time.
BEFORE_SHARE, PARALLEL_SHARE = 0.2, 0.05


@dataclass(frozen=True, slots=True)
class Result:
    """What happened from the beginning of the update on."""

    phase: str
    seconds: float
    renewed: int  # units that were started anew, and run at the end
    lapses: int  # healthy machines whose leases the leader has ended
    doubts: int  # those that could not renew theirs in time, and started nothing meanwhile
    lost_units: int
    again_s: float  # the longest of them, from the end of its machine's lease
    doubled: int
    elections: int
    long_turns: int
    voters_cpu_s: list[float]
    machines_cpu_s: float


def updating(lab: Lab) -> list[Row]:
    """One rollout of all units of a large fleet beside busy loops, while a tenth of the machines loses power."""
    machines, units = lab.effort.updated_fleet
    fleet = HollowFleet(lab.folder / "fleet-update", machines, 1.0, lab.say)
    fleet.folder.mkdir()
    try:
        _start(fleet, units)
        with fleet.profile(), _busy_loops():
            result = _update(fleet, units)
    finally:
        fleet.stop()
        shutil.rmtree(fleet.folder, ignore_errors=True)
    work = f"{units:,} units on {machines:,} machines, real clocks: all updated while a tenth of the machines is lost"
    work += f", beside {BUSY_LOOPS} busy loops"
    return [_row(work, result, units), *turns.counted(work, result.long_turns)]


@contextmanager
def _busy_loops() -> Iterator[None]:
    with ExitStack() as stack:
        for _ in range(BUSY_LOOPS):
            stack.callback(stack.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"])).kill)
        yield


def _row(work: str, result: Result, units: int) -> Row:
    is_complete = result.phase == RolloutPhase.DONE and result.renewed == units
    voters = ", ".join(f"{seconds:.0f}" for seconds in sorted(result.voters_cpu_s, reverse=True))
    return Row(
        work,
        f"{result.phase} after {result.seconds:.0f} s; {result.lapses} healthy machines lost their lease; "
        f"lost units ran after {result.again_s:.1f} s",
        goal=f"done; 0; <= {GOAL_S:g} s",
        met=is_complete and not result.lapses and not result.doubled and result.again_s <= GOAL_S,
        note=f"{result.renewed:,} units run anew, {result.lost_units:,} were lost, {result.doubled} ran twice; "
        f"{result.doubts} machines renewed late; "
        f"elections: {result.elections}; CPU time: voters {voters} s, machines {result.machines_cpu_s:.0f} s; "
        "simulated: machines are agents in a few processes, whose units run nothing",
        data=asdict(result),
    )


def _await_starts(fleet: HollowFleet, count: float) -> None:
    def are_reached() -> bool:
        fleet.journals.read()
        fleet.progress(f"{fleet.journals.starts:,} starts of units")
        return fleet.journals.starts >= count

    until(f"{count:,.0f} starts", are_reached, PATIENCE_S, LOOK_S)


def _start(fleet: HollowFleet, units: int) -> None:
    fleet.start()
    fleet.start_machines(PATIENCE_S, is_bare=False)
    fleet.submit("u@.service", UNIT)
    fleet.change_all("start", range(units), fleet.leader())
    _await_starts(fleet, units)
    fleet.settle()
    fleet.say(f"{units:,} units run; {len(_lapses(fleet))} leases were lost so far")


def _update(fleet: HollowFleet, units: int) -> Result:
    journals, victims = fleet.journals, range(0, fleet.hollow, LOST_SHARE)
    ids = {f"hollow{number}": machine_id(number) for number in victims}
    journals.read()
    journals.expired.clear()
    fleet.take_long_turns()
    earlier, before = _lapses(fleet), fleet.use()
    policy = f"parallel {min(PARALLEL_MAX, round(units * PARALLEL_SHARE))}, monitor 0s"
    file = {"name": "u@.service", "content": UNIT + "Environment=VERSION=2\n"}
    fleet.ask("unit.update", None, 60.0, files=[file], policy=policy)
    _await_starts(fleet, journals.starts + units * BEFORE_SHARE)
    fleet.lose(victims)

    def outcome() -> str:
        [rollout] = fleet.ask("unit.rollouts")
        fleet.progress(f"{rollout['changed']:,} units are updated: {rollout['phase']}, {rollout['reason']}")
        return rollout["phase"] if RolloutPhase(rollout["phase"]).is_over else ""

    def have_left() -> bool:
        journals.read()
        return ids.keys().isdisjoint(journals.home.values())

    phase, after = until("the end of the update", outcome, PATIENCE_S, 1.0), fleet.use()
    until("the lost units", have_left, PATIENCE_S, 1.0)
    renewed, delays = _replay(fleet, ids, before.at)
    return Result(
        phase=phase,
        seconds=after.at - before.at,
        renewed=renewed,
        lapses=len(journals.expired.keys() - ids.values()),
        doubts=len(_lapses(fleet) - earlier),
        lost_units=len(delays),
        again_s=max(delays),
        doubled=journals.doubled(),
        elections=sum(at > before.at for at, _ in journals.elections),
        long_turns=sum(fleet.take_long_turns().values()),
        voters_cpu_s=[end - begin for begin, end in zip(before.voters_s, after.voters_s, strict=True)],
        machines_cpu_s=sum(after.machines_s) - sum(before.machines_s),
    )


def _lapses(fleet: HollowFleet) -> Counter[str]:
    """How often each machine has given up its lease, which it may do even if the store has not ended it."""
    logs = (log.read_text(errors="replace") for log in fleet.folder.glob("*.log"))
    return Counter(name for log in logs for name in re.findall(r"machine (\S+) lost its lease", log))


def _replay(fleet: HollowFleet, lost: dict[str, str], begun: float) -> tuple[int, list[float]]:
    """How many running units were started after ``begun``; the seconds of each lost one from its lease's end."""
    homes, renewed, delays = dict[str, str](), set[str](), []
    for at, sign, unit, machine in fleet.journals.events():
        if sign == "+":
            if float(at) > begun:
                renewed.add(unit)
                if homes.get(unit) in lost and machine not in lost:
                    delays.append(float(at) - fleet.journals.expired[lost[homes[unit]]])
            homes[unit] = machine
        elif sign == "-" and homes[unit] == machine:
            renewed.discard(unit)
    return len(renewed), delays
