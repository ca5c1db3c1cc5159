"""The processes of a hollow fleet: three voters on real links and disks, and thousands of machines in a few others.

A hollow machine is an agent with the real code, links and certificate, whose units run nothing.
"""

from __future__ import annotations

import heapq
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from argosy.cli.provision import local_cluster
from argosy.cli.session import ClientSession
from argosy.host.membership import Membership
from argosy_core.rules.records import AGENTS, AgentRecord
from argosy_core.store import commands, snapshot
from argosy_core.store.journal import PART
from argosy_core.store.store import Store
from tests.host_logs import HOST_LOGS

from ..hosts import ArgosyCluster
from ..overhead.idle import cpu_s
from ..programs import ROOT, begin, bound, environment
from ..waiting import until
from .hollow_child import ELECTED, PROFILE_VARIABLE, RELEASE_FAILED, RELEASED, machine_id, renewal_s

VOTERS = 3
UNIT = "[Service]\nExecStart=/bin/serve\n"
#: Units that one command of the operator changes, and commands that run at a time.
BATCH, OPERATORS = 1_000, 16
#: Seconds for which such a command is tried.
START_S = 180.0
#: Processes that the machines are divided among, at least one for so many machines.
MACHINES_PER_PROCESS = 1_250
#: Renewals of leases that one processor can serve each second beside the work; with more, all clocks run slower.
RENEWALS_PER_PROCESSOR = 500
#: Seconds after which a size is given up, with what it reached.
PATIENCE_S = 3600.0
#: Seconds between two lines that say how far a step is.
PROGRESS_S = 15.0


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


def _whole_lines(path: Path) -> Iterator[str]:
    """A process that is killed may leave half a line."""
    with path.open(encoding="ascii") as file:
        yield from (line for line in file if line.endswith("\n"))


class Journals:
    """What runs where, by the journals of all processes."""

    def __init__(self) -> None:
        self._offsets: dict[Path, int] = {}
        self.first_runs: list[float] = []  # when each unit ran for the first time
        self.last_run = 0.0  # when any unit was started last
        self.starts = 0  # how often units have started
        self.ends = 0  # how often units have ended
        self.elections: list[tuple[float, str]] = []  # when which voter was elected
        self.expired: dict[str, float] = {}  # when a voter first saw that a machine's lease had ended, by its id
        self.home: dict[str, str] = {}  # the machine on which a unit was started last
        self.running: set[str] = set()  # the units that have not ended there
        self.releases: dict[str, int] = {}  # the number of each application's last successful release
        self.failed_releases: list[str] = []  # their applications

    def add(self, path: Path) -> str:
        """A process writes here."""
        path.touch()
        self._offsets.setdefault(path, 0)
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
                    self.home[unit] = sys.intern(machine)
                    self.running.add(unit)
                    self.starts += 1
                    self.last_run = max(self.last_run, float(at))
                elif sign == "-":
                    self.ends += 1
                    if self.home.get(unit) == machine:
                        self.running.discard(unit)
                else:
                    self._take_note(float(at), unit, machine)

    def _take_note(self, at: float, what: str, subject: str) -> None:
        application, _, number = subject.partition(":")
        if what == ELECTED:
            self.elections.append((at, subject))
        elif what == RELEASED:
            self.releases[application] = max(int(number), self.releases.get(application, 0))
        elif what == RELEASE_FAILED:
            self.failed_releases.append(application)
        else:
            self.expired[subject] = min(at, self.expired.get(subject, math.inf))

    def events(self) -> Iterable[list[str]]:
        """The words of the lines of all journals, in the order of their times."""
        journals = [map(str.split, _whole_lines(path)) for path in self._offsets]
        return heapq.merge(*journals, key=lambda event: float(event[0]))

    def doubled(self) -> int:
        """How often a unit was started while it ran on another machine."""
        running: dict[str, set[str]] = {}
        count = 0
        for _, sign, unit, machine in self.events():
            where = running.setdefault(unit, set())
            if sign == "+":
                count += bool(where - {machine})
                where.add(machine)
            elif sign == "-":
                where.discard(machine)
        return count


