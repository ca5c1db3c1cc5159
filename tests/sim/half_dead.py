"""Machines whose kernels answer although their services do not work, mixed with stalls and deaths.

Beside the invariants of ``fleet.py``: a volume has one writer, and a service that is down, and that could run elsewhere,
runs again within the time that docs/reference/faults.md states.  So does a visitor's request at the floating address.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from kernel.sim import Faults, SimMachine, World

from .fleet import Fleet, FleetFailure
from .ingress.edge import add_proxies
from .notify.pager import TOLD_S, Pager
from .notify.senders import add_senders
from .stalls import freeze_disk
from .steering.cloud import ADDRESS, TOKEN, SimCloud, add_providers
from .storage.volume_site import VolumeSite

CONTAINER = "[Container]\nImage=app:1\n{container}\n[Service]\nRestart=always\n[X-Argosy]\nPort=http\n{more}\n"
WEB = CONTAINER.format(container="", more="")
SOLO = CONTAINER.format(container="", more="OnPartition=stop")
DB = CONTAINER.format(container="Volume=data:/data", more="VolumeStorage=data block\nOnPartition=keep")
#: By fault, the virtual seconds within which a service that it has struck runs elsewhere.
STATED_S = {"stuck": 15.0, "small packets": 15.0, "no storage": 30.0, "no engine": 35.0}
#: The virtual seconds within which visitors leave a machine that does not answer them.
VISITORS_S = 30.0
#: The virtual seconds within which a crashed service answers again without a quorum.
RESTART_S = 10.0
#: The grace period of the seeds.  It is short so that they cost less, but its end must not be what saves the visitors.
GRACE_S = 30.0
#: The faults with which a machine answers no request.
_SILENCING = ("stuck", "small packets")
#: In every so many seeds, the cluster also loses its quorum.
NO_QUORUM_EVERY = 4
#: In every so many seeds, so many machines have the same fault that a site stays down.
LONG_OUTAGE_EVERY = 16
#: In every so many seeds, the holder of the floating address also loses its path to the instances.
NO_INSTANCES_EVERY = 8
_SAMPLE_S = 0.25


class HalfDeadWorld(World):
    """A world in which a machine can drop large packets. It is a subclass because compiled methods cannot be patched."""

    def __init__(self, seed: int, faults: Faults) -> None:
        super().__init__(seed, faults)
        #: the fault of each machine that has one
        self.struck: dict[str, str] = {}

    def carry(self, source: SimMachine, target: str, lane: int, frame: bytes) -> None:
        """Carry a frame, unless either end passes only small packets."""
        if "small packets" not in (self.struck.get(source.name), self.struck.get(target)):
            super().carry(source, target, lane, frame)


class HalfDeadSite(VolumeSite):
    """Machines with engines and replicated storage, and the faults that leave them half dead."""

    def __init__(self, world: HalfDeadWorld, seed: int = 1, size: int = 3, agents: int = 0):
        self.struck = world.struck
        super().__init__(world, seed, agents, size=size, before=self.prepare)

    def prepare(self, fleet: Fleet) -> None:
        """Add ports, before the machines start."""
        fleet.has_engines = True

    def start(self, **files: str) -> None:
        """Run containers, given by name."""
        self.fleet.do("unit.submit", files=[{"name": f"{n}.container", "content": text} for n, text in files.items()])
        self.fleet.books.kept |= {f"{name}.service" for name, text in files.items() if "OnPartition=stop" not in text}
        self.do("unit.start", *files)
        self.world.run(1)

    def copies(self, unit: str) -> set[str]:
        """The machines on which a unit runs."""
        return set(self.fleet.books.running.get(f"{unit}.service", ()))

    def strike(self, name: str, fault: str, seconds: float = 1000.0) -> None:
        """Begin one of the faults in :data:`STATED_S`."""
        machine = self.machine(name)
        self.world.note(f"{name}: {fault} for {seconds:.1f} s")
        self.struck[name] = fault
        if fault == "stuck":
            machine.pause(seconds)
            machine.place.guard.is_stuck = True
        elif fault == "no engine":
            machine.place.stop_engine(ends_containers=True)
        else:
            self.storage.cut_off.add(name)
        self.world.call_later(seconds, lambda: self.repair(name))

    def repair(self, name: str) -> None:
        """End a machine's fault; a pause lasts its time."""
        place = self.machine(name).place
        self.struck.pop(name, None)
        self.storage.cut_off.discard(name)
        place.guard.is_stuck, place.has_engine = False, True

    def serves(self, unit: str) -> bool:
        """Whether a copy of a unit runs where clients can use it."""
        return any(self.serves_on(name, unit) for name in self.copies(unit))

    def serves_on(self, name: str, unit: str) -> bool:
        """Whether clients can use a unit on this machine."""
        fatal = (*_SILENCING, "no storage") if unit == "db" else _SILENCING
        if name not in self.copies(unit) or self.struck.get(name) in fatal:
            return False
        place = self.machine(name).place
        shim = place.shims[f"{unit}.service"]
        return not shim.follows or (not shim.verdict.refuses and all(map(place.accepts_writes, shim.follows)))


