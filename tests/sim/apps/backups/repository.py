"""A repository in memory, with which the programs of ``app backup`` and ``app restore`` run against simulated clusters.

The simulator executes no services, so the test runs those programs itself, and this module stands in for the services
that read the volumes of each machine.
"""

from __future__ import annotations

import io
import re
from collections.abc import Callable
from contextlib import nullcontext
from typing import Any
from uuid import uuid4

import msgspec
import pytest
from msgspec.structs import replace

from argosy.cli.apps.backups.backup import back_up
from argosy.cli.apps.backups.restore import restore
from argosy.cli.apps.backups.session import PatientSession
from argosy_core.rules.backups.jobs import MOMENT_TAG, MOMENT_VARIABLE
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from kernel.errors import Missing
from kernel.ports.backups import Snapshot

from ...files.site import stored
from ...ports.replicated import SimVolume
from ...shell import Shell

ADDRESS = "/mnt/backups"
_CAPTURE = re.compile(r"backup\.shop\.\d+\.service")


class Repository:
    """The backups of the application ``shop``.  It outlives the clusters that use it."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.saved: list[tuple[Snapshot, bytes]] = []
        self.before_capture: Callable[[], object] = lambda: None
        patch.setattr("argosy.cli.apps.backups.session.POLL_S", 0)
        patch.setattr("argosy.drivers.backup.upkeep.after_backup", lambda *_: None)
        patch.setattr("argosy.drivers.restic.process.Restic.remove_dead_locks", lambda _: None)
        patch.setattr("argosy.drivers.backup.repository.snapshots", lambda: [snapshot for snapshot, _ in self.saved])
        patch.setattr("argosy.drivers.backup.repository.save_dump", self._save_dump)
        patch.setattr("argosy.drivers.backup.repository.opened_dump", self._open_dump)

    def connect(self, shell: Shell) -> None:
        """Give a new cluster the password.  The existing backups are another cluster's."""
        self.shell, self._cluster = shell, uuid4().hex
        self.saved = [(replace(snapshot, is_own=False), data) for snapshot, data in self.saved]
        shell.fleet.repositories[ADDRESS] = self.saved
        shell.ask("secret.set", {"name": "restic-password", "value": b"x"})

    def back_up(self, *options: str) -> None:
        shell = self.shell
        shell.ok("app", "backup", "shop", ADDRESS, "--no-block", *options)
        shell.relay = self._relay
        assert back_up(PatientSession(), self.task(), "backup.shop.service") == 0
        shell.relay = shell.ask
        shell.ok("unit", "stop", "backup.shop.service")

    def task(self) -> BackupTask:
        return BackupTask.of_unit(self.shell.ok("unit", "cat", "backup.shop.service"))

    def restore(self, *options: str) -> str:
        """Returns what the command has said before its service began."""
        result = self.shell.run("app", "restore", "shop", ADDRESS, "--no-block", *options)
        assert result.exit_code == 0, result.output
        try:
            restore(PatientSession(), "shop", ADDRESS)
        finally:
            self.shell.ok("unit", "stop", "restore.shop")
        return result.output

    def replicated(self, volume: str) -> SimVolume | None:
        """A volume in the storage of the present cluster."""
        record = stored(self.shell, REPLICATED).get(key_of(REPLICATED, volume))
        return self.shell.fleet.storage.volumes[ReplicatedVolume.load(record).name] if record else None

    def _add(self, volume: str, tags: list[str], data: bytes) -> None:
        identity, time = uuid4().hex, self.shell.fleet.machines[0].wall()
        snapshot = Snapshot(identity, volume, time, unsafe="", run=identity, series="app-shop", tags=tuple(tags))
        self.saved.append((replace(snapshot, cluster=self._cluster, is_own=True), data))

    def _save_dump(self, source: Any, options: list[str]) -> None:
        host, *tags = (option.partition("=")[2] for option in options)
        assert not any("," in tag for tag in tags), "restic would split the tag"
        self._add(host.split()[0], tags, b"".join(source()))

    def _open_dump(self, wanted: str) -> Any:
        (data,) = (data for snapshot, data in self.saved if snapshot.id == wanted)
        return nullcontext(io.BytesIO(data).read)

    def _relay(self, verb: str, args: dict[str, Any]) -> Any:
        if not _CAPTURE.search(str(args)):
            return self.shell.ask(verb, args)
        if verb == "unit.destroy":
            raise Missing("no such unit")
        for file in msgspec.to_builtins(args.get("files", ())):
            self._capture(file["content"])
        return {"unit": args.get("unit", ""), "state": "done"}

    def _capture(self, unit_file: str) -> None:
        tags = re.findall(r"--tag=(\S+)", unit_file)
        moment = "".join(re.findall(rf"^Environment={MOMENT_VARIABLE}=(.+)", unit_file, re.MULTILINE))
        self.before_capture()
        for volume in re.search(r"^WithVolumes=(.+)", unit_file, re.MULTILINE)[1].split():
            if (replicated := self.replicated(volume)) is None:
                local = (data[volume] for data in self.shell.fleet.data.values() if volume in data)
                self._add(volume, tags, next(local, b""))
            elif moment and self._borrows(volume, moment, "adopt"):
                self._add(volume, [*tags, MOMENT_TAG + moment], replicated.snapshots[moment])
                assert self._borrows(volume, moment, "return")
            else:
                self._add(volume, tags, replicated.data)

    def _borrows(self, volume: str, snapshot: str, action: str) -> bool:
        try:
            self.shell.ask("host.volume-snapshot", {"volume": volume, "snapshot": snapshot, "action": action})
        except Missing:
            return False
        return True
