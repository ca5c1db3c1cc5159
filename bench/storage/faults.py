"""Mixed faults under writes to PostgreSQL, MariaDB, SQLite and a shared folder."""

from __future__ import annotations

import random
import subprocess
import time
from collections import Counter
from contextlib import AbstractContextManager
from typing import NamedTuple

from argosy.cli.demo.lab.network import LabError
from argosy_core.rules.cluster.leases import LEASE_S

from ..lab import Lab
from ..table import Row
from ..waiting import OverdueError, until
from . import history, machines
from .machines import VOLUME
from .sites import DATABASES, LOGS, Ledger, for_faults
from .writers import PROGRESS_S, Writers, ask

STORES = (*DATABASES, "uploads")
#: Ten consecutive seeds have these faults.
KINDS = ("power", "freeze", "partition", "full disk", "no input", "power", "freeze", "no output", "full volume", "link")
#: Seconds between two writes of one machine to one store.
PAUSE_S = 1.5
#: A synced write to a volume by a process that Argosy does not stop.
_STRAY = f"cd {VOLUME} || exit 9; exec dd if=/dev/zero of=stray bs=4096 count=1 conv=fsync"
_UNMOUNTED = 9


class Fault(NamedTuple):
    """It hits the machine of ``target``.  Without ``seconds``, it lasts until all stores take writes again."""

    kind: str
    target: str
    seconds: float

    @classmethod
    def of(cls, seed: int) -> Fault:
        """Four in ten end at some point of the failover."""
        chance, kind = random.Random(seed), KINDS[seed % len(KINDS)]
        is_brief = kind == "link" or (chance.random() < 0.4 and not kind.startswith("full"))
        target = chance.choice(DATABASES if kind == "full volume" else (*DATABASES, "the leader"))
        return cls(kind, target, round(chance.uniform(0.5, 2) * LEASE_S, 1) if is_brief else 0)