class HollowFleet(ArgosyCluster):
    """The processes."""

    #: the module that runs a voter, or a share of the machines
    child = "bench.fleets.hollow_child"

    def __init__(self, folder: Path, hollow: int, slower: float, say: Callable[[str], None]) -> None:
        """``slower``: how many times slower than real the clocks of all hosts run."""
        super().__init__(folder, VOTERS)
        self.slower = slower
        self.hollow = hollow
        self.say = say
        self._said = time.monotonic()
        #: operators send no further commands
        self.is_interrupted = False
        self.journals = Journals()
        self.lost: set[str] = set()  # the ids of the machines whose power was cut
        self.voters: list[subprocess.Popen[bytes]] = []
        self._killed: list[subprocess.Popen[bytes]] = []
        #: environment variables of the processes of machines
        self.variables = {"BENCH_SLOWER": str(slower), "BENCH_FLEET": str(hollow), **_profiling()}
        self.shares: list[tuple[range, subprocess.Popen[bytes]]] = []

    def start(self) -> None:
        """Start the voters, which know all machines already."""
        local_cluster.create(self.folder, VOTERS, self.offset)
        for number in range(VOTERS):
            self._admit(self.home(number))
            self.voters.append(self._begin_voter(number))
        until("a leader", lambda: self.ask("cluster.status")["leader"])

    def _begin_voter(self, number: int) -> subprocess.Popen[bytes]:
        journal = self.journals.add(self.folder / f"voter{number}.journal")
        command = [sys.executable, "-m", self.child, "voter", str(self.home(number)), journal]
        return begin(command, self.folder / f"voter{number}.log", BENCH_SLOWER=str(self.slower), **_profiling())

    def kill_voter(self, number: int) -> None:
        """End the process of a voter at once."""
        member = Membership.load(self.home(number))
        assert member is not None
        self.lost.add(member.machine)
        self._killed.append(self.voters[number])
        self.voters[number].kill()
        self.voters[number].wait()

    def start_voter(self, number: int) -> None:
        """Start a voter that was killed."""
        self.voters[number] = self._begin_voter(number)

    def journal_of(self, part: int) -> Path:
        """The journal of a process of machines."""
        return self.folder / f"machines{part}.journal"

    def _admit(self, home: Path) -> None:
        """Write the machines into the founding snapshot, as if each had joined."""
        [path] = (home / "raft").glob("*.snap")
        meta, store = snapshot.load(str(path), path.read_bytes())
        assert isinstance(store, Store)
        for number in range(self.hollow):
            record = AgentRecord(f"hollow{number}", "127.0.0.1:1")
            store.apply(0, commands.put(AGENTS + machine_id(number).encode(), record.dump()))
        path.write_bytes(snapshot.dump(meta, store))

    def start_machines(self, patience_s: float, is_bare: bool) -> None:
        """Start the hollow machines, and wait until each has its lease."""
        processes = max(2, -(-self.hollow // MACHINES_PER_PROCESS))
        for part in range(processes):
            share = range(self.hollow * part // processes, self.hollow * (part + 1) // processes)
            journal = self.journals.add(self.journal_of(part))
            numbers = [str(share.start), str(share.stop)]
            command = [sys.executable, "-m", self.child, "machines", str(self.folder), journal, *numbers]
            with (self.folder / f"machines{part}.log").open("ab") as log:
                HOST_LOGS.follow(Path(log.name))
                process = subprocess.Popen(
                    [*bound(), *command],
                    env=environment(BENCH_BARE=str(int(is_bare)), **self.variables),
                    cwd=ROOT,
                    stdin=subprocess.PIPE,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            self.shares.append((share, process))

        def all_ready() -> bool:
            ready = int(self.leases()) - VOTERS
            self.progress(f"{ready:,} are ready")
            return ready >= self.hollow

        until("all machines", all_ready, patience_s, 1.0)

    def progress(self, line: str) -> None:
        """Say how far a step is, unless that was said a moment ago.  Raises if a process has ended."""
        for process in self._processes():
            if process.poll() is not None:
                raise RuntimeError(f"{process.args!r} has ended with {process.returncode}; is there enough memory?")
        if time.monotonic() - self._said > PROGRESS_S:
            self._said = time.monotonic()
            resident = sum(_resident(process.pid) for process in self._processes())
            self.say(f"{line}; {resident / 2**30:.1f} GiB in use")

    def _processes(self) -> list[subprocess.Popen[bytes]]:
        voters = [process for process in self.voters if process not in self._killed]
        return [*voters, *(process for _, process in self.shares)]

    def peak_bytes(self) -> int:
        """The sum of the highest resident sizes that the processes have had."""
        states = [Path(f"/proc/{process.pid}/status").read_text() for process in self._processes()]
        return sum(int(state.partition("VmHWM:")[2].split()[0]) * 1024 for state in states)

    def pids(self) -> list[int]:
        """The voters' processes."""
        return [process.pid for process in self.voters]

    def leases(self) -> float:
        """Machines that are alive."""
        return self.metric(0, "argosy_store_leases")

    def change_all(self, verb: str, numbers: range, voter: int) -> None:
        """Have several operators start or destroy these instances of ``u@``, without waiting for the machines."""

        def change(session: ClientSession, first: int) -> None:
            names = [f"u@{{{first}..{min(first + BATCH, numbers.stop) - 1}}}"]
            command = partial(session.try_ask, f"unit.{verb}", 120.0, units=names, no_block=True)
            # repeated after a timeout, as an operator would
            until(f"{verb} {names[0]}", lambda: self.is_interrupted or command(), START_S, 1.0)

        def operate(number: int) -> None:
            session = self.session(voter)
            with closing(session.client()):
                for first in numbers[number * BATCH :: OPERATORS * BATCH]:
                    change(session, first)

        with ThreadPoolExecutor(OPERATORS) as operators:
            list(operators.map(operate, range(OPERATORS)))

    def settle(self) -> None:
        """Wait until the log has not grown for a second."""

        def quiet() -> bool:
            before = self.metric(0, "argosy_raft_commit_index")
            time.sleep(1.0)
            return self.metric(0, "argosy_raft_commit_index") == before

        until("a quiet fleet", quiet, 120.0)

    def saving(self) -> list[int]:
        """The voters that are writing a snapshot."""
        return [number for number in range(VOTERS) if any((self.home(number) / "raft").glob(f"*{PART}"))]

    def lose(self, numbers: range) -> None:
        """Cut the power of some machines."""
        self.lost.update(map(machine_id, numbers))
        for share, process in self.shares:
            assert process.stdin is not None
            process.stdin.write("".join(f"{number}\n" for number in numbers if number in share).encode())
            process.stdin.flush()

    def use(self) -> Use:
        """What was used until now."""
        voters = self.pids()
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
        """Profile all processes meanwhile, if ``BENCH_PROFILE`` says where to."""
        profiled = self._processes() if _profiling() else []
        for process in profiled:
            process.send_signal(signal.SIGUSR1)
        yield
        for process in profiled:
            process.send_signal(signal.SIGUSR2)
        time.sleep(bool(profiled))  # two signals at a time might change places

    def stop(self) -> None:
        """End the processes."""
        for process in self._processes():
            process.kill()
        for process in self._processes():
            process.wait()


def _profiling() -> dict[str, str]:
    """Return the environment variable that asks for profiles, if it is set."""
    return {name: value for name, value in os.environ.items() if name == PROFILE_VARIABLE}


def _resident(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _waited_s(pid: int) -> float:
    """Seconds that a process's first thread has waited for a processor."""
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9


def slower_for(machines: int) -> float:
    """How many times slower than real the clocks have to run here."""
    renewals = machines / renewal_s(machines)
    return max(1.0, renewals / RENEWALS_PER_PROCESSOR / (os.cpu_count() or 1))
