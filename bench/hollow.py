"""What a voter pays for a large fleet: three voters on real links and disks, each a process of its own, and
thousands of hollow machines in others.  ``python -m bench.hollow --size 1000x10000`` prints one line for a size.

A hollow machine is an agent with the real code, links and certificate, whose units run nothing.  All processes share
this machine's processors: look at the processor time of the machines before blaming the voters for a time.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path

from actors.agent.server import LEASE_MS_LONGEST, LEASE_MS_PER_AGENT
from actors.local.lease import KEEP_ALIVE_SHARE, LEASE_S
from brain import commands, snapshot
from brain.store import Store
from cli.provision import local_cluster
from fleet.records import AGENTS, AgentRecord

from .hollow_child import PROFILE_VARIABLE, machine_id
from .hosts import ArgosyCluster
from .idle import cpu_s
from .lab import percentile
from .programs import ROOT, begin, bound, environment
from .waiting import OverdueError, until

VOTERS = 3
#: A process that uses a processor, or waits for one, for so much of the time can do no more.
BUSY_SHARE = 0.9
UNIT = "[Service]\nExecStart=/bin/serve\n"
#: Units that one command of the operator starts, and commands that run at a time.
BATCH, OPERATORS = 1_000, 8
#: Seconds for which such a command is tried.
START_S = 180.0
#: Units whose supervisors fit into the memory of one computer; larger fleets use ``bench/bare_units.py``.
SUPERVISED_MAX = 100_000
#: Processes that the machines are divided among, at least one for so many machines.
MACHINES_PER_PROCESS = 1_250
#: Renewals of leases that one processor can serve each second beside the work; with more, all clocks run slower.
RENEWALS_PER_PROCESSOR = 500
#: Seconds after which a size is given up, with what it reached.
PATIENCE_S = 1800.0
#: Seconds between two lines that say how many machines are ready.
PROGRESS_S = 15.0
#: Seconds during which an idle fleet is watched, and between two polls of what runs.
IDLE_S, LOOK_S = 10.0, 0.1
#: Of the machines, one in so many is lost.
LOST_SHARE = 10


@dataclass(slots=True)
class Use:
    """What the processes have used until a moment; processor time in seconds, memory in bytes."""

    at: float
    voters_s: list[float]
    machines_s: list[float]
    voters_bytes: list[int]
    #: for a processor, while they had something to do
    voters_waited_s: list[float]
    machines_waited_s: list[float]


@dataclass(slots=True)
class Result:
    """What one size gave.  ``leader`` and ``follower``: processor time in microseconds and memory in bytes for each
    unit, of which the first is without what the idle fleet costs."""

    machines: int
    units: int
    slower: float = 1.0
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
    store_bytes_per_unit: float = 0.0
    lost_machines: int = 0
    lost_units: int = 0
    again_s: float = 0.0
    doubled: int = 0
    notes: list[str] = field(default_factory=list)


class Journals:
    """What runs where, by the journals of all processes."""

    def __init__(self) -> None:
        self._offsets: dict[Path, int] = {}
        self.first_runs: list[float] = []  # when each unit ran for the first time
        self.home: dict[str, str] = {}  # the machine on which a unit was started last

    def add(self, path: Path) -> str:
        """A process writes here."""
        path.touch()
        self._offsets[path] = 0
        return str(path)

    def read(self) -> None:
        """Take in what was written since."""
        for path, offset in self._offsets.items():
            with path.open("rb") as file:
                file.seek(offset)
                data = file.read()
            whole = data.rfind(b"\n") + 1
            self._offsets[path] = offset + whole
            for line in data[:whole].decode("ascii").splitlines():
                at, sign, unit, machine = line.split()
                if sign == "+":
                    if unit not in self.home:
                        self.first_runs.append(float(at))
                    self.home[unit] = machine

    def doubled(self) -> int:
        """How often a unit was started while it ran on another machine."""
        events = [line.split() for path in self._offsets for line in path.read_text("ascii").splitlines()]
        events.sort(key=lambda event: float(event[0]))
        running: dict[str, set[str]] = {}
        count = 0
        for _, sign, unit, machine in events:
            where = running.setdefault(unit, set())
            if sign == "+":
                count += bool(where - {machine})
                where.add(machine)
            else:
                where.discard(machine)
        return count


class HollowFleet(ArgosyCluster):
    """The processes."""

    #: the module that runs a share of the machines
    child = "bench.hollow_child"

    def __init__(self, folder: Path, hollow: int, slower: float) -> None:
        """``slower``: how many times slower than real the clocks of all hosts run."""
        super().__init__(folder, VOTERS)
        self.slower = slower
        self.hollow = hollow
        self.journals = Journals()
        self.voters: list[subprocess.Popen[bytes]] = []
        self.shares: list[tuple[range, subprocess.Popen[bytes]]] = []

    def start(self) -> None:
        """Start the voters, which know all machines already."""
        local_cluster.create(self.folder, VOTERS, self.offset)
        for number in range(VOTERS):
            self._admit(self.home(number))
            journal = self.journals.add(self.folder / f"voter{number}.journal")
            command = [sys.executable, "-m", "bench.hollow_child", "voter", str(self.home(number)), journal]
            more = {name: value for name, value in os.environ.items() if name == PROFILE_VARIABLE}
            log = self.folder / f"voter{number}.log"
            self.voters.append(begin(command, log, BENCH_SLOWER=str(self.slower), **more))
        until("a leader", lambda: self.ask("cluster.status")["leader"])

    def _admit(self, home: Path) -> None:
        """Write the machines into the founding snapshot, as if each had joined."""
        [path] = (home / "raft").glob("*.snap")
        meta, store = snapshot.load(str(path), path.read_bytes())
        assert isinstance(store, Store)
        for number in range(self.hollow):
            record = AgentRecord(f"hollow{number}", "127.0.0.1:1")
            store.apply(0, commands.put(AGENTS + machine_id(number).encode(), record.dump()))
        path.write_bytes(snapshot.dump(meta, store))

    def start_machines(self, say: Callable[[str], None], patience_s: float, is_bare: bool) -> None:
        """Start the hollow machines, and wait until each has its lease."""
        processes = max(2, -(-self.hollow // MACHINES_PER_PROCESS))
        for part in range(processes):
            share = range(self.hollow * part // processes, self.hollow * (part + 1) // processes)
            journal = self.journals.add(self.folder / f"machines{part}.journal")
            numbers = [str(share.start), str(share.stop)]
            command = [sys.executable, "-m", self.child, "machines", str(self.folder), journal, *numbers]
            with (self.folder / f"machines{part}.log").open("ab") as log:
                process = subprocess.Popen(
                    [*bound(), *command],
                    env=environment(BENCH_SLOWER=str(self.slower), BENCH_BARE=str(int(is_bare))),
                    cwd=ROOT,
                    stdin=subprocess.PIPE,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            self.shares.append((share, process))
        said = time.monotonic()

        def all_ready() -> bool:
            nonlocal said
            ready = int(self.leases()) - VOTERS
            if time.monotonic() - said > PROGRESS_S:
                said = time.monotonic()
                say(f"{ready:,} are ready")
            return ready >= self.hollow

        until("all machines", all_ready, patience_s, 1.0)

    def leases(self) -> float:
        """Machines that are alive."""
        return self.metric(0, "argosy_store_leases")

    def lose(self, numbers: range) -> None:
        """Cut the power of some machines."""
        for share, process in self.shares:
            assert process.stdin is not None
            process.stdin.write("".join(f"{number}\n" for number in numbers if number in share).encode())
            process.stdin.flush()

    def use(self) -> Use:
        """What was used until now."""
        voters = [process.pid for process in self.voters]
        return Use(
            time.monotonic(),
            [cpu_s(pid) for pid in voters],
            [cpu_s(process.pid) for _, process in self.shares],
            [_resident(pid) for pid in voters],
            [_waited_s(pid) for pid in voters],
            [_waited_s(process.pid) for _, process in self.shares],
        )

    @contextmanager
    def profile(self) -> Iterator[None]:
        """Profile the voters meanwhile, if ``BENCH_PROFILE`` says where to."""
        profiled = self.voters if PROFILE_VARIABLE in os.environ else []
        for process in profiled:
            process.send_signal(signal.SIGUSR1)
        yield
        for process in profiled:
            process.send_signal(signal.SIGUSR2)
        time.sleep(bool(profiled))  # two signals at a time might change places

    def stop(self) -> None:
        """End the processes."""
        for _, process in self.shares:
            process.kill()
        for process in self.voters:
            process.terminate()
        for process in [*self.voters, *(process for _, process in self.shares)]:
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _resident(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _waited_s(pid: int) -> float:
    """Seconds that a process's first thread has waited for a processor."""
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9


