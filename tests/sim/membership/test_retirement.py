"""``machine retire`` empties and removes a working machine, or refuses before it changes anything."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

import pytest

from actors.replica.messages import TransferLeadership
from argosy.cli.output.show import amount
from argosy_core.rules.figures.board import Board
from argosy_core.rules.figures.values import Disk, MachineFigures
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from kernel.ports.protocols import VolumeError
from kernel.sim import Faults, World

from ..ports.volumes import SimVolumes
from ..retiring import operating, retire, voters
from ..shell import Shell
from ..stage import Stage
from ..steering.cloud import ADDRESS, Rented, address_of
from ..storage.test_servers import Site

DATA = "/var/lib/db"


@contextmanager
def cluster(size: int = 3, agents: int = 0) -> Iterator[tuple[Stage, Shell]]:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size, agents=agents)
        stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * (size + agents))
        with operating(stage.fleet) as shell:
            yield stage, shell


def start_on(stage: Stage, machine: str, **files: str) -> None:
    """Start units on one machine, without tying them to it."""
    others = [other.name for other in stage.fleet.machines if other.name != machine and other.alive]
    for other in others:
        stage.fleet.do("machine.drain", machine=other, no_block=True)
    stage.put(**files)
    stage.do("unit.start", *files)
    stage.wait(lambda: all(stage.where(unit) == machine for unit in files))
    for other in others:
        stage.fleet.do("machine.undrain", machine=other)


def start_database(stage: Stage, machine: str) -> None:
    start_on(stage, machine, db="StateDirectory=db", web="")
    stage.fleet.data[machine][DATA] = b"rows"


def lead(stage: Stage, name: str) -> None:
    stage.fleet.leader().host.raft.tell(TransferLeadership(name))
    stage.wait(lambda: stage.fleet.leader() is stage.machine(name))


def test_three_machines_become_one_with_their_data_and_secrets() -> None:
    with cluster() as (stage, shell):
        start_database(stage, "m2")
        assert shell.run("secret", "set", "password", stdin=b"sesame").exit_code == 0
        plan = shell.ok("machine", "retire", "m2", "--to", "m3", "--dry-run")
        assert f"move {DATA} ({amount(4)}) to m3; stopped during the copy: db.service" in plan
        assert "restart on other machines: web.service" in plan and "In context files" in plan
        assert stage.state("m2") == "ready"

        retire(shell, "m2", "--to", "m3")
        assert stage.where("db") == "m3"
        lead(stage, "m3")
        retire(shell, "m3")

        assert voters(shell) == ["m1"] and stage.homes() == {"db": "m1", "web": "m1"}
        assert stage.fleet.data["m1"][DATA] == b"rows"
        assert stage.fleet.do("secret.rotate")["unreadable"] == []
        assert "retired" in shell.ok("machine", "retire", "m3")
        last = shell.run("machine", "retire", "m1")
        assert last.exit_code == 1 and "m1 is the only machine that can vote" in last.stdout


def phase(stage: Stage, name: str) -> str:
    return stage.fleet.do("machine.retirement", machine=name)["progress"]["phase"]


def refusal(shell: Shell, name: str, *options: str) -> str:
    result = shell.run("machine", "retire", name, *options)
    assert result.exit_code == 1 and "nothing was changed" in result.stdout, result.output
    assert shell.ask("machine.show", {"machine": name})["state"] == "ready"
    return result.stdout


def test_a_drained_voter_that_the_quorum_needs_is_removed_while_it_runs() -> None:
    with cluster(2) as (stage, shell):
        lead(stage, "m2")
        assert "the quorum needs it, so keep it running" in shell.run("machine", "remove", "m2").stderr
        assert "the quorum needs m2" in shell.run("machine", "drain", "m2").stderr
        assert shell.ok("machine", "remove", "m2") == "m2 (m2): removed\n"
        stage.machine("m2").crash()
        assert voters(shell) == ["m1"]


def test_the_only_voter_hands_its_vote_to_a_standby_that_the_agents_follow() -> None:
    with cluster(2, agents=1) as (stage, shell):
        lead(stage, "m2")
        shell.ok("cluster", "voters", "1")
        stage.world.run(45)
        assert voters(shell) == ["m2"]
        assert "only voter" in shell.run("machine", "remove", "m2", "--force").stderr
        retire(shell, "m2")
        assert voters(shell) == ["m1"]
        start_on(stage, "a1", web="")
        retire(shell, "a1")
        assert stage.where("web") == "m1"


def test_everything_that_cannot_leave_is_named_at_once() -> None:
    with cluster() as (stage, shell):
        stage.put(job="[X-Fleet]\nMachineID=m2")
        start_on(stage, "m2", web="[X-Fleet]\nMachineID=m2", db="StateDirectory=db\n[X-Fleet]\nMachineID=m2")
        stage.machine("m3").crash()
        stage.wait(lambda: stage.state("m3") == "lost")
        output = refusal(shell, "m2")
        assert "the quorum needs m2, because m3 is down" in output
        assert "web.service can run on no other machine" in output and f"can take the volume {DATA}" in output
        assert "pinned to m2: job.service" in output
        assert "m3 is lost" in shell.run("machine", "retire", "m3").stderr
        assert shell.run("machine", "retire", "m2", "--to", "m2").exit_code == 2
        assert "would have no quorum" in shell.run("machine", "remove", "m2", "--force").stderr
        shell.ok("machine", "remove", "m3")
        lead(stage, "m1")
        shell.ok("machine", "remove", "m2", "--force")
        assert voters(shell) == ["m1"]


def test_a_failed_copy_puts_the_machine_back_and_is_reported_until_the_command_is_repeated() -> None:
    with cluster(1, agents=1) as (stage, shell):
        start_database(stage, "a1")
        with mock.patch.object(SimVolumes, "prepare", side_effect=VolumeError("the disk is full")):
            failed = shell.run("machine", "retire", "a1")
        assert failed.exit_code == 1 and "the disk is full" in failed.output
        assert stage.state("a1") == "ready" and stage.where("db") == "a1"
        [trouble] = stage.fleet.do("troubles")["troubles"]
        assert (trouble["summary"], trouble["fix"]) == ("the retirement of a1 has failed", "argosy machine retire a1")
        shell.ok("machine", "drain", "a1", "--no-block", "--reason", "new disks")
        with mock.patch.object(SimVolumes, "prepare", side_effect=VolumeError("the disk is full")):
            assert shell.run("machine", "retire", "a1").exit_code == 1
        assert shell.ask("machine.show", {"machine": "a1"})["drain_reason"] == "new disks"
        retire(shell, "a1")
        assert stage.fleet.data["m1"][DATA] == b"rows" and not stage.fleet.do("troubles")["troubles"]


@pytest.mark.parametrize("moment", ["units", "vote", "removal"])
def test_a_new_leader_finishes_it_without_the_client(moment: str) -> None:
    with cluster(4) as (stage, shell):
        lead(stage, "m1")
        name = voters(shell)[-1]
        start_database(stage, name)
        shell.ok("machine", "retire", name, "--no-block")
        assert "retirement" in shell.ok("cluster", "operations")
        stage.wait(lambda: phase(stage, name) == moment, 60)
        stage.machine("m1").crash()
        stage.world.run(3)
        stage.machine("m1").start()
        stage.wait(lambda: stage.machine(name).failure is not None, 90)
        retire(shell, name)
        assert len(voters(shell)) == 3 and stage.fleet.data[stage.where("db")][DATA] == b"rows"


def test_a_member_of_the_storage_keeps_its_copies_until_three_others_have_them() -> None:
    with World(1, Faults()) as world:
        site = Site(world, 4)
        site.ask("storage.enable", machines=["m1", "m2", "m3"])
        with operating(site.fleet) as shell:
            assert "argosy storage enable --machine m4" in refusal(shell, "m2")
            site.ceph.repair_s = 20
            shell.ok("storage", "enable", "--machine", "m4")
            shell.ok("machine", "retire", "m2", "--no-block")
            world.run(8)
            assert phase(site, "m2") == "storage" and "m2" in site.ceph.files
            assert "m2 is retiring" in refusal(shell, "m3")
            assert "m2 is retiring" in shell.run("machine", "drain", "m2", "--deadline", "1s").stderr
            shell.ok("machine", "undrain", "m2")
            stored = StorageCluster.load(site.fleet.leader().host.raft.view.store.live[CLUSTER].value)
            assert phase(site, "m2") == "canceled" and not any(member.is_emptying for member in stored.members)
            retire(shell, "m2")
            assert site.ceph.files == {"m1", "m3", "m4"} and site.ask("storage.status")["state"] == "healthy"
            assert "argosy storage disable" in refusal(shell, "m3")


def test_names_must_point_elsewhere_and_the_floating_address_moves(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        site = Rented(world, monkeypatch, 1, 1)
        site.enable()
        site.put(web="[X-Argosy]\nPort=http\nRoute=shop.example.com,tls=none")
        site.do("unit.start", "web")
        world.run(3)
        with operating(site.fleet) as shell:
            shell.dns = {"shop.example.com": {address_of("a1")}}
            assert "shop.example.com still resolves to a1" in refusal(shell, "a1")
            shell.ok("machine", "retire", "a1", "--dry-run", "--ignore-dns")
            shell.dns = {"shop.example.com": {ADDRESS}}
            assert site.cloud.holder == "a1"
            assert "from any load balancer" in retire(shell, "a1")
            assert site.cloud.holder == "m1"


def test_volumes_go_only_where_the_disk_has_room_for_them(monkeypatch: pytest.MonkeyPatch) -> None:
    def figures(_: Board, machine: str) -> MachineFigures:
        return MachineFigures(disks=(Disk("/", ("root",), size_bytes=10, free_bytes=6, used=0.4),))

    monkeypatch.setattr(Board, "machine", figures)
    with cluster(1, agents=2) as (stage, shell):
        start_on(stage, "a1", db="StateDirectory=db", mail="StateDirectory=mail")
        stage.fleet.data["a1"].update({DATA: b"rows", "/var/lib/mail": b"mail"})
        assert "no other machine can take the volume /var/lib/mail" in refusal(shell, "a1", "--to", "m1")
        retire(shell, "a1")
        assert set(stage.homes().values()) == {"m1", "a2"}


def test_a_service_whose_secret_was_deleted_is_not_taken_down() -> None:
    with cluster(1, agents=1) as (stage, shell):
        shell.run("secret", "set", "password", stdin=b"sesame")
        start_on(stage, "a1", web="[X-Argosy]\nSecret=password,type=env,target=PASSWORD")
        shell.ok("secret", "delete", "password")
        assert "argosy secret set password" in refusal(shell, "a1")
