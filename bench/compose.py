"""What voters pay for Compose applications in a large fleet.

``python -m bench.compose --size 100x10000x50`` prints the figures for so many machines, containers and applications.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

from argosy_core.rules.network.attachments import ADDRESSES_MAX

from . import defects
from .fleets.compose_fleet import ComposeFleet
from .fleets.hollow_apps import FIRST_INGRESS, Application, Size
from .fleets.hollow_child import renewal_s
from .fleets.hollow_fleet import PATIENCE_S, UNIT, VOTERS, Use
from .hollow import IDLE_S, LOOK_S, LOST_SHARE
from .waiting import until

#: The fewest and the most plain units that are started for comparison.
_PLAIN_MIN = 1_000
_PLAIN_MAX = 10_000
#: The application that is deployed and updated in the full fleet, and its containers.
_EXTRA = "extra"
_EXTRA_CONTAINERS = 3
#: Addresses that the extra application needs during an update.
_EXTRA_ADDRESSES = 5
#: The deployments of which the median is taken, for each number of applications.
_REPETITIONS = 3
#: The machines on which those applications run.
_GROWTH_MACHINES = 12
#: The machine that is lost alone.
_FIRST_LOST = range(1, 2)
#: The losses, in their order.
LOSSES = ("machine", "voter", "tenth")


@dataclass(slots=True)
class Cost:
    """Milliseconds of CPU time beyond the idle load, and log entries, for each item of some work."""

    leader_ms: float
    follower_ms: float
    machines_ms: float
    entries: float

    def __str__(self) -> str:
        voters = f"leader {self.leader_ms:.2f} ms, follower {self.follower_ms:.2f} ms"
        return f"{voters}, machines {self.machines_ms:.2f} ms, {self.entries:.2f} log entries"


@dataclass(slots=True)
class Loss:
    """Seconds from a loss of machines until their containers run elsewhere, and until routes and names follow."""

    containers: int
    running_s: float
    routed_s: float
    cost: Cost | None = None  # for each container

    def __str__(self) -> str:
        times = f"{self.containers:,} containers run after {self.running_s:.1f} s, routed after {self.routed_s:.1f} s"
        return times if self.cost is None else f"{times}; for each: {self.cost}"


@dataclass(slots=True)
class Result:
    """What one size gave.  None: that step was not completed."""

    size: Size
    plain: Cost | None = None
    container: Cost | None = None
    started_s: float | None = None  # until all applications were deployed, and had their routes and names
    idle_leader_percent: float | None = None
    deployment: Cost | None = None  # of one more application
    update: Cost | None = None  # of its two web instances
    machine: Loss | None = None
    voter_s: float | None = None  # from the leader's death until an update under its successor has its routes
    tenth: Loss | None = None
    lapses: int = 0  # healthy machines whose leases the leader has ended
    doubled: int = 0
    long_turns: int = 0  # of the voters' event loops, before the losses
    peak_bytes: int = 0
    notes: list[str] = field(default_factory=list)
    has_failed: bool = False

    @property
    def ratio(self) -> float | None:
        """The leader's CPU time for a container, relative to a plain unit."""
        if self.plain is None or self.container is None or self.plain.leader_ms <= 0:
            return None
        return self.container.leader_ms / self.plain.leader_ms


