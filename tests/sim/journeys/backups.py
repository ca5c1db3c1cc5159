"""Executes the services of backups, restores and clones when their units start, with a repository in memory."""

from __future__ import annotations

import io
import logging
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from typing import Any

import pytest
from greenlet import getcurrent
from msgspec.structs import replace

from argosy.cli.apps.backups.backup import back_up
from argosy.cli.apps.backups.clone import supply_clone
from argosy.cli.apps.backups.cluster import back_up_cluster
from argosy.cli.apps.backups.restore import restore
from argosy.cli.apps.backups.session import PatientSession
from argosy.control.handlers.backup import volume_backups
from argosy.drivers.backup import integrity, repository
from argosy_core.rules.apps.data_jobs import PROGRAM
from argosy_core.rules.backups import catalog, tasks
from argosy_core.rules.backups import jobs as backup_jobs
from argosy_core.rules.backups.history import cost_tag
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.workloads import Ended, LogLine, LogPage, Process, Started
from kernel.errors import ArgosyError
from kernel.ports.backups import Repository, Snapshot

from ..fleet import Fleet
from ..ports.processes import SimHandle, SimProcesses
from .clock import Clock, Program

ADDRESS = "/mnt/backups"
#: The contents of a repository, which outlives the clusters that use it.
Saved = list[tuple[Snapshot, bytes]]


