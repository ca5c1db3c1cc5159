"""A simulated production cluster that uses everything which can reach outside, its backups, and new machines."""

from __future__ import annotations

import io
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import uuid4

import msgspec
import pytest
from click.testing import Result
from msgspec.structs import replace

from actors.operator.verbs.backups import app_backup
from argosy.cli.apps.backups.clone import supply_clone
from argosy.cli.apps.backups.cluster import back_up_cluster
from argosy.cli.apps.backups.restore import restore
from argosy.cli.apps.backups.session import PatientSession
from argosy.control.handlers.backup import volume_backups
from argosy.drivers.backup.repository import CLUSTER_VARIABLE
from argosy.host.host_actors import Environment
from argosy_core.rules.backups import catalog
from argosy_core.rules.backups.manifest import FORMAT, Inventory, Manifest
from argosy_core.rules.backups.tasks import BackupTask
from kernel.errors import Failed
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import VolumeError
from kernel.sim import Faults, World

from .. import fleet as simulated
from ..acme import add_issuers
from ..files.site import stored, until
from ..notify.senders import add_senders
from ..ports.volumes import SimVolumes
from ..shell import Shell, in_front_of
from ..steering.cloud import Rented
from ..storage.servers import SimCeph

REPOSITORY = "/backups"
PASSWORD = b"made-up"
CLUSTER_UNIT = "backup._cluster.service"
#: The time at which simulated clocks begin.
_EPOCH = 1_700_000_000.0


@dataclass
class Backups:
    """What outlives a cluster: the repository, and the files that its administrator has kept."""

    folder: Path
    saved: list[tuple[Snapshot, bytes]] = field(default_factory=list)
    address: str = REPOSITORY

    @property
    def key_file(self) -> Path:
        return self.folder / "recovery.key"

    def add(self, snapshot: Snapshot, data: bytes) -> Snapshot:
        self.saved.append((snapshot, data))
        return snapshot

    def content(self, wanted: str) -> bytes:
        return next(data for snapshot, data in self.saved if snapshot.id == wanted)