class Trial:
    """Injects faults, and collects what must not happen."""

    def __init__(self, ledger: Ledger, writers: Writers) -> None:
        self.lost: set[tuple[str, int]] = set()
        self.strays = Counter[str]()
        self.problems: list[str] = []
        self._ledger, self._site, self._writers = ledger, ledger.site, writers
        self._pending: list[subprocess.Popen[bytes]] = []

    @property
    def second_writes(self) -> int:
        """How many writes succeeded on a machine that had been replaced."""
        served = (history.of_second_writers(writes.copy()) for writes in self._writers.writes.values())
        return self.strays["accepted"] + sum(map(len, served))

    def run(self, seed: int) -> str:
        """One fault, the recovery and the check; returns a line for the log."""
        fault, begun, stall = Fault.of(seed), time.monotonic(), ""
        victim = self._ledger.home(fault.target) if fault.target in DATABASES else self._leader()
        try:
            self._inject(fault, victim)
        except OverdueError as error:
            self.problems.append(stall := f"during fault {seed}: {error}")
        ended = time.monotonic()
        self._judge_strays()
        self._ledger.await_health()
        self._writers.await_progress()
        self.lost |= self._writers.lost()
        pauses = ", ".join(f"{store} {self._writers.pause(store, begun):.1f}" for store in STORES)
        return (
            f"fault {seed}: {fault.kind}{' (brief)' if fault.seconds else ''} on h{victim} with {fault.target} "
            f"for {ended - begun:.0f} s; pauses: {pauses} s; so far {len(self.lost)} lost, "
            f"{self.second_writes} by a second writer, {self.strays['refused']} refused {stall}"
        )

    def finish(self) -> None:
        """Read everything back once more, and let the databases check their files."""
        self.lost |= self._writers.lost(recheck=True)
        self.problems += [f"{name}: {line}" for name in DATABASES for line in ask(self._site, name, "damage")]

    def _leader(self) -> int:
        return int(until("a leader", lambda: self._ledger.ask("cluster.status")["leader"], PROGRESS_S, 0.5)[1:])

    def _inject(self, fault: Fault, victim: int) -> None:
        if fault.kind == "full disk":
            self._fill_disk(victim)
        elif fault.kind == "full volume":
            self._fill_volume(fault.target, victim)
        elif fault.kind == "power":
            with machines.without_power(self._site, victim):
                self._endure(fault, victim)
        elif fault.kind == "freeze":
            with machines.stopped(self._site[victim]):
                with self._cut("partition", victim):  # its kernel would still answer
                    self._endure(fault, victim)
                machines.send(self._site[victim], "CONT", machines.STORAGE)
                self._judge_strays()  # while Argosy is frozen, only Ceph can refuse them
        else:
            with self._cut(fault.kind, victim):
                self._endure(fault, victim)

    def _cut(self, kind: str, victim: int) -> AbstractContextManager[None]:
        inward = [(other, victim) for other in self._site.machines if other != victim]
        outward = [(victim, other) for other, _ in inward]
        ways = {"partition": inward + outward, "no input": inward, "no output": outward}
        return machines.dropping(self._site, [inward[0], outward[0]] if kind == "link" else ways[kind])

    def _endure(self, fault: Fault, victim: int) -> None:
        if fault.seconds:
            time.sleep(fault.seconds)
            return
        self._writers.await_progress()
        for name in DATABASES if self._site[victim].is_on else ():
            if self._ledger.homes(victim).get(name, victim) != victim:
                self._pending.append(self._site[victim].spawn("sh", "-c", _STRAY, name))

    def _judge_strays(self) -> None:
        while self._pending:
            status = self._pending.pop().wait(PROGRESS_S)
            self.strays[{0: "accepted", _UNMOUNTED: "unmounted"}.get(status, "refused")] += 1

    def _fill_disk(self, victim: int) -> None:
        folder = self._site.folder / f"h{victim}"
        machines.fill(self._site[victim], '"$0"', str(folder))
        try:
            until("the report", lambda: "disk full" in str(self._ledger.ask("machine.list")), PROGRESS_S, 0.5)
            time.sleep(LEASE_S)
            self._writers.await_progress()
        finally:
            (folder / "filler").unlink()

    def _fill_volume(self, name: str, victim: int) -> None:
        self._site[victim].ok("sh", "-c", _STRAY, name)  # on the volume's home, it must succeed
        machines.fill(self._site[victim], VOLUME, name)
        try:
            time.sleep(LEASE_S)
            self._writers.await_progress(but=name)
        finally:
            remove, anywhere = ("sh", "-c", f"rm {VOLUME}/filler", name), self._site.machines.values()
            until("room", lambda: any(one.run(*remove).returncode == 0 for one in anywhere), PROGRESS_S, 0.5)


def seeds(text: str) -> range:
    """Parse ``FIRST:END``."""
    first, end = map(int, text.split(":"))
    if end <= first:
        raise ValueError(text)
    return range(first, end)


def mixed(lab: Lab) -> list[Row]:
    """Power cuts, freezes, partitions and full disks; every acknowledged write is read back."""
    ledger, log = lab.shared(for_faults), []
    with Writers(ledger.site, STORES, PAUSE_S) as writers:
        trial = Trial(ledger, writers)
        try:
            writers.await_progress()
            for seed in lab.effort.faults:
                log.append(trial.run(seed).strip())
                lab.say(log[-1])
            trial.finish()
        except (OverdueError, LabError, subprocess.TimeoutExpired) as error:
            trial.problems.append(str(error))
    counts = {store: len(writes) for store, writes in writers.writes.items()}
    result = f"{len(trial.lost)} of {sum(counts.values()):,} writes lost, {trial.second_writes} by a second writer"
    is_met = not (trial.lost or trial.second_writes or trial.problems)
    return [
        Row(
            f"replicated storage: {len(log)} mixed faults",
            result if is_met else "failed",
            goal="none lost, one writer",
            met=is_met,
            note="" if is_met else "; ".join([result, *trial.problems, f"see {LOGS.absolute()}"]),
            data={"writes": counts, "lost": sorted(trial.lost), "stray_writes": dict(trial.strays), "faults": log},
        )
    ]
