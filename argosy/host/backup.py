"""The command line of ``argosy-backup``, which backups' services run, and its connection to the host process."""

from __future__ import annotations

import logging
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from uuid import uuid4

import click
import msgspec

from actors.operator.command import Command
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.backups import volume_backup as backup_verbs
from argosy.drivers.backup import repository, scratch
from argosy.drivers.backup.job import BackupRun
from argosy.drivers.containers.engine.client import Engine, EngineUnavailable, Refused
from argosy.drivers.units.sessions import STDOUT
from argosy.drivers.volumes.paths import VolumeLocator
from argosy_core.rules.backups.jobs import FREQUENT_VARIABLE, MOMENT_VARIABLE, PAUSE_S, PROGRAM, BackupJob
from argosy_core.rules.backups.policy import DUMP_S, VARIABLE, Policy
from argosy_core.rules.backups.volume_backups import KEEP
from argosy_core.rules.storage import snapshots
from argosy_core.rules.unitfile.volumes import STATE_ROOT
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.volumes.writers import Writer
from kernel.ports.protocols import VolumeError
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
from transport.local import SOCKET_NAME, LocalClient

#: Seconds without output after which a dump command has failed, unless its time limit was raised.
SILENT_S = 3600.0
#: Seconds that a request waits for output, that the host has to answer, and between attempts to reach it.
_WAIT_S = 5.0
_ANSWER_S = 60.0
_AGAIN_S = 0.5


class _Exchanged(msgspec.Struct):
    output: list[tuple[str, bytes]]
    code: int | None
    error: str


class LocalHost:
    """Implements :class:`argosy.drivers.backup.job.Host` and ``Snapshots``.

    It uses the Unix socket in the host's directory.
    """

    def __init__(self, base: Path, dump_s: float = DUMP_S) -> None:
        """``dump_s``: the time limit of each dump."""
        self._dump_s = dump_s
        self._client = LocalClient(base / SOCKET_NAME)
        self._snapshot = _snapshot_name()
        self._loans: dict[str, backup_verbs.LoanAction] = {}  # by volume: the request that renews it
        self._shortage = ""  # why the host wants the snapshots back

    def sizes(self, volumes: tuple[str, ...]) -> dict[str, int]:
        """The size of each of these volumes that is replicated."""
        return {volume: size for volume in volumes if (size := self._loan(volume, "size", int))}

    def take(self, volumes: list[str]) -> None:
        """Take this run's snapshot of each volume, unless it exists."""
        for volume in (one for one in volumes if one not in self._loans):
            self._shortage = self._loan(volume, "take", str)
            self._keep(volume)

    def adopt(self, volumes: list[str], name: str) -> None:
        """Make the existing snapshots with this name this run's.  If any is missing, fail and adopt none."""
        for volume in volumes:
            self._ask(backup_verbs.LOAN_HERE(volume, name, "adopt"), str)
        self._snapshot = name
        for volume in volumes:
            self._keep(volume)

    def _keep(self, volume: str) -> None:
        self._loans[volume] = "keep"
        threading.Thread(target=self._renew, args=(volume,), daemon=True).start()

    def mount(self, volume: str) -> str:
        """The folder with the files of a snapshot."""
        self._loans[volume] = "mount"
        return self._loan(volume, "mount", str)

    def check_room(self) -> None:
        """Raise :class:`VolumeError` if the snapshots are about to fill the storage."""
        if self._shortage:
            raise VolumeError(f"the backup was interrupted, because {self._shortage}")

    def release(self, volumes: list[str]) -> None:
        """Unmount and delete the snapshots."""
        self._loans.clear()
        try:
            for volume in volumes:
                self._loan(volume, "return", str)
        finally:
            self._snapshot = _snapshot_name()  # the backup may be repeated

    def _renew(self, volume: str) -> None:
        """This also makes a restarted host process keep the mount."""
        while action := self._loans.get(volume):
            with suppress(VolumeError):
                self._shortage = self._loan(volume, "keep", str)
                if action == "mount" and volume in self._loans:
                    self._loan(volume, action, str)
            time.sleep(_WAIT_S)

    def _loan[T](self, volume: str, action: backup_verbs.LoanAction, kind: type[T]) -> T:
        return self._ask(backup_verbs.LOAN_HERE(volume, self._snapshot, action), kind)

    def writers(self, volumes: tuple[str, ...], seconds: float) -> dict[str, list[Writer]]:
        """The units of this machine that can change each volume."""
        deadline = time.monotonic() + seconds
        while True:
            try:
                return self._ask(backup_verbs.WRITERS_HERE(volumes), dict[str, list[Writer]], seconds)
            except VolumeError:
                if time.monotonic() + _AGAIN_S >= deadline:
                    raise
            time.sleep(_AGAIN_S)

    def dump(self, writer: Writer) -> Iterator[bytes]:
        """The output of a unit's dump command; its errors go to the backup's log."""
        session = self._ask(unit_verbs.ENTER_HERE(writer.unit, list(writer.dump)), str)
        self._ask(unit_verbs.EXCHANGE_HERE(writer.unit, session, is_over=True), bool)
        done = threading.Event()
        threading.Thread(target=self._keep_open, args=(writer, session, done), daemon=True).start()
        try:
            yield from self._output(writer, session)
        finally:
            done.set()

    def _keep_open(self, writer: Writer, session: str, done: threading.Event) -> None:
        """The host ends a session without requests, and restic reads nothing while it waits for its repository."""
        while not done.wait(_WAIT_S):
            with suppress(VolumeError):
                self._ask(unit_verbs.EXCHANGE_HERE(writer.unit, session), bool)

    def _output(self, writer: Writer, session: str) -> Iterator[bytes]:
        heard = time.monotonic()
        answer = _Exchanged([], None, "")
        deadline = heard + self._dump_s
        remedy = "--dump-timeout raises the limit"
        while answer.code is None:
            if time.monotonic() > deadline:
                raise VolumeError(f"the dump command of {writer.unit} has not ended within {self._dump_s} s; {remedy}")
            if time.monotonic() - heard > SILENT_S and self._dump_s <= DUMP_S:
                raise VolumeError(f"the dump command of {writer.unit} was silent for {SILENT_S:.0f} s; {remedy}")
            answer = self._ask(unit_verbs.EXCHANGE_HERE(writer.unit, session, wait=_WAIT_S), _Exchanged)
            for stream, data in answer.output:
                if stream == STDOUT:
                    yield data
                    heard = time.monotonic()
                else:
                    click.echo(data, err=True, nl=False)
        if answer.code:
            how = answer.error or f"exit status {answer.code}"
            raise VolumeError(f"the dump command of {writer.unit} has failed: {how}")

    def _ask[T](self, command: Command, kind: type[T], seconds: float = _ANSWER_S) -> T:
        try:
            return msgspec.convert(self._client.ask(command, seconds), kind, builtin_types=(bytes,))
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            raise VolumeError(f"the host process: {error}") from None


