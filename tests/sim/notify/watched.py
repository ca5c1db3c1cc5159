"""A shop behind the ingress, with a visitor and somebody on call."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from kernel.sim import Faults, World

from ..apps import shop as units
from ..fleet import Fleet
from ..ingress.edge import Edge
from ..ports.processes import SimProcesses
from ..updates.test_reboots import SimDistribution
from .pager import Pager
from .senders import add_senders

SITE = "shop.test"
#: What the health check prints when it fails.
OUTPUT = "cannot log in with hunter2"


class Watched(Edge):
    def __init__(self, world: World, monkeypatch: pytest.MonkeyPatch, size: int, agents: int, more: str) -> None:
        self.is_sick = False
        self._more = more
        super().__init__(world, monkeypatch, size, agents)
        self.pager = Pager(self.fleet, self.servers)
        self.shop = units.Shop(self, monkeypatch)
        self.ask("ingress.enable")
        assert not self.shop.outcome(self.texts(), replicas=1)
        world.run(20)

    def prepare(self, fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
        super().prepare(fleet, monkeypatch)
        self.servers = add_senders(fleet)
        self.systems = {machine.name: SimDistribution(machine, fleet, []) for machine in fleet.machines}
        ports_of = fleet._ports

        def with_system(machine):
            ports, *rest = ports_of(machine)
            return replace(ports, distribution=self.systems[machine.name]), *rest

        monkeypatch.setattr(fleet, "_ports", with_system)
        probe = SimProcesses.probe

        def probe_or_fail(processes, wanted, done):
            probe(processes, wanted, lambda *result: done(False, OUTPUT) if self.is_sick else done(*result))

        monkeypatch.setattr(SimProcesses, "probe", probe_or_fail)

    def texts(self, web: str = "1", migrate: str = "1") -> dict[str, str]:
        text = units.WEB.format(web).replace("Restart=", "User=app\nRestart=").replace("deadline 30s", "deadline 200s")
        text += f"Service=web\nRoute={SITE},tls=none\nHealthStartPeriod=150s\n{self._more}"
        return {"db": units.DB.format(1), "migrate": units.MIGRATE.format(migrate), "web@": text}

    def serves(self) -> bool:
        proxy = self.proxies["m1"]
        is_open = proxy.wanted is not None and SITE not in proxy.wanted.layout.maintenance
        return self.machine("m1").alive and proxy.can_connect and is_open and bool(proxy.instances(SITE))

    def skip(self, seconds: float) -> None:
        """Advance the wall clocks."""
        for machine in self.fleet.machines:
            machine.offset += seconds

    def age_locks(self) -> None:
        """Let the log's time, by which locks are dated, catch up with the skipped time."""
        leader = self.fleet.leader()
        leader.host.raft.view.log_clock.learn(int(leader.wall() * 1000), leader.monotonic())

    def expect_outage(self) -> None:
        self.pager.note_problem()
        self.pager.watch(SITE, self.serves)

    def gauge(self) -> dict[tuple[str, ...], float]:
        samples = self.fleet.leader().host.system.metrics()
        return {sample.labels: sample.value for sample in samples if sample.name == "argosy_problems"}

    @property
    def titles(self) -> list[str]:
        return [title.removeprefix("Argosy: ") for title in self.pager.target.titles]

    @property
    def text(self) -> str:
        return "\n".join(message.body for message in self.pager.target.messages)


@contextmanager
def watched(monkeypatch: pytest.MonkeyPatch, size: int = 1, agents: int = 0, more: str = "") -> Iterator[Watched]:
    """Check the rules of alerting at the end.  ``more`` has further lines for the file of the web service."""
    with World(1, Faults()) as world:
        site = Watched(world, monkeypatch, size, agents, more)
        yield site
        site.pager.check()