def slower_for(machines: int) -> float:
    """How many times slower than real the clocks have to run here."""
    lease_s = max(LEASE_S, min(machines * LEASE_MS_PER_AGENT, LEASE_MS_LONGEST) / 1000)
    renewals = machines / (lease_s * KEEP_ALIVE_SHARE)
    return max(1.0, renewals / RENEWALS_PER_PROCESSOR / (os.cpu_count() or 1))


def measure(
    machines: int, units: int, folder: Path, say: Callable[[str], None], patience_s: float, slower: float = 1.0
) -> Result:
    """Start ``units`` on ``machines`` hollow machines, watch the idle fleet, lose a tenth of it."""
    result = Result(machines, units, slower=slower)
    is_bare = units > SUPERVISED_MAX
    if is_bare:
        result.notes.append("the machines ran no supervisors")
    fleet = HollowFleet(folder, machines, slower)
    with ExitStack() as stack:
        stack.callback(fleet.stop)
        fleet.start()
        begun = time.monotonic()
        say(f"{machines:,} machines are starting")
        fleet.start_machines(say, patience_s, is_bare)
        result.joined_s = time.monotonic() - begun
        say(f"all are ready after {result.joined_s:.1f} s")
        _settle(fleet)
        leader = fleet.leader()
        with fleet.profile():
            idle = _idle(fleet)
        with fleet.profile():
            _start_units(fleet, result, leader, idle, patience_s)
        each = f"{result.leader_us:.0f} us and {result.leader_bytes:,.0f} bytes of the leader"
        say(f"{result.running:,} of {units:,} units run: {result.per_s:.0f}/s, {each}")
        if result.running == units:
            _idle_with_units(fleet, result, leader)
            _lose(fleet, result, patience_s)
            say(f"{result.lost_units:,} units of {result.lost_machines:,} lost machines after {result.again_s:.1f} s")
        if fleet.leader() != leader:
            result.notes.append("the leader changed")
        elif result.running == units:
            _pause_leader(fleet, result, leader)
        result.doubled = fleet.journals.doubled()
    return result