def _as_site(unit: str, text: str) -> str:
    """Give a unit a route, and a secret without which it cannot start."""
    return text.replace("[Container]\n", "[Container]\nSecret=password\n") + f"Route={unit}.test,tls=none\n"


class HalfDead(HalfDeadSite):
    """A replicated database, an exclusive service and two stateless ones, behind an elected floating address."""

    def __init__(self, world: HalfDeadWorld, seed: int, size: int, patch: pytest.MonkeyPatch) -> None:
        names = [*(f"m{number}" for number in range(1, size + 1)), "a1", "a2"]
        self.cloud = SimCloud(world, names)
        self._patch = patch
        super().__init__(world, seed, size, 2)
        self.fleet.replay = "--half-dead"
        self.units = ("db", "solo", "web", "api")
        self._calm_at = 0.0  # when the last brief fault is over
        self.store(STATUS, StorageStatus(Health.DEGRADED))
        self.fleet.do("cluster.stall-grace", grace_s=GRACE_S)
        self.fleet.do("secret.set", name="password", value=b"opensesame")
        self.fleet.do("ingress.enable")
        files = {"db": DB, "solo": SOLO, "web": WEB, "api": WEB}
        self.start(**{unit: _as_site(unit, text) for unit, text in files.items()})
        self._stored = self.record("data").stored
        self.cloud.holder = world.random.choice(names)
        options = {"floating_provider": "hetzner", "floating_addresses": [ADDRESS], "floating_token": TOKEN}
        self.fleet.do("ingress.enable-with-provider", **options)
        self.wait(lambda: all(map(self.answers_visitor, self.units)))
        self.pager = self._subscribe()

    def _subscribe(self) -> Pager:
        pager = Pager(self.fleet, self._recipients, ignored=["the replicated storage is degraded"])
        for unit in self.units:
            pager.watch(f"{unit}.test", partial(self.answers_visitor, unit))
        return pager

    def prepare(self, fleet: Fleet) -> None:
        super().prepare(fleet)
        self.proxies = add_proxies(fleet, self._patch)
        add_providers(fleet, self._patch, self.cloud)
        self._recipients = add_senders(fleet)

    def strike(self, name: str, fault: str, seconds: float = 1000.0) -> None:
        super().strike(name, fault, seconds)
        self.pager.note_problem()
        if fault in _SILENCING:
            self.cloud.hung.add(name)

    def repair(self, name: str) -> None:
        super().repair(name)
        self.cloud.hung.discard(name)

    def answers_visitor(self, unit: str) -> bool:
        """Whether a request for a unit's site succeeds, at the floating address or else at each machine without a fault."""
        entrances = [self.cloud.holder] if self.cloud.holder else self.proxies.keys() - self.struck.keys()
        return all(self.cloud.answers(name) and self._forwards(name, unit) for name in entrances)

    def _forwards(self, entrance: str, unit: str) -> bool:
        """Whether a machine's HAProxy has instances of a unit, and any one that it may choose works."""
        wanted = self.proxies[entrance].wanted
        servers = wanted.servers.get(f"{unit}.test", ()) if wanted is not None else ()
        if not self.proxies[entrance].can_connect:
            return False
        return bool(servers) and all(self.serves_on(server.host, unit) for server in servers)

    def _stated_s(self, fault: str, victim: str) -> float:
        """For a stall without a guard that reports, the time is longer."""
        if fault == "no engine":
            return STATED_S[fault]
        if fault == "no storage":
            return STATED_S[fault] if any(name != victim for name in self.fleet.members) else 70.0
        has_guard = victim in self.copies("db")
        return STATED_S[fault] if has_guard else GRACE_S + 2 * LEASE_S

    def play_round(self) -> None:
        """One machine is half dead for a little longer than its services may be down, or now and then for less."""
        world, draw = self.world, self.world.random
        fault = draw.choice((*sorted(STATED_S), "stuck"))
        (victim,) = self.copies("db" if fault == "no storage" else draw.choice(("db", *self.units)))
        if self.cloud.holder and fault in _SILENCING and draw.random() < 0.5:
            victim = self.cloud.holder
        if self.cloud.holder and draw.random() < 0.25:
            self.cloud.locked.add(min(self.proxies.keys() - {victim, self.cloud.holder}))
        stated_s, began = self._stated_s(fault, victim), world.now
        for _ in range(draw.randrange(3)):
            self._disturb_others(victim, draw.random() * 8)
        seconds = (
            max(self._calm_at - began, 0.0) + max(stated_s, VISITORS_S if victim == self.cloud.holder else 0.0) + 1.0
        )
        if seconds > 100.0 or draw.random() < 0.25:
            seconds = draw.uniform(1.0, 35.0)
        self.endure(victim, fault, seconds)

    def endure(self, victim: str, fault: str, seconds: float) -> None:
        """Strike a machine, and check the invariants until the cluster has recovered."""
        world = self.world
        began = world.now
        stated_s = self._stated_s(fault, victim)
        had_address = victim == self.cloud.holder
        spared = [unit for unit in self.units if victim not in self.copies(unit)]
        self.strike(victim, fault, seconds)
        while world.now < max(began + seconds, self._calm_at):
            world.run(_SAMPLE_S)
            self._check_writers()
            waited_s = world.now - max(began, self._calm_at)
            if victim in self.struck and waited_s >= stated_s:
                self._require_service(f"{stated_s:g} s after {victim} got '{fault}'")
            if victim in self.struck and waited_s >= (VISITORS_S if had_address else min(stated_s, VISITORS_S)):
                due = self.units if waited_s >= stated_s else spared
                self._require_visits(due, f"{waited_s:.0f} s after {victim} got '{fault}'")
        self._settle()

    def cut_holder_from_instances(self) -> None:
        """The ingress that has the floating address answers, but can connect to no instance."""
        self.pager.note_problem()
        proxy = self.proxies[self.cloud.holder]
        proxy.can_connect = False
        self.world.run(VISITORS_S)
        self._require_visits(self.units, f"{VISITORS_S:g} s after the holder lost its instances")
        proxy.can_connect = True
        self._settle()

    def crash_without_a_quorum(self) -> None:
        """The hosts of all voters but one stall, and a service crashes.  It must restart with its secret."""
        self.pager.note_problem()
        (home,) = self.copies("web")
        spared = home if home in self.fleet.members else "m1"
        for name in self.fleet.members:
            if name != spared:
                self.machine(name).pause(LEASE_S + RESTART_S + 1.0)
        self.world.run(LEASE_S)
        self.end("web")
        self.world.run(RESTART_S)
        self._require_visits(["web", "api"], f"{RESTART_S:g} s after a crash without a quorum")
        self._settle()

    def endure_everywhere(self, fault: str) -> None:
        """Strike all machines, so that no failover helps.  Somebody must be told."""
        for machine in self.fleet.machines:
            self.strike(machine.name, fault)
        self.world.run(TOLD_S + 5.0)
        self.pager.check()

    def _disturb_others(self, victim: str, delay_s: float) -> None:
        """Plan a brief fault of another machine, or of all.  No time is stated until it is over."""
        world, draw = self.world, self.world.random
        other = draw.choice([machine for machine in self.fleet.machines if machine.name != victim])
        seconds, kind = draw.uniform(1.0, 8.0), draw.choice(("pause", "frozen", "power", "process", "loss", "storage"))
        faults: dict[str, tuple[Callable[[], object], Callable[[], object]]] = {
            "pause": (lambda: other.pause(seconds), lambda: None),
            "frozen": (lambda: other.alive and not other.paused and freeze_disk(other, seconds), lambda: None),
            "power": (other.crash, lambda: other.alive or other.start()),
            "process": (lambda: other.crash(power=False), lambda: other.alive or other.start()),
            "loss": (lambda: setattr(world.faults, "loss", 0.2), lambda: setattr(world.faults, "loss", 0.0)),
            "storage": (
                lambda: setattr(self.storage, "is_down", True),
                lambda: setattr(self.storage, "is_down", False),
            ),
        }
        world.note(f"{kind} ({other.name}) in {delay_s:.1f} s, for {seconds:.1f} s")
        world.call_later(delay_s, faults[kind][0])
        world.call_later(delay_s + seconds, faults[kind][1])
        self._calm_at = max(self._calm_at, world.now + delay_s + seconds + LEASE_S)

    def _check_writers(self) -> None:
        writers = [one.name for one in self.fleet.machines if self.storage.write(one.name, self._stored, b"row")]
        if len(writers) > 1:
            raise FleetFailure(self.fleet.report(f"the volume has the writers {writers}"))

    def _require_service(self, when: str) -> None:
        if down := [unit for unit in self.units if not self.serves(unit)]:
            raise FleetFailure(self.fleet.report(f"{', '.join(down)} still down {when}"))

    def _require_visits(self, units: Collection[str], when: str) -> None:
        if failed := [unit for unit in units if not self.answers_visitor(unit)]:
            entrance = self.cloud.holder or "a healthy machine"
            raise FleetFailure(self.fleet.report(f"visitors of {', '.join(failed)} fail at {entrance} {when}"))

    def _settle(self) -> None:
        def is_settled() -> bool:
            is_served = all(len(self.copies(unit)) == 1 and self.answers_visitor(unit) for unit in self.units)
            return is_served and all(
                row["state"] == "ready" and not row["problems"] for row in self.fleet.do("machine.list")
            )

        self.world.run(LEASE_S)
        self.wait(is_settled, 60.0)
        self.pager.check()


@contextmanager
def running(seed: int, size: int = 3) -> Iterator[HalfDead]:
    """The cluster of a seed, once its sites answer."""
    with HalfDeadWorld(seed, Faults(clock_rate_spread=0.02)) as world, pytest.MonkeyPatch.context() as patch:
        yield HalfDead(world, seed, size, patch)


def play(seed: int, size: int = 3) -> None:
    """One run of a seed; raises :class:`FleetFailure` when an invariant is violated."""
    try:
        with running(seed, size) as site:
            site.play_round()
            if seed % NO_QUORUM_EVERY == 1:
                site.crash_without_a_quorum()
            if seed % NO_INSTANCES_EVERY == NO_INSTANCES_EVERY - 1 and site.cloud.holder:
                site.cut_holder_from_instances()
            if seed % LONG_OUTAGE_EVERY == LONG_OUTAGE_EVERY - 2:
                site.endure_everywhere(site.world.random.choice(sorted(STATED_S)))
    except FleetFailure:
        raise
    except AssertionError as error:  # of a wait, or of the rules of alerting
        raise FleetFailure(str(error)) from None
