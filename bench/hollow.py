"""What a voter pays for a large fleet.  ``python -m bench.hollow --size 1000x10000`` prints the figures of a size.

All processes of the fleet (``fleets/hollow_fleet.py``) share this machine's processors: look at the processor time of
the machines before blaming the voters for a time.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path

from argosy_core.store.retention import OWN_KEPT_MS

from . import defects
from .fleets.hollow_child import machine_id
from .fleets.hollow_fleet import PATIENCE_S, START_S, UNIT, VOTERS, HollowFleet, Use
from .lab import percentile
from .waiting import OverdueError, until

#: A process that uses a processor, or waits for one, for so much of the time can do no more.
BUSY_SHARE = 0.9
#: Units whose supervisors fit into the memory of one computer; larger fleets use ``bench/fleets/bare_units.py``.
SUPERVISED_MAX = 100_000
#: Seconds during which an idle fleet is watched, and between two polls of what runs.
IDLE_S, LOOK_S = 10.0, 0.1
#: Seconds during which a fleet at rest is watched: a whole period of everything that they repeat.
REST_S = 60.0
#: Seconds between two looks at the size of the store.
SIZE_S = 10.0
#: Units from which the store has enough history to compact, which it does some time after the units have started.
COMPACTED_FROM = 35_000
#: Of the machines, one in so many is lost.
LOST_SHARE = 10


#: The machine that is lost alone.
_FIRST_LOST = 1


@dataclass(slots=True)
class Result:
    """What one size gave.  ``leader`` and ``follower``: processor time in microseconds and memory in bytes for each
    unit, of which the first is without what the idle fleet costs.  None: that step was not completed."""

    machines: int
    units: int
    running: int = 0
    joined_s: float = 0.0
    per_s: float = 0.0
    p50_s: float = 0.0
    p99_s: float = 0.0
    last_s: float = 0.0
    leader_us: float = 0.0
    follower_us: float = 0.0
    leader_bytes: float = 0.0
    follower_bytes: float = 0.0
    machines_us: float = 0.0
    leader_share: float = 0.0  # of one processor, while the units start
    leader_waited: float = 0.0  # of the same time, for a processor that others used
    machines_share: float = 0.0  # the same two of the busiest process of machines
    machines_waited: float = 0.0
    idle_leader_percent: float = 0.0
    idle_follower_percent: float = 0.0
    idle_machines_percent: float = 0.0
    entries_per_unit: float = 0.0
    #: right after the start of the units: the store's size, the leader's memory for each, the busiest voter
    early_store_bytes: float = 0.0
    early_leader_bytes: float = 0.0
    early_percent: float = 0.0
    early_snapshots: int = 0  # that were being written meanwhile
    rest_s: float = 0.0  # from then until the voters were at rest
    store_bytes: float | None = None
    lost_machines: int = 0
    lost_units: int = 0
    lease_s: float = 0.0  # from the loss until the first lease had ended
    again_s: float | None = None  # from then on
    election_s: float = 0.0
    elections: int = 0
    new_unit_s: float | None = None  # from the first election on
    failover_s: float | None = None  # from the loss of one machine until its units run
    lapses: int = 0  # healthy machines whose leases the leader has ended
    doubled: int = 0
    long_turns: int = 0  # of the voters' event loops, from the start of the units until the leader is paused
    peak_bytes: int = 0  # the highest resident sizes of all processes, added up
    is_bare: bool = False  # the machines ran no supervisors
    notes: list[str] = field(default_factory=list)


def measure(
    machines: int, units: int, folder: Path, say: Callable[[str], None], patience_s: float, is_bare: bool = False
) -> Result:
    """Start ``units`` on ``machines`` hollow machines, watch the idle fleet, lose a tenth of it, pause its leader.

    A step that fails or is interrupted leaves a note, and the figures of the steps before it.
    """
    result = Result(machines, units, is_bare=is_bare or units > SUPERVISED_MAX)
    fleet = HollowFleet(folder, machines, 1.0, say)
    try:
        with _step("the start", fleet, result):
            _run(fleet, result, patience_s)
    except KeyboardInterrupt:
        result.notes.append("interrupted")
    finally:
        fleet.stop()
    fleet.journals.read()
    result.lapses = len(fleet.journals.expired.keys() - fleet.lost)
    result.doubled = fleet.journals.doubled()
    return result


@contextmanager
def _step(name: str, fleet: HollowFleet, result: Result) -> Iterator[None]:
    """Turn a failure into a note."""
    try:
        yield
        result.peak_bytes = fleet.peak_bytes()
    except Exception as error:
        result.notes.append(f"{name} failed: {type(error).__name__}: {error}")
        fleet.say(result.notes[-1])


def _run(fleet: HollowFleet, result: Result, patience_s: float) -> None:
    say = fleet.say
    fleet.start()
    begun = time.monotonic()
    say(f"{result.machines:,} machines are starting")
    fleet.start_machines(patience_s, result.is_bare)
    result.joined_s = time.monotonic() - begun
    say(f"all are ready after {result.joined_s:.1f} s")
    fleet.settle()
    leader = fleet.leader()
    with fleet.profile():
        idle = _idle(fleet, IDLE_S)
    say(f"without units: {_percents(idle)}")
    empty = fleet.use()
    fleet.take_long_turns()
    with fleet.profile():
        _start_units(fleet, result, leader, idle, patience_s)
    each = f"leader {result.leader_us:.0f}, follower {result.follower_us:.0f}, machines {result.machines_us:.0f}"
    say(f"microseconds for each unit: {each}; {result.early_leader_bytes:,.0f} bytes of the leader")
    if result.running < result.units:
        return
    with _step("the rest", fleet, result):
        _rest(fleet, result, leader, empty, patience_s)
        say(f"the store has {result.store_bytes:,.0f} bytes, the leader {result.leader_bytes:,.0f} for each unit")
    with _step("the loss of one machine", fleet, result):
        _lose_one(fleet, result, patience_s)
        say(f"the units of one lost machine run after {result.failover_s:.1f} s")
    with _step("the loss of machines", fleet, result):
        _lose(fleet, result, patience_s)
        say(f"{result.lost_units:,} units of {result.lost_machines:,} lost machines run after {result.again_s:.1f} s")
    with _step("the change of leaders", fleet, result):
        result.long_turns = sum(fleet.take_long_turns().values())
        if fleet.leader() != leader:
            result.notes.append("the leader changed")
        fleet.settle()
        _pause_leader(fleet, result, fleet.leader())
        say(f"a new leader has run a new unit after {result.new_unit_s:.2f} s")


def _percents(shares: tuple[list[float], list[float]]) -> str:
    voters = ", ".join(f"{100 * share:.1f}" for share in shares[0])
    return f"the voters use {voters} % of a core, the machines {100 * sum(shares[1]):.0f} %"


def _idle(fleet: HollowFleet, seconds: float) -> tuple[list[float], list[float]]:
    """The share of a processor that each voter and each process of machines takes while nothing happens."""
    before = fleet.use()
    time.sleep(seconds)  # the measurement itself
    after = fleet.use()
    return _shares(before.voters_s, after.voters_s, after.at - before.at), _shares(
        before.machines_s, after.machines_s, after.at - before.at
    )


def _shares(before: list[float], after: list[float], seconds: float) -> list[float]:
    return [(b - a) / seconds for a, b in zip(before, after, strict=True)]


def _start_units(
    fleet: HollowFleet, result: Result, leader: int, idle: tuple[list[float], list[float]], patience_s: float
) -> None:
    units, journals = result.units, fleet.journals
    entries = fleet.metric(leader, "argosy_raft_commit_index")
    fleet.submit("u@.service", UNIT)
    before = fleet.use()

    def all_run() -> bool:
        journals.read()
        if commands.done():
            commands.result()  # raises if one has failed
        running = len(journals.first_runs)
        fleet.progress(f"{running:,} units run, {running / (time.monotonic() - before.at):,.0f}/s")
        return running >= units

    with ThreadPoolExecutor(1) as operator:
        commands = operator.submit(fleet.change_all, "start", range(units), leader)
        try:
            until("all units", all_run, patience_s, LOOK_S)
        except OverdueError as error:
            result.notes.append(str(error))
        finally:
            fleet.is_interrupted = not commands.done() and len(journals.first_runs) < units
            _note_rate(result, [moment - before.at for moment in journals.first_runs])
        during = fleet.use()
    fleet.say(f"{result.running:,} of {units:,} units run: {result.per_s:,.0f}/s")
    result.early_store_bytes = fleet.metric(leader, "argosy_store_bytes")
    fleet.settle()
    after, result.early_snapshots = fleet.use(), len(fleet.saving())
    later = _idle(fleet, IDLE_S)  # the first sample may have seen work left over from the start of the machines
    result.early_percent = 100 * max(later[0])
    idle = list(map(min, idle[0], later[0], strict=False)), list(map(min, idle[1], later[1], strict=False))
    seconds = after.at - before.at
    voters = _shares(before.voters_s, after.voters_s, seconds)
    machines = _shares(before.machines_s, after.machines_s, seconds)
    followers = [number for number in range(VOTERS) if number != leader]
    own_us = [(share - rest) * seconds / units * 1e6 for share, rest in zip(voters, idle[0], strict=True)]
    result.early_leader_bytes = (after.voters_bytes[leader] - before.voters_bytes[leader]) / units
    result.leader_us = own_us[leader]
    result.follower_us = sum(own_us[n] for n in followers) / len(followers)
    result.machines_us = (sum(machines) - sum(idle[1])) * seconds / units * 1e6
    result.leader_share = _shares(before.voters_s, during.voters_s, during.at - before.at)[leader]
    result.leader_waited = _shares(before.voters_waited_s, during.voters_waited_s, during.at - before.at)[leader]
    _name_bottleneck(result, before, during)
    result.entries_per_unit = (fleet.metric(leader, "argosy_raft_commit_index") - entries) / units


def _note_rate(result: Result, took: list[float]) -> None:
    result.running = len(took)
    if took:
        result.p50_s, result.p99_s, result.last_s = percentile(took, 0.5), percentile(took, 0.99), max(took)
        result.per_s = len(took) / result.last_s


def _name_bottleneck(result: Result, before: Use, during: Use) -> None:
    """Say so if a process of machines had no time to spare while the units started."""
    seconds = during.at - before.at
    used = _shares(before.machines_s, during.machines_s, seconds)
    waited = _shares(before.machines_waited_s, during.machines_waited_s, seconds)
    result.machines_share, result.machines_waited = max(zip(used, waited, strict=True), key=sum)
    if result.machines_share + result.machines_waited > BUSY_SHARE:
        result.notes.append("the machines were the bottleneck, or one of them: more processes or processors")


def _rest(fleet: HollowFleet, result: Result, leader: int, empty: Use, patience_s: float) -> None:
    """What the units cost once the work of their start is over: snapshots are written, and history is compacted.

    The figures are those of the first period in which no snapshot was written, and the store did not shrink.
    """
    begun, is_large = time.monotonic(), result.units >= COMPACTED_FROM
    pause_s = SIZE_S if is_large else IDLE_S
    calm = deque([fleet.use()], maxlen=round(REST_S / SIZE_S) + 1 if is_large else 2)
    size = fleet.metric(leader, "argosy_store_bytes")
    # A calm period that begins earlier could end before the last history is compacted.
    earliest = begun + (OWN_KEPT_MS / 1000 - REST_S / 2) if is_large else begun
    with fleet.profile():
        while len(calm) != calm.maxlen:
            if time.monotonic() - begun > patience_s:
                raise OverdueError(f"the voters were not at rest within {patience_s:g} s")
            time.sleep(pause_s)  # the measurement itself
            before, size = size, fleet.metric(leader, "argosy_store_bytes")
            if size < before or fleet.saving() or time.monotonic() < earliest:
                calm.clear()
            calm.append(fleet.use())
            fleet.progress(f"waiting for rest: the store has {size / 1e6:,.0f} MB")
    first, last = calm[0], calm[-1]
    voters = _shares(first.voters_s, last.voters_s, last.at - first.at)
    machines = _shares(first.machines_s, last.machines_s, last.at - first.at)
    result.rest_s, result.store_bytes = first.at - begun, size
    fleet.say(f"at rest after {result.rest_s:.0f} s: {_percents((voters, machines))}")
    result.idle_leader_percent = 100 * voters.pop(leader)
    result.idle_follower_percent = 100 * max(voters)
    result.idle_machines_percent = 100 * sum(machines)
    grown = [(b - a) / result.units for a, b in zip(empty.voters_bytes, last.voters_bytes, strict=True)]
    result.leader_bytes = grown.pop(leader)
    result.follower_bytes = max(grown)


def _lose_one(fleet: HollowFleet, result: Result, patience_s: float) -> None:
    """A machine that is not of the tenth loses power."""
    journals, begun = fleet.journals, time.monotonic()
    fleet.lose(range(_FIRST_LOST, _FIRST_LOST + 1))

    def have_left() -> bool:
        journals.read()
        return journals.last_run > begun and f"hollow{_FIRST_LOST}" not in journals.home.values()

    until("the units of one machine", have_left, patience_s, 1.0)
    result.failover_s = journals.last_run - begun


def _lose(fleet: HollowFleet, result: Result, patience_s: float) -> None:
    """A tenth of the machines lose power at once; the time from the end of the first lease until all units run."""
    victims = range(0, result.machines, LOST_SHARE)
    names, journals = {f"hollow{number}" for number in victims}, fleet.journals
    journals.read()
    lost = [unit for unit, machine in journals.home.items() if machine in names]
    result.lost_machines, result.lost_units = len(victims), len(lost)
    begun, starts = time.monotonic(), journals.starts
    if starts > result.units + 2 * result.units // result.machines:  # beyond those of the first lost machine
        result.notes.append(f"{starts - result.units:,} units had been started again before machines were lost")
    fleet.lose(victims)

    def again() -> bool:
        journals.read()
        while lost and journals.home[lost[-1]] not in names:
            lost.pop()
        fleet.progress(f"{journals.starts - starts:,} of {result.lost_units:,} lost units run again")
        return not lost

    until("all units again", again, patience_s, LOOK_S)
    ended = min(at for number in victims if (at := journals.expired.get(machine_id(number), 0.0)) > begun)
    result.lease_s, result.again_s = ended - begun, journals.last_run - ended


def _pause_leader(fleet: HollowFleet, result: Result, leader: int) -> None:
    """Pause the leader until another is elected; the time from then until a unit runs that is started only then."""
    journals, begun = fleet.journals, time.monotonic()

    def elections() -> list[tuple[float, str]]:
        journals.read()
        return sorted(election for election in journals.elections if election[0] > begun)

    def runs() -> bool:
        journals.read()
        return "u@new.service" in journals.home

    fleet.voters[leader].send_signal(signal.SIGSTOP)
    try:
        elected_at, name = until("an election", elections, look_s=0.01)[0]
    finally:
        fleet.voters[leader].send_signal(signal.SIGCONT)
    until("a new unit's start", partial(fleet.ask, "unit.start", int(name[1:]) - 1, units=["u@new"], no_block=True))
    until("a new unit", runs, START_S, LOOK_S)
    result.election_s, result.elections = elected_at - begun, len(elections())
    result.new_unit_s = journals.first_runs[-1] - elected_at


COLUMNS = (
    ("machines", "machines", "{:,}"),
    ("units", "units", "{:,}"),
    ("running", "run", "{:,}"),
    ("joined_s", "joined s", "{:.1f}"),
    ("per_s", "units/s", "{:.0f}"),
    ("p50_s", "p50 s", "{:.1f}"),
    ("p99_s", "p99 s", "{:.1f}"),
    ("last_s", "last s", "{:.1f}"),
    ("leader_us", "leader us/unit", "{:.0f}"),
    ("follower_us", "follower us/unit", "{:.0f}"),
    ("machines_us", "machines us/unit", "{:.0f}"),
    ("leader_bytes", "leader B/unit", "{:,.0f}"),
    ("follower_bytes", "follower B/unit", "{:,.0f}"),
    ("entries_per_unit", "entries/unit", "{:.2f}"),
    ("early_leader_bytes", "at first: leader B/unit", "{:,.0f}"),
    ("early_store_bytes", "at first: store B", "{:,.0f}"),
    ("early_percent", "at first: busiest voter %", "{:.1f}"),
    ("early_snapshots", "at first: snapshots", "{}"),
    ("rest_s", "at rest after s", "{:.0f}"),
    ("store_bytes", "store B", "{:,.0f}"),
    ("leader_share", "leader CPU", "{:.2f}"),
    ("leader_waited", "leader waited", "{:.2f}"),
    ("machines_share", "busiest machines CPU", "{:.2f}"),
    ("machines_waited", "busiest machines waited", "{:.2f}"),
    ("idle_leader_percent", "idle leader %", "{:.1f}"),
    ("idle_follower_percent", "idle follower %", "{:.1f}"),
    ("idle_machines_percent", "idle machines %", "{:.1f}"),
    ("failover_s", "one lost machine s", "{:.1f}"),
    ("lapses", "healthy machines lost", "{}"),
    ("lost_units", "lost units", "{:,}"),
    ("lease_s", "first lease ended s", "{:.1f}"),
    ("again_s", "again s", "{:.1f}"),
    ("election_s", "election s", "{:.1f}"),
    ("new_unit_s", "new unit s", "{:.2f}"),
    ("long_turns", "long turns", "{}"),
    ("peak_bytes", "peak B of all processes", "{:,}"),
    ("is_bare", "no supervisors", "{}"),
    ("doubled", "doubled", "{}"),
)


def text(result: Result) -> str:
    """A result for people, one figure a line."""
    values = asdict(result)
    lines = [f"{title:26} {'-' if values[key] is None else form.format(values[key])}" for key, title, form in COLUMNS]
    return "\n".join([*lines, *result.notes])


def size(text: str) -> tuple[int, int]:
    """Machines and units of ``5000x100000``."""
    machines, units = map(int, text.split("x"))
    return machines, units


def main() -> int:
    """The command; returns its exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.hollow", description=__doc__)
    parser.add_argument("--size", action="append", type=size, help="MACHINESxUNITS, repeatable; default: 100x1000")
    parser.add_argument("--patience", type=float, default=PATIENCE_S, help="seconds for each step of a size")
    parser.add_argument("--bare", action="store_true", help="machines have no supervisors, as in the largest fleets")
    parser.add_argument("--keep", action="store_true", help="keep the folder with logs and journals")
    options = parser.parse_args()
    defects.watch()
    status = 0
    for machines, units in options.size or [(100, 1_000)]:
        folder = Path(tempfile.mkdtemp(prefix="argosy-hollow-"))
        begun = time.monotonic()

        def say(line: str, begun: float = begun) -> None:
            print(f"{time.monotonic() - begun:6.0f} s  {line}", file=sys.stderr, flush=True)

        try:
            result = measure(machines, units, folder, say, options.patience, options.bare)
        finally:
            if options.keep:
                say(f"logs are in {folder}")
            else:
                shutil.rmtree(folder, ignore_errors=True)
        print(text(result), flush=True)
        status |= result.new_unit_s is None or result.again_s is None or result.doubled > 0
        status |= bool(defects.check("hollow"))
    return status


if __name__ == "__main__":
    raise SystemExit(main())