def _settle(fleet: HollowFleet) -> None:
    """Until the log has not grown for a second."""

    def quiet() -> bool:
        before = fleet.metric(0, "argosy_raft_commit_index")
        time.sleep(1.0)
        return fleet.metric(0, "argosy_raft_commit_index") == before

    until("a quiet fleet", quiet, 120.0)


def _idle(fleet: HollowFleet) -> tuple[list[float], list[float]]:
    """The share of a processor that each voter and each process of machines takes while nothing happens."""
    before = fleet.use()
    time.sleep(IDLE_S)  # the measurement itself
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
    entries, size = (fleet.metric(leader, name) for name in ("argosy_raft_commit_index", "argosy_store_bytes"))
    before = fleet.use()
    fleet.submit("u@.service", UNIT)

    def all_run() -> bool:
        journals.read()
        return len(journals.first_runs) >= units

    def start(first: int) -> None:
        names = [f"u@{{{first}..{min(first + BATCH, units) - 1}}}"]
        command = partial(fleet.ask, "unit.start", leader, 120.0, units=names, no_block=True)
        until(f"the start of {names[0]}", command, START_S, 1.0)  # repeated after a timeout, as an operator would

    try:
        with ThreadPoolExecutor(OPERATORS) as operators:
            list(operators.map(start, range(0, units, BATCH)))
        until("all units", all_run, patience_s, LOOK_S)
    except OverdueError as error:
        journals.read()
        result.notes.append(str(error))
    during = fleet.use()
    _settle(fleet)
    after = fleet.use()
    later = _idle(fleet)  # the first sample may have seen work that was left over from the start of the machines
    idle = list(map(min, idle[0], later[0])), list(map(min, idle[1], later[1]))
    seconds = after.at - before.at
    voters = _shares(before.voters_s, after.voters_s, seconds)
    machines = _shares(before.machines_s, after.machines_s, seconds)
    followers = [number for number in range(VOTERS) if number != leader]
    own_us = [(share - rest) * seconds / units * 1e6 for share, rest in zip(voters, idle[0], strict=True)]
    grown = [(b - a) / units for a, b in zip(before.voters_bytes, after.voters_bytes, strict=True)]
    result.leader_us, result.leader_bytes = own_us[leader], grown[leader]
    result.follower_us = sum(own_us[n] for n in followers) / len(followers)
    result.follower_bytes = sum(grown[n] for n in followers) / len(followers)
    result.machines_us = (sum(machines) - sum(idle[1])) * seconds / units * 1e6
    result.leader_share = _shares(before.voters_s, during.voters_s, during.at - before.at)[leader]
    result.leader_waited = _shares(before.voters_waited_s, during.voters_waited_s, during.at - before.at)[leader]
    _name_bottleneck(result, before, during)
    result.entries_per_unit = (fleet.metric(leader, "argosy_raft_commit_index") - entries) / units
    result.store_bytes_per_unit = (fleet.metric(leader, "argosy_store_bytes") - size) / units
    took = [moment - before.at for moment in journals.first_runs]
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