class Site(Rented):
    """A cluster with Ceph, an ACME server, a provider and notification targets.  It runs the programs of backups."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch, name: str, backups: Backups, size: int, agents: int):
        self.name, self.backups, self._patch = name, backups, patch
        #: each repository that a machine has opened
        self.opened: list[Repository] = []
        patch.setattr(simulated, "Environment", lambda _, *rest: Environment(name, *rest))
        super().__init__(world, patch, size, agents)

    def prepare(self, fleet, monkeypatch) -> None:
        self.ceph = SimCeph(fleet)
        self.hooks = add_senders(fleet)
        self.acme = add_issuers(fleet, monkeypatch)
        super().prepare(fleet, monkeypatch)
        fleet.has_engines = True
        fleet.repositories[self.backups.address] = self.backups.saved
        newest = max((snapshot.time for snapshot, _ in self.backups.saved), default=_EPOCH)
        for machine in fleet.machines:
            machine.offset, machine.rate = newest - _EPOCH + 60, 1.0

    def connect(self, shell: Shell) -> None:
        """Stand in for restic, and for the services that the simulator does not execute."""
        self.shell, patch, backups = shell, self._patch, self.backups
        shell.relay = self._relay
        patch.setenv(CLUSTER_VARIABLE, self.name)
        patch.setattr("argosy.cli.apps.backups.session.POLL_S", 0)
        patch.setattr("argosy.cli.apps.backups.cluster.time", type("Clock", (), {"time": staticmethod(self.wall)}))
        patch.setattr("argosy.drivers.backup.upkeep.after_backup", lambda *_: None)
        patch.setattr("argosy.drivers.restic.process.Restic.remove_dead_locks", lambda _: None)
        patch.setattr("argosy.drivers.backup.repository.snapshots", lambda: [snapshot for snapshot, _ in backups.saved])
        patch.setattr("argosy.drivers.backup.repository.save_dump", self._save_dump)
        patch.setattr("argosy.drivers.backup.repository.time_option", lambda moment: f"--time={moment}")
        patch.setattr(
            "argosy.drivers.backup.repository.opened_dump", lambda id: nullcontext(io.BytesIO(backups.content(id)).read)
        )
        patch.setattr(volume_backups, "_with_backups", self._with_dumps)
        for method in ("snapshots", "_backup"):
            patch.setattr(SimVolumes, method, self._noting(getattr(SimVolumes, method)))

    def _noting(self, method):
        def noted(port, repository, *args):
            self.opened.append(repository)
            if repository.variables["RESTIC_PASSWORD"] != PASSWORD.decode():
                raise VolumeError("restic: wrong password")
            return method(port, repository, *args)

        return noted

    async def _with_dumps(self, call, work):
        return work(self)

    def open_dump(self, repository: Repository, snapshot: str) -> str:
        self.opened.append(repository)
        return snapshot

    def read_dump(self, session: str, offset: int) -> bytes:
        return self.backups.content(session)[offset : offset + 20_000]

    def wall(self) -> float:
        return self.fleet.machines[0].wall()

    def _save_dump(self, source, options: list[str]) -> None:
        host, moment, *tags = (option.partition("=")[2] for option in options)
        snapshot = Snapshot(uuid4().hex, host, float(moment), unsafe="", tags=tuple(tags), cluster=self.name)
        self.backups.add(snapshot, b"".join(source()))

    def _relay(self, verb: str, args: dict[str, Any]) -> Any:
        if verb == app_backup.TASK.name:
            return self._run_service(args["unit"])
        answer = self.shell.ask(verb, args)
        if verb == "app.clone":
            supply_clone(PatientSession(), args["clone"], args["repository"])
        return answer

    def _run_service(self, unit: str) -> dict[str, str]:
        try:
            if unit == CLUSTER_UNIT:
                back_up_cluster(PatientSession(), BackupTask.of_unit(self.shell.ask("unit.cat", {"unit": unit})))
            else:
                restore(PatientSession(), unit.split(".")[1], self.backups.address)
        except Failed as error:
            print(error)
            return {"unit": unit, "state": "failed", "reason": str(error)}
        finally:
            self.shell.ask("unit.stop", {"units": [unit]})
        return {"unit": unit, "state": "done"}

    def deploy(self, app: str, **files: str) -> None:
        texts = [{"name": f"{app}-{name}", "content": text} for name, text in files.items()]
        self.ask("app.deploy", name=app, files=texts)
        self.await_running(app)

    def await_running(self, app: str) -> None:
        until(self.shell, lambda: self.ask("app.status", name=app)["state"] == "running", 60)

    def back_up_application(self, app: str, cluster: str = "", data: bytes = b"rows", **changes: Any) -> None:
        """Write a backup as any machine with the repository's password can."""
        inventory = replace(msgspec.convert(self.ask("app.backup-inventory", name=app), Inventory), **changes)
        values = {name: self.shell.ask("app.backup-secret", {"name": name}) for name in inventory.secrets}

        def add(volume: str, content: bytes, tags: tuple[str, ...] = ()) -> Snapshot:
            name = uuid4().hex
            snapshot = Snapshot(name, volume, self.wall(), unsafe="", run=name, series=f"app-{app}", tags=tags)
            return self.backups.add(replace(snapshot, cluster=cluster or self.name), content)

        parts = [add(volume, data) for volumes in inventory.volumes.values() for volume in volumes]
        tags = tuple(catalog.manifest_tags(inventory.release, parts, omits_data=False))
        add(catalog.MANIFEST, Manifest(FORMAT, "", inventory, {}, values).dump(), tags)

    def back_up_cluster(self, *options: str) -> Result:
        done = self.shell.run("cluster", "backup", self.backups.address, *options)
        assert done.exit_code == 0, done.output
        return done

    def save_recovery_key(self) -> None:
        self.backups.key_file.write_text(self.shell.ok("secret", "recovery-key"))

    def rebuild(self, *options: str, status: int = 0) -> str:
        (password := self.backups.folder / "password").write_bytes(PASSWORD)
        files = "--recovery-key", self.backups.key_file, "--password-file", password
        done = self.shell.run("cluster", "rebuild", self.backups.address, *files, *options)
        assert done.exit_code == status, done.output
        return done.output

    def records(self, prefix: bytes = b"") -> dict[bytes, bytes]:
        return stored(self.shell, prefix)

    def problems(self) -> dict[str, dict[str, Any]]:
        return {problem["id"]: problem for problem in self.ask("doctor")["problems"]}


@contextmanager
def open_site(name: str, backups: Backups, size: int = 1, agents: int = 0) -> Iterator[Site]:
    """A new cluster, whose ingress is enabled as ``machine add`` leaves it."""
    with World(sum(name.encode()), Faults()) as world, pytest.MonkeyPatch.context() as patch:
        site = Site(world, patch, name, backups, size, agents)
        with in_front_of(site.fleet) as shell:
            site.connect(shell)
            yield site
        assert not any(machine.failure for machine in site.fleet.machines)
