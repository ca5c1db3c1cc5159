"""A simulated cluster with an application of containers, whose volumes have data."""

from __future__ import annotations

from typing import Any

from actors.operator.command import Command
from argosy.control.access import FromToken
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import UNITS, UnitRecord, key_of
from argosy_core.rules.storage.volumes import REPLICATED
from kernel.sim import World

from ..storage.volume_site import VolumeSite


def container(more: str = "", tag: str = "1", app: str = "shop", network: str = "none") -> str:
    """``more`` continues the section [Container]."""
    return (
        f"[X-Argosy]\nApplication={app}\nUpdate=monitor 0s\n[Service]\nRestart=always\n"
        f"[Container]\nImage=r.example/app:{tag}\nNetwork={network}\n{more}\n"
    )


def with_volume(kind: str, name: str = "shop.data") -> str:
    return container(f"Volume={name}:/data\n[X-Argosy]\nVolumeStorage={name} {kind}" + " size=256M" * (kind != "local"))


def release(texts: dict[str, str], app: str = "shop") -> dict[str, Any]:
    """The arguments of a deployment, by names like ``web@`` and ``clean.timer``."""
    named = {f"{app}-{name}" + ".service" * ("." not in name): text for name, text in texts.items()}
    files = [{"name": name, "content": text} for name, text in named.items()]
    return {"name": app, "files": files, "replicas": {name: 2 for name in named if "@." in name}}


class CloneSite(VolumeSite):
    def __init__(self, world: World, seed: int = 1, size: int = 1, has_storage: bool = False, memory: int = 0) -> None:
        def equip(fleet: Any) -> None:
            fleet.has_engines = True
            fleet._about = {"m1": {"memory": memory}}

        super().__init__(world, seed, 0, has_storage, size, equip)
        self.token = ""  # with one, commands are not an administrator's

    def ask(self, verb: str, **args: Any) -> Any:
        """Send a command once; raises its error."""
        command = Command(verb, args)
        message = FromToken(self.token, "here", command) if self.token else command
        self.wait(self.fleet.leader)
        future = self.fleet.leader().host.control.ask(message, block=False)
        assert self.world.run_until(lambda: future.done, 90)
        if future.error is not None:
            raise future.error
        return future.value

    def app(self, name: str) -> AppRecord:
        return AppRecord.load(self.live[key_of(APPS, name)].value)

    def clone_record(self, name: str = "trial") -> CloneRecord | None:
        item = self.live.get(key_of(CLONES, name))
        return CloneRecord.load(item.value) if item is not None else None

    def text(self, unit: str) -> str:
        return UnitRecord.load(self.live[key_of(UNITS, f"{unit}.service")].value).content

    def settle(self, name: str) -> None:
        self.wait(lambda: key_of(APPS, name) in self.live and self.app(name).deployment is None, 90)
        assert not self.app(name).releases[-1].failure

    def deploy(self, texts: dict[str, str], app: str = "shop") -> Any:
        plan = self.ask("app.deploy", **release(texts, app))
        self.settle(app)
        return plan

    def clone(self, name: str = "trial", **more: Any) -> Any:
        self.ask("app.clone", name="shop", clone=name, **more)
        record = self.ask("app.clone-status", name=name, within=10)["record"]
        assert record.get("phase") == "ready", record
        self.settle(name)
        return record

    def ended(self, name: str = "trial", seconds: float = 60.0) -> str:
        """Wait until the cluster has removed a clone; returns why."""
        self.wait(lambda: self.clone_record(name).phase == "ended", seconds)
        return self.clone_record(name).reason

    def write(self, unit: str, volume: str, data: bytes) -> None:
        self.wait(lambda: self.where(unit))
        if key_of(REPLICATED, volume) in self.live:
            self.wait(lambda: self.storage.write(self.where(unit), self.record(volume).stored, data))
        else:
            self.fleet.data[self.where(unit)][volume] = data

    def data(self) -> dict[str, bytes]:
        """All data on disks and in the storage, by the names that units use."""
        local = {volume: data for own in self.fleet.data.values() for volume, data in own.items()}
        return local | {name.rpartition("-")[0]: one.data for name, one in self.storage.volumes.items()}

    def traces(self, name: str = "trial") -> list[str]:
        """All that is left of a clone, except for its record."""
        keys = [key.decode() for key in self.live if not key.startswith(CLONES)]
        return [one for one in (*keys, *self.data(), *self.running()) if name in one]