class _Run:
    """The steps of one measurement."""

    def __init__(self, fleet: ComposeFleet, result: Result, patience_s: float) -> None:
        self._fleet = fleet
        self._result = result
        self._patience_s = patience_s
        self._leader = 0
        self._idle: list[float] = []

    def start(self) -> None:
        """Start the fleet, and measure plain units and containers."""
        fleet, result = self._fleet, self._result
        fleet.start()
        fleet.start_machines(self._patience_s, is_bare=False)
        fleet.enable_features(self._patience_s)
        fleet.settle()
        fleet.say(f"{fleet.hollow:,} machines are in the private network")
        self._leader = fleet.leader()
        self._idle = self._idle_shares()
        fleet.take_long_turns()
        self._plain_units()
        fleet.say(f"a plain unit: {result.plain}")
        self._containers()
        fleet.say(f"a container: {result.container}")
        self._idle = self._idle_shares()
        result.idle_leader_percent = 100 * self._idle[self._leader]
        result.deployment = self._cost(1, self._deploy_extra)
        result.update = self._cost(1, self._deploy_extra)
        result.long_turns = sum(fleet.take_long_turns().values())
        if fleet.leader() != self._leader:
            result.notes.append("the leader changed, so its CPU times are wrong")

    def _idle_shares(self) -> list[float]:
        """The share of a processor that each process takes while nothing happens."""
        before = self._fleet.use()
        time.sleep(IDLE_S)  # the measurement itself
        after = self._fleet.use()
        return [seconds / (after.at - before.at) for seconds in _spent(before, after)]

    def _cost(self, items: int, work: Callable[[], None]) -> Cost:
        fleet = self._fleet
        entries = fleet.metric(self._leader, "argosy_raft_commit_index")
        with fleet.profile():
            before = fleet.use()
            work()
            after = fleet.use()
        entries = fleet.metric(self._leader, "argosy_raft_commit_index") - entries
        spent = zip(_spent(before, after), self._idle, strict=True)
        own_ms = [(seconds - idle * (after.at - before.at)) * 1000 / items for seconds, idle in spent]
        leader_ms = own_ms[self._leader]
        follower_ms = (sum(own_ms[:VOTERS]) - leader_ms) / (VOTERS - 1)
        return Cost(leader_ms, follower_ms, sum(own_ms[VOTERS:]), entries / items)

    def _plain_units(self) -> None:
        fleet, journals = self._fleet, self._fleet.journals
        count = max(_PLAIN_MIN, min(_PLAIN_MAX, self._result.size.containers))

        def start() -> None:
            fleet.change_all("start", range(count), self._leader)
            self._await("the plain units", lambda: len(journals.home) >= count)
            time.sleep(1.0)  # their states are still being written

        fleet.submit("u@.service", UNIT)
        self._result.plain = self._cost(count, start)
        fleet.change_all("destroy", range(count), self._leader)
        self._await("the end of the plain units", lambda: journals.ends >= journals.starts)
        fleet.settle()

    def _containers(self) -> None:
        fleet, size = self._fleet, self._result.size
        begun = time.monotonic()
        cost = self._cost(size.containers, lambda: fleet.deploy(size.divided(), self._leader, self._patience_s))
        self._result.container = cost
        fleet.await_traffic(self._patience_s)
        seconds = time.monotonic() - begun
        fleet.await_health(self._patience_s)
        self._result.started_s = seconds
        fleet.settle()

    def _deploy_extra(self) -> None:
        fleet = self._fleet
        release = fleet.applications[_EXTRA].release + 1 if _EXTRA in fleet.applications else 1
        fleet.deploy({_EXTRA: Application(_EXTRA_CONTAINERS, release)}, self._leader, self._patience_s)

    def growth(self, counts: Iterable[int]) -> list[float]:
        """Return the leader's milliseconds for one more deployment, among each number of small applications."""
        fleet, found = self._fleet, []
        fleet.start()
        fleet.start_machines(self._patience_s, is_bare=False)
        fleet.enable_features(self._patience_s)
        self._leader = fleet.leader()

        def deploy(count: int) -> None:
            first = len(fleet.applications)
            more = {f"app{number}": Application(2) for number in range(first, first + count)}
            fleet.deploy(more, self._leader, self._patience_s)

        for count in counts:
            deploy(count - len(fleet.applications))
            fleet.settle()
            self._idle = self._idle_shares()
            found.append(statistics.median(self._cost(1, lambda: deploy(1)).leader_ms for _ in range(_REPETITIONS)))
        if fleet.leader() != self._leader:
            raise RuntimeError("the leader changed, so its CPU times are wrong")
        return found

    def _await(self, what: str, condition: Callable[[], bool]) -> None:
        def holds() -> bool:
            self._fleet.journals.read()
            self._fleet.progress(f"waiting for {what}: {self._fleet.journals.starts:,} starts so far")
            return condition()

        until(what, holds, self._patience_s, LOOK_S)

    def lose(self, what: str) -> None:
        """Carry out one of :data:`LOSSES`, and wait until the fleet has recovered."""
        if what == "machine":
            self._result.machine = self._lose_machines(_FIRST_LOST)
        elif what == "tenth":
            self._result.tenth = self._lose_machines(range(0, self._fleet.hollow, LOST_SHARE))
        else:
            self._result.voter_s = self._lose_leader()
        self._fleet.say(f"the fleet has recovered from the loss of a {what}")

    def _lose_machines(self, numbers: range) -> Loss:
        fleet, journals = self._fleet, self._fleet.journals
        names = {f"hollow{number}" for number in numbers}
        journals.read()
        lost = [unit for unit in journals.running if journals.home[unit] in names]
        loss = Loss(len(lost), 0.0, 0.0)

        def have_moved() -> bool:
            while lost and journals.home[lost[-1]] not in names:
                lost.pop()
            return not lost

        def recover() -> None:
            begun = time.monotonic()
            fleet.lose(numbers)
            self._await("the lost containers", have_moved)
            loss.running_s = max(0.0, journals.last_run - begun)
            fleet.await_traffic(self._patience_s)
            loss.routed_s = time.monotonic() - begun

        loss.cost = self._cost(max(1, loss.containers), recover)
        fleet.say(str(loss))
        fleet.await_health(self._patience_s)
        return loss

    def _lose_leader(self) -> float:
        fleet, journals = self._fleet, self._fleet.journals
        victim, begun = self._leader, time.monotonic()
        fleet.kill_voter(victim)
        self._await("an election", lambda: any(at > begun for at, _ in journals.elections))
        self._leader = int(max(journals.elections)[1].removeprefix("m")) - 1
        self._deploy_extra()
        fleet.await_traffic(self._patience_s)
        seconds = time.monotonic() - begun
        time.sleep(3 * renewal_s(fleet.hollow))  # a lease that is no longer renewed ends meanwhile
        fleet.await_health(self._patience_s)
        fleet.start_voter(victim)
        self._idle[victim], self._idle[self._leader] = self._idle[self._leader], self._idle[victim]
        until("the voter's return", lambda: fleet.ask("raft.status", victim)["is_current"], self._patience_s, 1.0)
        return seconds


