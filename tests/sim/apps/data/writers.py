"""Services with storage in the simulator, and the invariant that it gets only the writers that their files ask for."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

import pytest

from argosy_core.rules.container.arguments import ContainerRun

from ...ports.processes import SimHandle
from ..shop import Shop

#: Virtual seconds that a service takes to stop.
STOP_S = 3.0
#: By kind of storage: the section and the key that give a unit the piece of this name.
KINDS = {
    "state": "[Service]\nStateDirectory={0}\n[X-Argosy]\nWithVolumes=/var/lib/{0}\n",
    "volume": "[Container]\nVolume=shop.{0}:/{0}\n[X-Argosy]\nWithVolumes=shop.{0}\n",
    "path": "[Container]\nVolume=/srv/{0}:/{0}\n",
    "shared": "[Container]\nVolume=shop.{0}:/{0}\n[X-Argosy]\nSharedVolumes=shop.{0}\n",
    "image": "[Container]\nVolume=shop.{0}:/{0}\n[X-Argosy]\nMovableVolumes=shop.{0}\n",
}


class Service(NamedTuple):
    """Each letter of ``storage`` is a piece of it; a version that begins with ``bad`` exits soon."""

    storage: str = ""
    version: str = "1"
    after: str = ""

    @property
    def tag(self) -> str:
        """What the simulator sees of the file when a unit starts."""
        return f"{self.version}_{self.storage}"


Services = Mapping[str, Service]


class Writers:
    """Compares each start with what runs.  It reads storage from the tags, not with the code under test."""

    def __init__(self, shop: Shop, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self.shop, self._kind = shop, kind
        #: the sets of files that are in effect; two services may share storage if one set says so
        self.asked: list[Services] = []
        self._storage: dict[tuple[str, str], str] = {}  # of the last start, by unit and machine
        run, kill = SimHandle.run, SimHandle.kill

        def checked_run(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            shim, is_container = handle._shim, isinstance(command, ContainerRun)
            if shim is not None and (main := shim.main) is not None:
                tag = command.create["Image"].rpartition(":")[2] if is_container else command.argv[1]
                self._check(shim.unit, shim.workloads.machine.name, tag.partition("_")[2])
                if is_container and tag.startswith("bad"):
                    shop.world.call_later(0.3, lambda: shim.main is main and shim.end(0))

        def slow_kill(handle: SimHandle, number: int, whole: bool) -> None:
            shim = handle._shim
            if shim is None or (main := shim.main) is None or handle._closed:
                kill(handle, number, whole)
            else:
                shop.world.call_later(0.5 if number == 9 else STOP_S, lambda: shim.main is main and shim.end(number))

        monkeypatch.setattr(SimHandle, "run", checked_run)
        monkeypatch.setattr(SimHandle, "kill", slow_kill)

    def _check(self, unit: str, machine: str, storage: str) -> None:
        books = self.shop.fleet.books
        self._storage[unit, machine] = storage
        for other, where in ((other, where) for other, machines in books.running.items() for where in machines):
            if (other, where) != (unit, machine) and (where == machine or self._kind == "shared"):
                for piece in set(storage) & set(self._storage[other, where]):
                    if not any(_has(files, unit, piece) and _has(files, other, piece) for files in self.asked):
                        books.violations.append(f"{unit} starts on {piece}, to which {other} still writes")

    def texts(self, services: Services, more: str = "") -> dict[str, str]:
        """Unit files, as :class:`Shop` takes them; from now on they count as asked for."""
        self.asked.append(services)
        return {name: self._text(name, one) + more for name, one in services.items()}

    def _text(self, name: str, one: Service) -> str:
        text = f"[Container]\nImage=r.example/app:{one.tag}\nNetwork=none\n"
        if self._kind == "state":
            text = f"[Service]\nExecStart=/bin/serve {one.tag}\n"
        text += "[Service]\nRestart=always\n[X-Argosy]\nApplication=shop\nUpdate=monitor 2s, deadline 60s\n"
        text += "".join(KINDS[self._kind].format(piece) for piece in one.storage)
        if one.after:
            text += "[Unit]\nRequires=shop-{0}.service\nAfter=shop-{0}.service\n".format(one.after.replace("@", "@1"))
        machines = self.shop.fleet.machines
        home = machines[sum(name.encode()) % len(machines) if self._kind == "shared" else -1]
        return f"{text}[X-Fleet]\nMachineID={home.name}\n"

    def deploy(self, services: Services, replicas: int = 1) -> str:
        """Returns why the release has failed, or nothing."""
        self.shop.release(self.texts(services), replicas)
        return str(self.shop.ended(300)["reason"])

    def settles_on(self, services: Services, replicas: int = 1) -> None:
        """Wait until exactly these run; no other files count afterwards."""
        wanted = {name.replace("@", f"@{n}"): one.tag for name, one in services.items() for n in range(1, replicas + 1)}
        self.shop.stage.wait(lambda: self.shop.running() == wanted, 60)
        self.asked = [services]


def _has(files: Services, unit: str, piece: str) -> bool:
    stem, at, _ = unit.removeprefix("shop-").removesuffix(".service").partition("@")
    return piece in files.get(stem + at, Service()).storage