def _snapshot_name() -> str:
    return snapshots.name_for(snapshots.BACKUP, uuid4().hex[:6], time.time())


@click.command()
@click.option("--base", type=click.Path(path_type=Path), required=True)
@click.option("--engine", required=True)
@click.option("--keep", type=click.IntRange(0), default=KEEP)
@click.option("--max-pause", default=PAUSE_S)
@click.option("--series", default="")
@click.option("--tag", "tags", multiple=True)
@click.option("--with-files", is_flag=True)
@click.argument("volumes", nargs=-1)
def main(
    base: Path,
    engine: str,
    keep: int,
    max_pause: float,
    series: str,
    tags: tuple[str, ...],
    with_files: bool,
    volumes: tuple[str, ...],
) -> None:
    """Remove the copies and locks that killed backups have left, and back VOLUMES up to $RESTIC_REPOSITORY."""
    logging.basicConfig(format="%(message)s", level=logging.INFO)
    scratch.sweep(base)
    if not volumes:
        repository.restic().remove_dead_locks()
        return
    try:
        address = os.environ.get("RESTIC_REPOSITORY", "")
        text = os.environ.get(VARIABLE)
        policy = Policy.parse(text) if text else Policy(keep)
        moment = os.environ.get(MOMENT_VARIABLE, "")
        job = BackupJob(
            volumes=volumes,
            repository=address,
            keep=keep,
            max_pause=max_pause,
            series=series,
            tags=tags,
            with_files=with_files,
            policy=policy,
            moment=moment,
            is_frequent=FREQUENT_VARIABLE in os.environ,
        )
        host = LocalHost(base, policy.dump_s)
        run = BackupRun(job, base, VolumeLocator(Engine(engine), STATE_ROOT), host, host)
        sys.exit(run.run(creates_repository=False))  # The command that has stored this service has created it.
    except (VolumeError, EngineUnavailable, Refused, OSError, ValueError) as error:
        sys.exit(without_password(str(error)))


if __name__ == "__main__":
    main(prog_name=PROGRAM)
