"""Slots of simulated machines: real files in a directory of the test, and starts that take no time."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from msgspec import to_builtins

from argosy.drivers import boot
from argosy.drivers.slots import artefact, chunking, store
from argosy.drivers.slots.store import Slots
from argosy_core.rules.updates import release
from argosy_core.rules.version import VERSION
from kernel.sim import SimMachine


class SimSlots(Slots):
    """The slots port of one incarnation of a host."""

    def __init__(self, machine: SimMachine, home: Path, publisher: Publisher) -> None:
        super().__init__(home)
        self.machine = machine
        self.publisher = publisher
        slot, record = boot.choose(self.folder)
        self.version = record.image(slot).version or "factory"
        self.running = slot or "-"
        self.life = machine.life
        machine.world.note(f"{machine.name} runs version {self.version}")

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        value: T | None = None
        error: BaseException | None = None
        try:
            value = work()
        except Exception as failure:
            error = failure
        self.machine.later(0.002, lambda: done(value, error))

    def reboot(self) -> None:
        """Stop everything on the machine, and start it again a moment later."""
        self.machine.world.call_later(0.01, self._off)

    def _off(self) -> None:
        if self.machine.life == self.life:
            self.machine.crash(power=True)
            if not self.publisher.lost:
                self.machine.world.call_later(1.0, lambda: self.machine.alive or self.machine.start())

    def check_commands(self) -> list[str]:
        return ["bad"] if "sick" in self.version or self.machine.name in self.publisher.sick else ["good"]


class Publisher:
    """Makes releases, and offers them through a machine."""

    def __init__(self, fleet: Any, folder: Path) -> None:
        self.fleet = fleet
        self.folder = folder
        self.private, public = artefact.make_key()
        self.trust = release.sign(release.unsigned(release.Trust(1, 1, (public,))), self.private)
        self.ports: dict[str, SimSlots] = {}
        self.lost = False  # whether machines come back from a reboot
        self.sick: set[str] = set()  # machines whose checks fail, whatever runs there
        fleet.slots_of = self._slots_of

    def _slots_of(self, machine: SimMachine) -> SimSlots:
        port = self.ports[machine.name] = SimSlots(machine, self.folder / machine.name, self)
        if port.version.startswith("crash"):
            machine.world.call_later(0.5, lambda: self._crash(machine, port))
        return port

    def _crash(self, machine: SimMachine, port: SimSlots) -> None:
        if machine.life == port.life and machine.alive:
            machine.crash(power=True)
            machine.world.call_later(0.5, lambda: machine.alive or machine.start())

    def publish(
        self,
        version: str,
        sequence: int,
        floor: int = 0,
        channel: str = "stable",
        *,
        argosy: str = VERSION,
        ceph: int = 0,
        docker: int = 0,
        states_argosy: bool = False,
    ) -> None:
        """Sign a release, put its chunks on the first machine, and offer it."""
        tree = self.folder / f"tree-{version}"
        tree.mkdir()
        (tree / "version").write_text(version)
        (tree / "big").write_bytes(b"the same in all" * 20_000)
        packages = tree / "usr/lib/argosy/packages"
        packages.parent.mkdir(parents=True)
        packages.write_text(f"argosy\t{argosy}\nceph-osd\t{ceph}.2\ndocker.io\t{docker}.1\n")
        entries, where = store.scan(tree)
        data = release.manifest_bytes(entries, ceph, release.Shipped(argosy) if states_argosy else None)
        now = int(self.fleet.machines[0].wall())
        made = release.Statement("argosy", version, sequence, floor, now, now + 86400 * 365, release.digest(data), 1)
        pieces = {release.digest(data): data}
        for name, (path, extent) in where.items():
            pieces[name] = chunking.read(path, extent)
        if sequence == 1 or not self.fleet.do("release.trust"):
            self.fleet.do("release.trust", envelope=to_builtins(self.trust))
        self.fleet.do("release.put", pieces=pieces)
        envelope = release.sign(release.unsigned(made), self.private)
        self.fleet.do("release.publish", envelope=to_builtins(envelope), channel=channel)

    def versions(self) -> dict[str, str]:
        """What runs on each machine; empty for one that is off."""
        return {m.name: self.ports[m.name].version if m.alive else "" for m in self.fleet.machines}