class BackupServices(logging.Handler):
    """The programs are the real ones, except the one that reads volumes. What they log goes to their units' logs."""

    def __init__(self, fleet: Fleet, cluster: str, saved: Saved, clock: Clock, patch: pytest.MonkeyPatch) -> None:
        super().__init__()
        self._fleet = fleet
        self._cluster = cluster
        self._clock = clock
        self._programs: dict[SimHandle, tuple[Program, str]] = {}  # each with its step
        self._logs: dict[str, list[LogLine]] = defaultdict(list)
        self.cost_tag = cost_tag(0.1, 0.0)
        self.saved = [(replace(snapshot, is_own=False), data) for snapshot, data in saved]
        fleet.repositories[ADDRESS] = self.saved
        self._replace_restic(patch)
        self._replace_processes(patch)

    @property
    def are_running(self) -> bool:
        return any(not program.is_killed for program, _ in self._programs.values())

    def ids(self, application: str) -> list[str]:
        """Return the short IDs of an application's backups, the oldest first."""
        return [backup.id[:8] for backup in catalog.backups_of(self._snapshots(), application) if backup.is_complete]

    def kill_all(self) -> None:
        for program, _ in self._programs.values():
            program.kill()

    # -- the repository -------------------------------------------------------------------------------------

    def _replace_restic(self, patch: pytest.MonkeyPatch) -> None:
        async def with_dumps(call: object, work: Callable[[Any], Any]) -> Any:
            return work(self)

        patch.setenv(repository.CLUSTER_VARIABLE, self._cluster)
        patch.setattr("argosy.drivers.restic.process.Restic.remove_dead_locks", lambda _: None)
        patch.setattr(integrity, "check", lambda *_: None)
        patch.setattr(repository, "snapshots", self._snapshots)
        patch.setattr(repository, "save_dump", self._save_dump)
        patch.setattr(repository, "forget", self._forget)
        patch.setattr(repository, "prune", lambda: None)
        patch.setattr(repository, "time_option", lambda moment: f"--time={moment}")
        patch.setattr(repository, "opened_dump", lambda wanted: nullcontext(io.BytesIO(self._content(wanted)).read))
        patch.setattr(volume_backups, "_with_backups", with_dumps)

    def open_dump(self, _: Repository, snapshot: str) -> str:
        return snapshot

    def read_dump(self, session: str, offset: int) -> bytes:
        return self._content(session)[offset:]

    def _snapshots(self) -> list[Snapshot]:
        return [snapshot for snapshot, _ in self.saved]

    def _content(self, wanted: str) -> bytes:
        return next(data for snapshot, data in self.saved if snapshot.id == wanted)

    def _forget(self, expired: Sequence[Snapshot]) -> None:
        self.saved[:] = [(snapshot, data) for snapshot, data in self.saved if snapshot not in expired]

    def _save_dump(self, source: repository.Source, options: Sequence[str]) -> None:
        volume, _, series = _values(options, "host")[0].partition(" series=")
        self._add(volume, [*options, f"--series={series}"], b"".join(source()))

    def _add(self, volume: str, options: Sequence[str], data: bytes) -> None:
        name = self._fleet.machines[0].token()
        snapshot = Snapshot(
            name,
            volume,
            float(next(iter(_values(options, "time")), self._clock.time())),
            unsafe="",
            run=name,
            series="".join(_values(options, "series")),
            tags=_values(options, "tag"),
            cluster=self._cluster,
            is_own=True,
        )
        self.saved.append((snapshot, data))

    # -- the services ---------------------------------------------------------------------------------------

    def _replace_processes(self, patch: pytest.MonkeyPatch) -> None:
        run = SimHandle.run
        kill = SimHandle.kill

        def run_program(handle: SimHandle, step: str, command: Any) -> None:
            is_ours = isinstance(command, Process) and command.argv[0] in (PROGRAM, backup_jobs.PROGRAM)
            if is_ours and command.argv[1:] and handle._shim is not None:
                self._start(handle, step, command)
            else:
                run(handle, step, command)

        def kill_program(handle: SimHandle, number: int, whole: bool) -> None:
            if handle in self._programs:
                program, step = self._programs.pop(handle)
                program.kill()
                handle._shim.emit(Ended(step, signal=number))
            kill(handle, number, whole)

        read_other_log = SimProcesses.read_log

        def read_log(port: SimProcesses, unit: str, lines: int, after: str, since: float, done: Callable) -> None:
            if self._logs[unit]:
                done(LogPage("", [line for line in self._logs[unit] if line.time >= since]))
            else:
                read_other_log(port, unit, lines, after, since, done)

        patch.setattr(SimHandle, "run", run_program)
        patch.setattr(SimHandle, "kill", kill_program)
        patch.setattr(SimProcesses, "read_log", read_log)
        logger = logging.getLogger("argosy.backup")
        patch.setattr(logger, "handlers", [self])
        patch.setattr(logger, "isEnabledFor", lambda level: level >= logging.INFO)

    def emit(self, record: logging.LogRecord) -> None:
        self._log(record.getMessage())

    def _log(self, text: str) -> None:
        self._logs[getcurrent().unit].append(LogLine(self._clock.time(), text))

    def _start(self, handle: SimHandle, step: str, command: Process) -> None:
        shim = handle._shim

        def work() -> None:
            self._clock.sleep(0)
            try:
                status = self._execute(shim.unit, shim.workloads.machine.name, command)
            except (ArgosyError, ValueError) as error:
                self._log(f"error: {error}")
                status = 1
            del self._programs[handle]
            shim.ends[step] = Ended(step, False, status)
            shim.emit(shim.ends[step])
            shim.end(0)

        program = Program(shim.unit, work, lambda: shim.alive)
        self._programs[handle] = program, step
        shim.emit(Started(step, False, 1))
        program.resume()

    def _execute(self, unit: str, machine: str, command: Process) -> int:
        session = PatientSession(endpoint=machine)
        program, action, name, *_ = command.argv
        if program == backup_jobs.PROGRAM:
            self._capture(session, machine, command)
        elif action == "backup":
            task = tasks.BackupTask.of_unit(session.ask("unit.cat", unit=unit))
            return back_up_cluster(session, task) if task.is_of_cluster else back_up(session, task, unit)
        elif action == "restore":
            restore(session, name, ADDRESS)
        else:
            supply_clone(session, name, ADDRESS)
        return 0

    def _capture(self, session: PatientSession, machine: str, command: Process) -> None:
        fleet = self._fleet
        moment = command.environment.get(backup_jobs.MOMENT_VARIABLE, "")
        replica = fleet.leader() if machine in fleet.agents else fleet.world.machines[machine]
        for volume in (word for word in command.argv[1:] if not word.startswith("--")):
            item = replica.host.raft.view.store.live.get(key_of(REPLICATED, volume))
            record = ReplicatedVolume.load(item.value) if item is not None else None
            if record is None or not record.is_active:
                self._add(volume, [*command.argv, f"--tag={self.cost_tag}"], fleet.data[machine].get(volume, b""))
            elif moment in (stored := fleet.storage.volumes[record.name]).snapshots:
                session.ask("host.volume-snapshot", volume=volume, snapshot=moment, action="adopt")
                self._add(volume, [*command.argv, f"--tag={backup_jobs.MOMENT_TAG}{moment}"], stored.snapshots[moment])
                session.ask("host.volume-snapshot", volume=volume, snapshot=moment, action="return")
            else:
                self._add(volume, command.argv, stored.data)


def _values(words: Sequence[str], option: str) -> tuple[str, ...]:
    return tuple(word.partition("=")[2] for word in words if word.startswith(f"--{option}="))
