"""Releases amid drains, volume moves, busy leaders and power cuts; once the faults end, the cluster must make progress.

The faults of one release last for less than its ``deadline``, so none of them is a reason for a good release to fail.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from argosy_core.rules.records import ALIVE, key_of
from kernel.sim import World

from .apps.shop import MIGRATE, Shop, container, service
from .fleet import FleetFailure, faults_of
from .stage import Stage

#: Virtual seconds in which the faults of a release begin, the most that one lasts, and the units' ``deadline``.
STORM_S, FAULT_S, DEADLINE_S = 15.0, 15.0, 50
#: Virtual seconds from the end of the faults until a release has ended, and from then until all its units run.
RELEASE_S, RUNNING_S = 120.0, 30.0
#: Virtual seconds from a machine's death until it has no lease, however busy the leader is.
LEASE_END_S = 30.0
VOLUME, ROWS = "/var/lib/db", b"every acknowledged row"
FAULTS = ("drain", "move", "busy", "power", "silent power", "leader's power", "blackout", "process", "actor")
AFTER = "[Unit]\nRequires=shop-migrate.service\nAfter=shop-migrate.service shop-db.service\n"


class Run:
    """One seed.  ``live``: the version of each service that should run."""

    def __init__(self, world, seed, size, agents, patch):
        self.world, self.draw = world, world.random
        self.stage = Stage(world, seed, size, lambda fleet: setattr(fleet, "has_engines", True), agents)
        self.fleet, self.shop = self.stage.fleet, Shop(self.stage, patch)
        self.is_long = self.draw.random() < 0.15  # its rollouts outlast the deadline
        self.replicas = 12 if self.is_long else self.draw.randint(1, 4)
        self.order = self.draw.choice(("stop-first", "start-first"))
        self.live = dict.fromkeys(("db", "migrate", "web@", "box"), "1")
        stateless = ["box", "migrate", *(f"web@{kind}{n}" for kind in ("", "surge-") for n in range(1, 13))]
        self.fleet.books.kept = {f"shop-{name}.service" for name in stateless}
        self.calm_at = 0.0

    def files(self, versions):
        check = "" if self.is_long else "Port=http\nHealthCheck=http://:PORT/\n"
        web = service(versions["web@"], check + AFTER, f"order {self.order}")
        texts = {
            "db": service(versions["db"], "[Service]\nStateDirectory=db\n"),
            "migrate": MIGRATE.format(versions["migrate"]),
            "web@": web.replace("monitor 1s", "monitor 6s") if self.is_long else web,
            "box": container(versions["box"], "[Service]\nRestart=always\n"),
        }
        return {name: text.replace("deadline 30s", f"deadline {DEADLINE_S}s") for name, text in texts.items()}

    def require(self, what, condition, seconds=0.0):
        end = self.world.now + seconds
        while not condition():
            if self.world.now >= end:
                found = f"running: {self.shop.running()}\n{self.shop.releases()[-1]}\n{self.shop.status()}"
                report = self.fleet.report(f"no progress: {what}\n{found}")
                raise FleetFailure(report.replace(" --seed ", " --progress --seed ", 1))
            self.world.run(0.5)

    def begin(self):
        self.require_ready()
        self.shop.release(self.files(self.live), self.replicas)
        self.require_outcome(self.live)
        self.fleet.data[self.stage.where("shop-db")][VOLUME] = ROWS

    def release(self, number, kinds=FAULTS):
        """Change some services, in one of three releases to a version that fails."""
        changed = [name for name in self.live if name == "web@" or self.draw.random() < 0.5]
        versions = self.live | dict.fromkeys(changed, str(number))
        if self.draw.random() < 1 / 3:
            versions[self.draw.choice(("db", "migrate", "web@"))] = f"bad{number}"
        self.world.note(f"release {number}: {versions}")
        self.shop.release(self.files(versions), self.replicas)
        self.world.run(DEADLINE_S + 5 if self.is_long else 0)
        count = self.draw.randint(1, 5)
        for _ in range(count):
            self.world.run(self.draw.random() * min(STORM_S / count, 4))
            self.disturb(self.draw.choice(kinds), self.draw.random() * FAULT_S)
        self.world.run(max(self.calm_at - self.world.now, 0) + 0.01)
        self.require_ready()
        self.require_outcome(versions)
        self.require("the database has its data", lambda: self.data() == ROWS, RUNNING_S)

    def data(self):
        return self.fleet.data.get(self.stage.where("shop-db"), {}).get(VOLUME)

    def disturb(self, kind, seconds):
        world, fleet, machine = self.world, self.fleet, self.draw.choice(self.fleet.machines)
        leader = fleet.leader() or machine
        world.note(f"fault: {kind} for {seconds:.1f} s ({machine.name}; the leader is {leader.name})")
        self.calm_at = max(self.calm_at, world.now + seconds)
        if kind == "drain":
            fleet.command("machine.drain", machine=machine.name, no_block=True)
        elif kind == "move":
            fleet.command("volume.start-move", volume=VOLUME, machine=machine.name)
        elif kind == "busy":
            leader.keep_busy(self.draw.uniform(0.1, 1.0), seconds)
        elif kind == "actor":
            name = self.draw.choice(("releases", "rollouts", "scheduler"))
            if leader.alive and (actor := leader.host.system.find(name)):
                actor.kill()
        else:
            if kind == "silent power":  # its connections are not reset
                world.partition({machine.name})
                world.call_later(seconds, world.heal)
            for one in {"blackout": fleet.machines, "leader's power": [leader]}.get(kind, [machine]):
                one.crash(power=kind != "process")
                world.call_later(seconds, lambda one=one: one.alive or one.start())

    def require_ready(self):
        def is_ready():
            states = {row["name"]: row["state"] for row in self.fleet.do("machine.list")}
            for name in (name for name, state in states.items() if state.startswith("drain")):
                self.fleet.do("machine.undrain", machine=name)
            return [*states.values()] == ["ready"] * len(self.fleet.machines)

        self.require("all machines are ready", is_ready, RUNNING_S)

    def require_outcome(self, versions):
        self.require("the release ends", lambda: self.shop.releases()[-1]["ended"], RELEASE_S)
        release = self.shop.releases()[-1]
        if any(version.startswith("bad") for version in versions.values()):
            self.require("a bad release is rolled back", lambda: release["state"] != "current")
        else:
            self.require(f"a good release is live ({release['reason']})", lambda: release["state"] == "current")
            self.live = versions
        self.require_running()

    def require_running(self, seconds=RUNNING_S):
        wanted = {name: self.live[name] for name in ("db", "box")}
        wanted |= {f"web@{n}": self.live["web@"] for n in range(1, self.replicas + 1)}

        def runs():
            return self.shop.running() == wanted and self.shop.status()["state"] == "running"

        self.require("every unit runs", runs, seconds)

    def lose_machine(self):
        """One without the database dies for good, in every other run beside a leader that stays busy."""
        self.require("moves end", lambda: all(r["state"] == "ready" for r in self.fleet.do("volume.list")), RELEASE_S)
        self.require_running()
        self.require("there is a leader", self.fleet.leader, RUNNING_S)
        leader = self.fleet.leader()
        dead = self.draw.choice([one for one in self.fleet.machines if VOLUME not in self.fleet.data[one.name]])
        if self.draw.random() < 0.5:
            leader.keep_busy(self.draw.uniform(0.1, 1.0), LEASE_END_S)
        self.world.partition({dead.name})
        dead.crash()

        def has_no_lease():
            now = self.fleet.leader()
            return now is not None and key_of(ALIVE, dead.name) not in now.host.raft.view.store.live

        self.require("a dead machine has no lease", has_no_lease, LEASE_END_S)
        self.require_running(LEASE_END_S + RUNNING_S)


def play(seed, size=3, agents=1, kinds=FAULTS):
    """One run of a seed; raises :class:`FleetFailure` if it violates an invariant, or makes no progress.

    ``kinds`` are the faults during releases.  Without any, only the first release is made, and a machine is lost.
    """
    faults = replace(faults_of(seed), loss=0.0)  # that fault would never end
    with pytest.MonkeyPatch.context() as patch, World(seed, faults) as world:
        run = Run(world, seed, size, agents, patch)
        run.begin()
        for number in () if not kinds else (2,) if run.is_long else (2, 3):
            run.release(number, kinds)
        run.lose_machine()
        run.require("no host has failed", lambda: not any(machine.failure for machine in run.fleet.machines))
        return run