def _spent(before: Use, after: Use) -> list[float]:
    """The CPU seconds of the voters, and then of the processes of machines."""
    pairs = zip(before.voters_s + before.machines_s, after.voters_s + after.machines_s, strict=True)
    return [last - first for first, last in pairs]


@contextmanager
def _noting_failure(result: Result, say: Callable[[str], None]) -> Iterator[None]:
    try:
        yield
    except (Exception, KeyboardInterrupt) as error:
        result.has_failed = True
        result.notes.append(f"a step has failed: {type(error).__name__}: {error}")
        say(result.notes[-1])


def measure(
    size: Size,
    folder: Path,
    say: Callable[[str], None],
    patience_s: float = PATIENCE_S,
    losses: tuple[str, ...] = LOSSES,
) -> Result:
    """Deploy the applications, and then cause the losses.  A step that fails leaves a note and the earlier figures."""
    result = Result(size)
    fleet = ComposeFleet(folder, size.machines, size.ingresses, say)
    run = _Run(fleet, result, patience_s)
    try:
        with _noting_failure(result, say):
            run.start()
            result.peak_bytes = fleet.peak_bytes()
            for loss in losses:
                run.lose(loss)
    finally:
        fleet.stop()
    fleet.journals.read()
    result.lapses = len(fleet.journals.expired.keys() - fleet.lost)
    result.doubled = fleet.journals.doubled()
    return result


def measure_growth(counts: Iterable[int], folder: Path, say: Callable[[str], None]) -> list[float]:
    """Return the leader's milliseconds for one more deployment, among each number of applications."""
    size = Size(_GROWTH_MACHINES, 0, 0)
    fleet = ComposeFleet(folder, size.machines, size.ingresses, say)
    try:
        return _Run(fleet, Result(size), PATIENCE_S).growth(counts)
    finally:
        fleet.stop()


def parse_size(text: str) -> Size:
    """The size that ``1000x100000x500`` stands for."""
    try:
        size = Size(*map(int, text.split("x")))
    except TypeError, ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not MACHINESxCONTAINERSxAPPLICATIONS") from None
    if size.machines <= FIRST_INGRESS or size.applications < 1 or size.containers < 3 * size.applications:
        raise argparse.ArgumentTypeError(f"{text}: use at least 3 machines, and 3 containers for each application")
    remaining = size.machines - len(_FIRST_LOST) - len(range(0, size.machines, LOST_SHARE))
    if size.containers > (room := remaining * ADDRESSES_MAX - _EXTRA_ADDRESSES):
        raise argparse.ArgumentTypeError(f"{text}: after the losses, the machines have addresses for {room} containers")
    return size


def _text(result: Result) -> str:
    figures = {name: getattr(result, name) for name in asdict(result) if name not in ("notes", "has_failed")}
    figures["container / plain"] = result.ratio
    shown = {name: f"{value:.1f}" if isinstance(value, float) else value for name, value in figures.items()}
    lines = [f"{name:20} {'-' if value is None else value}" for name, value in shown.items()]
    return "\n".join(lines + result.notes)


def main() -> int:
    """The command; returns its exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.compose", description=__doc__)
    parser.add_argument("--size", type=parse_size, default="10x1000x5", help="MACHINESxCONTAINERSxAPPLICATIONS")
    parser.add_argument("--lose", nargs="*", choices=LOSSES, default=LOSSES, help="the losses; default: all")
    parser.add_argument("--patience", type=float, default=PATIENCE_S, help="seconds for each step")
    parser.add_argument("--keep", action="store_true", help="keep the folder with logs and journals")
    options = parser.parse_args()
    defects.watch()
    folder, begun = Path(tempfile.mkdtemp(prefix="argosy-compose-")), time.monotonic()

    def say(line: str) -> None:
        print(f"{time.monotonic() - begun:6.0f} s  {line}", file=sys.stderr, flush=True)

    try:
        losses = tuple(loss for loss in LOSSES if loss in options.lose)
        result = measure(options.size, folder, say, options.patience, losses)
    finally:
        if options.keep:
            say(f"logs are in {folder}")
        else:
            shutil.rmtree(folder, ignore_errors=True)
    print(_text(result), flush=True)
    return 1 if defects.check("compose") or result.has_failed or result.lapses or result.doubled else 0


if __name__ == "__main__":
    raise SystemExit(main())