def _idle_with_units(fleet: HollowFleet, result: Result, leader: int) -> None:
    voters, machines = _idle(fleet)
    result.idle_leader_percent = 100 * voters.pop(leader)
    result.idle_follower_percent = 100 * max(voters)
    result.idle_machines_percent = 100 * sum(machines)


def _lose(fleet: HollowFleet, result: Result, patience_s: float) -> None:
    """A tenth of the machines lose power at once; the time until their units run elsewhere."""
    victims = range(0, result.machines, LOST_SHARE)
    names, journals = {f"hollow{number}" for number in victims}, fleet.journals
    lost = {unit for unit, machine in journals.home.items() if machine in names}
    result.lost_machines, result.lost_units = len(victims), len(lost)
    begun = time.monotonic()
    fleet.lose(victims)

    def again() -> bool:
        journals.read()
        lost.difference_update([unit for unit in lost if journals.home[unit] not in names])
        return not lost

    try:
        until("all units again", again, patience_s, LOOK_S)
    except OverdueError as error:
        result.notes.append(f"{len(lost)} units: {error}")
    result.again_s = time.monotonic() - begun


def _pause_leader(fleet: HollowFleet, result: Result, leader: int) -> None:
    """Stop the leader until another is elected; the time until that one has placed a new unit."""
    other, begun = (leader + 1) % VOTERS, time.monotonic()
    term = fleet.metric(other, "argosy_raft_term")

    def runs() -> bool:
        fleet.journals.read()
        return "u@new.service" in fleet.journals.home

    fleet.voters[leader].send_signal(signal.SIGSTOP)
    try:
        until("an election", lambda: fleet.metric(other, "argosy_raft_term") > term, look_s=0.5)
        fleet.voters[leader].send_signal(signal.SIGCONT)
        until(
            "the start of a unit", partial(fleet.ask, "unit.start", other, units=["u@new"], no_block=True), look_s=1.0
        )
        until("a new unit", runs, START_S, LOOK_S)
    except OverdueError as error:
        result.notes.append(f"after a change of leaders, {error}")
        return
    elections = fleet.metric(other, "argosy_raft_term") - term
    result.notes.append(
        f"a new leader ran a new unit after {time.monotonic() - begun:.1f} s (elections: {elections:g})"
    )


COLUMNS = (
    ("machines", "machines", "{:,}"),
    ("units", "units", "{:,}"),
    ("slower", "clocks slower by", "{:g}"),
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
    ("store_bytes_per_unit", "store B/unit", "{:,.0f}"),
    ("leader_share", "leader CPU", "{:.2f}"),
    ("leader_waited", "leader waited", "{:.2f}"),
    ("machines_share", "busiest machines CPU", "{:.2f}"),
    ("machines_waited", "busiest machines waited", "{:.2f}"),
    ("idle_leader_percent", "idle leader %", "{:.1f}"),
    ("idle_follower_percent", "idle follower %", "{:.1f}"),
    ("idle_machines_percent", "idle machines %", "{:.1f}"),
    ("lost_units", "lost units", "{:,}"),
    ("again_s", "again s", "{:.1f}"),
    ("doubled", "doubled", "{}"),
)


def text(result: Result) -> str:
    """A result for people, one figure a line."""
    values = asdict(result)
    lines = [f"{title:22} {form.format(values[key])}" for key, title, form in COLUMNS]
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
    parser.add_argument(
        "--slower",
        type=float,
        help="let the clocks of all hosts run so many times slower; default: as this machine's processors need it",
    )
    parser.add_argument("--keep", action="store_true", help="keep the folder with logs and journals")
    options = parser.parse_args()
    status = 0
    for machines, units in options.size or [(100, 1_000)]:
        folder = Path(tempfile.mkdtemp(prefix="argosy-hollow-"))
        begun = time.monotonic()

        def say(line: str, begun: float = begun) -> None:
            print(f"{time.monotonic() - begun:6.0f} s  {line}", file=sys.stderr, flush=True)

        try:
            slower = options.slower or slower_for(machines)
            result = measure(machines, units, folder, say, options.patience, slower)
        finally:
            if options.keep:
                say(f"logs are in {folder}")
            else:
                shutil.rmtree(folder, ignore_errors=True)
        print(text(result), flush=True)
        status |= result.running != units
    return status


if __name__ == "__main__":
    raise SystemExit(main())
