"""The README's cluster in the simulator, and an update that breaks one thing on each machine that gets it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from argosy_core.rules.ingress.records import UNIT as INGRESS
from argosy_core.rules.storage.membership import GIB
from argosy_core.rules.storage.server_port import Fitness
from argosy_core.rules.updates import rounds
from argosy_core.rules.workloads import Empty, Failed
from kernel.ports.replicated import StorageError
from kernel.sim import World

from ..notify.senders import add_senders
from ..ports.processes import SimHandle
from ..ports.replicated import SimReplicated
from ..slots import Publisher
from ..steering.cloud import Rented
from ..storage.servers import SimCeph
from .test_reboots import HOOK, SimDistribution

#: Seconds for which a turn's probes may fail, which is otherwise a quarter of an hour.
PROBED_S = 25.0
#: Each fault, with the probe that finds it.
FAULTS = {
    "containers": "container",
    "mounts": "block-volume",
    "engine": "container",
    "haproxy": "ingress",
    "network": "network",
    "osd": "storage",
}
_FILE = """[Container]
Image=app:1
{}
[Service]
Restart=always
RestartSec=5
StartLimitBurst=0
[X-Argosy]
Port=http
{}
"""
_UNITS = {
    "db": _FILE.format("Volume=data:/data", "VolumeStorage=data block"),
    "web": _FILE.format("Network=host", "Route=shop.test,tls=none"),
}


class Shop(Rented):
    """Three voters with Ceph, a floating address, ``web`` and a replicated ``db``.  With ``slots``, they run images."""

    def __init__(
        self, world: World, patch: pytest.MonkeyPatch, fault: str, slots: Path | None = None, agents: int = 0
    ) -> None:
        self.fault = fault
        self.updated: set[str] = set()
        self.ever_updated: set[str] = set()
        self.faulty_anyway: set[str] = set()
        self.new_ceph = 16
        self.down_s = 0.0
        self._slots = slots
        self._events: list[tuple[str, str, int]] = []
        patch.setattr(rounds, "RETURN_S", PROBED_S)
        super().__init__(world, patch, agents=agents)
        self.fleet.do("network.enable")
        self.fleet.do("storage.enable", 90)
        self.fleet.do(
            "unit.submit", files=[{"name": f"{name}.container", "content": text} for name, text in _UNITS.items()]
        )
        self.fleet.books.kept.add("web.service")
        self.do("unit.start", *_UNITS, no_block=True)
        self.enable()
        self.fleet.do("notify.add", url=HOOK, name="hook")
        self.fleet.do("release.policy", policy={"trial_limit": 20.0, "commit_after": 2.0, "soak": 0.0})
        self.wait(self.serves, 60)

    def prepare(self, fleet, patch) -> None:
        fleet.has_engines = True
        super().prepare(fleet, patch)
        self.ceph = SimCeph(fleet)
        self.hook = add_senders(fleet)[HOOK]
        self.systems = {machine.name: SimDistribution(machine, fleet, self._events) for machine in fleet.machines}
        self.publisher = Publisher(fleet, self._slots) if self._slots else None
        plain_ports = fleet._ports
        run = SimHandle.run
        mount = SimReplicated.mount

        def ports(machine):
            machine.offset = 0.0
            machine.rate = 1.0
            made, identity, fatal = plain_ports(machine)
            self._boot(
                machine, fleet, made.slots.version != "factory" if made.slots else machine.name in self.installed
            )
            if made.slots:
                identity = replace(identity, version=made.slots.version)
            return replace(made, distribution=self.systems[machine.name]), identity, fatal

        def run_or_fail(handle, step, command):
            if handle._unit == INGRESS and command.main and self._has(handle._owner.machine.name, "haproxy"):
                handle.report(Failed(step, True, "haproxy: symbol lookup error"))
                handle.report(Empty())
            else:
                run(handle, step, command)

        def mount_or_fail(port, *args, **more):
            if self._has(port._machine.name, "mounts"):
                raise StorageError("rbd: map failed: (22) Invalid argument")
            return mount(port, *args, **more)

        fleet._ports = ports
        patch.setattr(SimHandle, "run", run_or_fail)
        patch.setattr(SimReplicated, "mount", mount_or_fail)

    def _boot(self, machine, fleet, is_updated: bool) -> None:
        name = machine.name
        self.updated.discard(name)
        self.ceph.broken.discard(name)
        if is_updated:
            self.updated.add(name)
            self.ever_updated.add(name)
        if self._has(name, "osd"):
            self.ceph.broken.add(name)
        self.ceph.fitness[name] = Fitness(free=200 * GIB, ceph=self.new_ceph if is_updated else 16)
        machine.place.has_engine = not self._has(name, "engine")
        machine.place.runtime_failure = "runc create failed" if self._has(name, "containers") else ""
        fleet.networks[name].overlay.missing = "wireguard: unknown device type" if self._has(name, "network") else ""

    def _has(self, name: str, fault: str) -> bool:
        return fault == self.fault and name in self.updated | self.faulty_anyway

    @property
    def installed(self) -> list[str]:
        """The machines that have installed packages."""
        return [name for name, event, _ in self._events if event == "install"]

    def serves(self) -> bool:
        door = self.cloud.holder
        is_open = door and self.cloud.answers(door) and self.proxies[door].instances("shop.test")
        return bool(is_open and self.where("web") and self.where("db"))

    def update(self, package: str = "linux") -> None:
        if self.publisher:
            self.publisher.publish("2.0", 1, ceph=self.new_ceph)
            self.fleet.do("release.rollout", version="2.0", plan={"soak": 0.0}, upgrade_ceph=self.new_ceph != 16)
            return
        for system in self.systems.values():
            system.available = [package]
        self.fleet.do("release.policy", policy={"security_updates": True})

    def until(self, condition: Callable[[], object], seconds: int = 240) -> None:
        """Run until the condition holds, and count the seconds in which the site is down."""
        for _ in range(seconds):
            if condition():
                return
            self.world.run(1)
            self.down_s += not self.serves()
        raise AssertionError(
            (self.fleet.do("machine.updates")["round"], self.fleet.do("release.status"), self.hook.titles)
        )

    def alert(self, words: str) -> str:
        """Wait for a notification with these words, and return its text."""

        def find() -> str:
            return next((message.body for message in self.hook.messages if words in message.body), "")

        self.until(find)
        return find()

    def is_unlocked(self) -> bool:
        return not any(lock["holders"] for lock in self.fleet.do("lock.status"))

    def round_state(self) -> str:
        current = self.fleet.do("machine.updates")["round"]
        return current["state"] if current["number"] else ""
