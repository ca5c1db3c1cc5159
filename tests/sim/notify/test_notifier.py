"""Notifications in a simulated cluster: across changes of leaders, and with targets that fail."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from actors.leader.monitoring import notifier
from actors.operator.command import Command
from actors.replica.messages import TransferLeadership
from argosy_core.rules.notify.port import SEND_S, Outcome
from argosy_core.rules.notify.records import NOTICES, NOTIFY, TARGETS_MAX
from kernel.sim import Faults, World

from ..apps.shop import Shop
from ..fleet import Fleet, FleetMachine
from ..stage import Stage
from .senders import Server, add_senders

LOST, BACK = "Argosy: lost machine a1", "Argosy: resolved: lost machine a1"


class Scene(Stage):
    def __init__(self, world: World, size: int, agents: int) -> None:
        super().__init__(world, 1, size, self._equip, agents)
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * (size + agents))

    def _equip(self, fleet: Fleet) -> None:
        self.servers = add_senders(fleet)

    def add(self, name: str, **behaviour: Any) -> Server:
        url = f"json://127.0.0.1/SECRET-{name}"
        self.servers[url] = Server(**behaviour)
        self.fleet.do("notify.add", url=url, name=name)
        return self.servers[url]

    def rows(self) -> dict[str, dict[str, Any]]:
        return {row["name"]: row for row in self.fleet.do("notify.list")}

    def leader(self) -> FleetMachine:
        voters = [one for one in self.fleet.machines if one.alive and one.name in self.fleet.members]
        return next(one for one in voters if one.host.raft.view.leads)

    def failing(self) -> list[float]:
        samples = self.leader().host.system.metrics()
        return [one.value for one in samples if one.name == "argosy_notification_targets_failing"]

    def live(self) -> dict[bytes, Any]:
        return self.leader().host.raft.view.store.live

    def refused(self, verb: str, **args: Any) -> str:
        future = self.leader().host.control.ask(Command(verb, args), block=False)
        assert self.world.run_until(lambda: future.done, 30) and future.error is not None
        return str(future.error)

    def restart(self, machine: FleetMachine) -> None:
        machine.crash(power=False)
        self.world.run(1.0)
        machine.start()


@contextmanager
def scene(size: int = 3, agents: int = 1, seed: int = 1, faults: Faults | None = None) -> Iterator[Scene]:
    with World(seed, faults or Faults()) as world:
        yield Scene(world, size, agents)


def test_a_lost_machine_and_its_return_are_reported_once_across_restarts() -> None:
    with scene(size=1) as s:
        server = s.add("hook")
        s.machine("a1").crash(power=True)
        s.wait(lambda: server.titles == [LOST])
        s.world.run(1)
        s.restart(s.leader())
        s.world.run(15)
        s.machine("a1").start()
        s.wait(lambda: len(server.titles) > 1, 60)
        s.world.run(5)
        assert server.titles == [LOST, BACK]
        assert not any(key.startswith(NOTICES) for key in s.live())
        assert (s.rows()["hook"]["state"], s.rows()["hook"]["pending"]) == ("ok", 0)


def test_the_next_leader_reports_the_loss_of_the_previous_one_with_that_of_others() -> None:
    with scene(agents=10) as s:
        server = s.add("hook")
        for machine in [s.leader(), *map(s.machine, s.fleet.agents)]:
            machine.crash(power=True)
        s.world.run(90)
        assert server.titles == ["Argosy: 11 lost machines"]


def test_a_leader_that_dies_while_it_sends_causes_one_marked_repetition() -> None:
    with scene() as s:
        server = s.add("hook", delay_s=5.0)
        s.machine("a1").crash(power=True)
        s.wait(lambda: server.titles)
        s.restart(s.leader())
        s.world.run(100)
        first, second = server.messages
        assert server.titles == [LOST, LOST] and server.attempts[1] - server.attempts[0] > SEND_S
        assert second.body.startswith("This may repeat") and second.body.endswith(first.body)


def test_a_leader_that_is_replaced_while_it_sends_causes_none() -> None:
    with scene() as s:
        server = s.add("hook", delay_s=SEND_S - 1)
        s.machine("a1").crash(power=True)
        s.wait(lambda: server.titles)
        before = s.leader()
        before.host.raft.tell(TransferLeadership())
        s.world.run(100)
        assert s.leader() is not before and server.titles == [LOST]


def test_dead_and_hanging_targets_delay_no_other_and_catch_up() -> None:
    with scene(size=1) as s:
        dead = s.add("dead", outcome=Outcome("refused"))
        s.add("hangs", outcome=Outcome("no answer", True), delay_s=SEND_S)
        good = s.add("working")
        s.machine("a1").crash(power=True)
        s.wait(lambda: good.titles)
        assert good.attempts[0] - dead.attempts[0] < 1
        s.machine("a1").start()
        s.world.run(60)
        s.restart(s.leader())
        s.world.run(30)
        pauses = [later - earlier for earlier, later in zip(dead.attempts, dead.attempts[1:], strict=False)]
        assert len(pauses) == 4 and all(0 <= pause - 5 * 2**n < 3 for n, pause in enumerate(pauses)), pauses
        assert good.titles == [LOST, BACK]
        row = s.rows()["dead"]
        assert (row["state"], row["error"], row["pending"]) == ("failing", "refused", 2)
        assert s.failing() == [2]
        dead.outcome = Outcome()
        assert [row["error"] for row in s.fleet.do("notify.test", name="dead")] == [""]
        s.world.run(5)
        assert dead.titles == ["Argosy: test", "Argosy: lost machine a1; resolved: lost machine a1"]
        assert s.failing() == [1]


def test_a_service_without_a_row_gets_messages_that_fit() -> None:
    with scene(size=1) as s:
        assert s.failing() == [0]
        assert s.fleet.do("notify.add", url="twilio://SECRET")["name"] == "twilio"
        server = s.servers["twilio://SECRET"]
        s.machine("a1").crash(power=True)
        s.wait(lambda: server.titles)
        s.machine("a1").start()
        s.wait(lambda: server.titles == [LOST, BACK])
        body = server.messages[0].body
        assert len(body) <= 200 and body.endswith("argosy machine show a1\n[cut; argosy doctor shows all]")


def test_a_target_learns_how_many_notices_it_has_missed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notifier, "NOTICES_MAX", 1)
    with scene(size=1) as s:
        server = s.add("hook", outcome=Outcome("refused"))
        s.machine("a1").crash(power=True)
        s.wait(lambda: server.attempts)
        s.machine("a1").start()
        s.world.run(45)
        server.outcome = Outcome()
        s.wait(lambda: server.titles == [BACK], 100)
        assert server.messages[0].body.startswith("1 earlier notices could not be delivered")


def test_a_restart_loop_and_its_end_are_reported() -> None:
    with scene(size=1, agents=0) as s:
        server = s.add("hook")
        s.put(api="Restart=always\nRestartSec=2s\nStartLimitBurst=0\n")
        s.do("unit.start", "api")
        for _ in range(20):
            s.end("api")
            s.world.run(3)
        s.wait(lambda: len(server.titles) > 1, 150)
        assert server.titles == ["Argosy: restart loop of api.service", "Argosy: resolved: restart loop of api.service"]


def test_disks_releases_backups_and_certificates_are_reported_with_their_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    with scene(size=1, agents=0) as s:
        shop, problems = Shop(s, monkeypatch), s.leader().host.system.problems
        shop.deploy(replicas=1)
        shop.deploy(replicas=1, migrate="bad")
        s.put(**{"backup-data": "Environment=RESTIC_REPOSITORY=/backups\n"})
        s.do("unit.start", "backup-data")
        s.end("backup-data")
        problems.report("disk", "disk full: /data has no space")
        problems.report("certificate", "certificate not renewed: no voter signs")
        server = s.add("hook")
        s.wait(lambda: server.messages)
        shop.deploy(replicas=1, migrate="2")
        s.do("unit.destroy", "backup-data")
        problems.clear("disk")
        problems.clear("certificate")
        s.wait(lambda: len(server.messages) > 1, 90)
        for message, label in zip(server.messages, ("Trouble: ", "Resolved: "), strict=True):
            lines = [line for line in message.body.splitlines() if line.startswith(label)]
            words = ("disk", "release", "backup", "certificate")
            assert all(word in line for word, line in zip(words, lines, strict=True)), lines


@pytest.mark.parametrize("seed", range(2))
def test_under_faults_no_notice_is_lost_and_every_repetition_is_marked(seed: int) -> None:
    with scene(seed=seed, faults=Faults(loss=0.02, reorder=0.05, clock_offset_s_max=5.0)) as s:
        server, draw = s.add("hook", delay_s=4.0), s.world.random
        s.machine("a1").crash(power=True)
        for _ in range(6):
            count = len(server.attempts)
            s.world.run_until(lambda: len(server.attempts) > count, 25)
            voters = s.fleet.machines[:3]
            victim = next((one for one in voters if one.host.raft.view.leads), voters[0])
            draw.choice([s.restart, lambda one: one.pause(6.0), lambda one: s.world.partition({one.name})])(victim)
            s.world.run(8)
            s.world.heal()
        s.world.run(70)
        seen: set[str] = set()
        for message in server.messages:
            notices = {line.split(", ")[1] for line in message.body.splitlines() if line.startswith("Cluster ")}
            assert not notices & seen or message.body.startswith("This may repeat")
            seen |= notices
        assert seen == {f"notice {number + 1}" for number in range(len(seen))} and s.rows()["hook"]["pending"] == 0
        assert "a1" in server.messages[0].body


def test_urls_are_secrets_that_no_command_reaches_and_an_idle_cluster_writes_nothing() -> None:
    with scene(size=1, agents=0) as s:
        server = s.add("hook")
        assert s.fleet.do("notify.add", url="json://127.0.0.1/SECRET-hook")["change"] == "unchanged"
        assert s.fleet.do("secret.list") == []
        assert "letters, digits" in s.refused("secret.delete", name="notify/hook")
        assert "letters, digits" in s.refused("secret.set", name="notify/hook", value=b"x")
        assert "SECRET" not in s.refused("notify.remove", name="json://127.0.0.1/SECRET-hook")
        assert s.fleet.do("secret.rotate")["secrets"] == 1
        s.fleet.do("notify.test")
        assert server.titles == ["Argosy: test"] and s.rows()["hook"]["state"] == "ok"
        assert not any(b"SECRET" in key + item.value for key, item in s.live().items())
        store = s.leader().host.raft.view.store
        revision = store.revision
        s.world.run(20)
        assert store.revision == revision
        s.fleet.do("notify.remove", name="hook")
        assert not [key for key in s.live() if key.startswith(NOTIFY) or b"secrets/notify" in key]


def test_targets_get_names_and_are_limited() -> None:
    with scene(size=1, agents=0) as s:
        names = [s.fleet.do("notify.add", url=f"json://127.0.0.1/{n}")["name"] for n in range(TARGETS_MAX)]
        assert names[:3] == ["json", "json-2", "json-3"]
        assert s.refused("notify.add", url="json://127.0.0.1/more").startswith("targets_max")
        assert s.fleet.do("notify.add", url="form://127.0.0.1/", name="json")["change"] == "replaced"


def test_a_removed_machine_is_not_announced_as_resolved() -> None:
    with scene(size=1) as s:
        server = s.add("hook")
        s.machine("a1").crash()
        s.wait(lambda: server.titles == [LOST], 60)
        s.fleet.do("machine.remove", machine="a1")
        s.wait(lambda: len(server.titles) == 2, 90)
        assert server.titles[1] == "Argosy: removed machine a1"
        assert server.messages[1].body.splitlines()[2:] == ["Removed: a1 is no longer part of the cluster"]
