"""What a rehearsal has in common with other operations: a restore cancels it, and ``cluster operations`` lists it."""

from __future__ import annotations

import json
import shlex

import pytest

from argosy.control.call import Call
from kernel.ports.backups import Snapshot

from .theatre import JOB, container, theatre

__all__ = ["theatre"]
MOUNT = "Volume=data:/data\n"
RESTORE = ("volume", "restore", "shop.data", "/backups", "--snapshot", "aaaa", "--yes")


@pytest.fixture
def with_data(theatre):
    theatre.ask("secret.set", {"name": "restic-password", "value": b"x"})
    theatre.write(web=container(more=MOUNT))
    theatre.app("deploy")
    theatre.fleet.data["m1"]["shop.data"] = b"present"
    theatre.fleet.repositories["/backups"] = [(Snapshot("aaaa", "shop.data", 1.0, unsafe=""), b"saved")]
    theatre.publish("2")
    theatre.write(migrate=container(more=MOUNT + JOB))
    return theatre


def listed(theatre):
    return {row["kind"]: row for row in json.loads(theatre.ok("cluster", "operations", "--json"))["operations"]}


def test_a_volume_restore_cancels_the_rehearsal_and_both_say_so(with_data):
    theatre = with_data
    theatre.app("deploy", "--pull", "--rehearse", "--no-block")
    theatre.await_step("deploying the new release")
    restored = theatre.run(*RESTORE)
    assert restored.exit_code == 0, restored.output
    theatre.await_tidy()
    assert (theatre.outcomes(), theatre.production("migrate")) == (["canceled"], [])
    assert theatre.fleet.data["m1"]["shop.data"] == b"saved"
    assert "this cancels rehearsal 1 of shop" in restored.output
    assert "began to restore shop.data" in theatre.run("app", "rehearsals", "shop", "1").output


def test_a_rehearsal_that_begins_between_the_check_and_the_write_of_a_restore_is_canceled(with_data, monkeypatch):
    theatre, transaction, held = with_data, Call.transaction, []

    async def late(call, guards, steps):
        if not held and any(b"volume-operation" in step[1] for step in steps):
            held.append(call)
            await call.actor.sleep(1.0)
        return await transaction(call, guards, steps)

    monkeypatch.setattr(Call, "transaction", late)
    theatre.fleet.command("volume.restore", volume="shop.data", repository="/backups", snapshot="aaaa")
    assert theatre.world.run_until(lambda: bool(held), 5)
    theatre.app("deploy", "--pull", "--rehearse", "--no-block")
    theatre.await_tidy()
    assert theatre.outcomes() == ["canceled"] and theatre.fleet.data["m1"]["shop.data"] == b"saved"


def test_a_running_rehearsal_is_listed_with_the_command_that_cancels_it(theatre):
    theatre.publish("2")
    theatre.app("deploy", "--pull", "--rehearse", "--no-block")
    theatre.await_step("watching")
    row = listed(theatre)["rehearsal"]
    assert (row["subject"], row["cancel"]) == ("shop", "argosy app rehearsals shop --cancel")
    theatre.ok(*shlex.split(row["cancel"])[1:])
    theatre.await_tidy()
    assert not listed(theatre) and "rehearsal of shop: canceled" in theatre.ok("events", "--kind", "operation")


def test_a_clone_is_listed_while_it_is_copied(with_data, monkeypatch):
    async def endless(copy):
        await copy._call.actor.sleep(600)

    theatre = with_data
    monkeypatch.setattr("argosy.control.handlers.clones.copying.Copy._from_source", endless)
    theatre.app("clone", "trial", "--no-block")
    row = listed(theatre)["clone"]
    assert (row["subject"], row["application"], row["volumes"]) == ("trial", "shop", ["shop.data"])
    theatre.ok(*shlex.split(row["cancel"])[1:])
    assert not listed(theatre)
