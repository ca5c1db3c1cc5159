"""A read that times out ends neither ``app clone`` nor the copy, and a failed copy says why."""

from __future__ import annotations

import pytest

from actors.operator.verbs.apps.clone import Clone
from actors.replica.messages import NO_LEADER, ReplicaError
from argosy.control.call import Call
from argosy.control.handlers.clones import api, copying, planning
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase
from argosy_core.rules.records import key_of
from argosy_core.store import commands
from kernel.errors import Failed
from kernel.sim import Faults, World

from ..shell import in_front_of
from .site import CloneSite, with_volume


def slow_read() -> ReplicaError:
    return ReplicaError(NO_LEADER, "no quorum confirmed the read in time")


def fail_reads(patch: pytest.MonkeyPatch, is_slow) -> None:
    """Let the linearizable reads of commands time out while ``is_slow(call, function)`` holds."""
    read = Call.read

    async def maybe_slow(call, function, linearizable=True):
        if linearizable and is_slow(call, function):
            raise slow_read()
        return await read(call, function, linearizable)

    patch.setattr(Call, "read", maybe_slow)


def copy_calls(patch: pytest.MonkeyPatch) -> list[Call]:
    """Collect the contexts in which copies run."""
    calls, run = [], copying.Copy.run

    def noting(copy):
        calls.append(copy._call)
        return run(copy)

    patch.setattr(copying.Copy, "run", noting)
    return calls


def deploy(site: CloneSite, kind: str = "local") -> None:
    site.deploy({"db": with_volume(kind)})
    site.write("shop-db", "shop.data", b"rows")


@pytest.mark.parametrize("verb", ["app.clone", "app.clone-status", "app.status"])
def test_the_command_repeats_a_slow_read(site, verb):
    deploy(site)
    with in_front_of(site.fleet) as shell:

        def relay(name, args):
            if name == verb:
                shell.relay = shell.ask
                raise slow_read()
            return shell.ask(name, args)

        shell.relay = relay
        assert "trial is running" in shell.ok("app", "clone", "shop", "trial")
        assert shell.relay == shell.ask and site.data()["trial.data"] == b"rows"


def test_the_copy_survives_although_each_kind_of_read_times_out_once(monkeypatch):
    with World(1, Faults()) as world:
        site = CloneSite(world, has_storage=True)
        deploy(site, "block")
        calls, reads = copy_calls(monkeypatch), set()

        def is_slow(call, function):
            if call not in calls or function.__code__ in reads:
                return False
            reads.add(function.__code__)
            return True

        fail_reads(monkeypatch, is_slow)
        site.ask("app.clone", name="shop", clone="trial")
        site.wait(lambda: site.clone_record().phase is not ClonePhase.COPYING, 200)
        assert site.clone_record().phase is ClonePhase.READY, site.clone_record().reason
        assert site.data()["trial.data"] == b"rows" and len(reads) > 1


def test_the_copy_waits_for_a_minute_without_a_quorum(site, monkeypatch):
    deploy(site)
    calls, until = copy_calls(monkeypatch), site.world.now + 60
    fail_reads(monkeypatch, lambda call, _: call in calls and site.world.now < until)
    site.ask("app.clone", name="shop", clone="trial")
    site.wait(lambda: site.clone_record().phase is not ClonePhase.COPYING, 90)
    assert site.clone_record().phase is ClonePhase.READY, site.clone_record().reason


def test_the_copy_of_a_backup_begins_although_the_read_after_its_record_is_slow(site, monkeypatch):
    deploy(site)
    plans, started = [], []

    async def keep_plan(call, clone, plan):
        plans.append(plan)

    async def record_only(call, clone, *_):
        await call.transaction([], [commands.put(key_of(CLONES, "trial"), clone.record.dump())])
        return Clone("trial", clone.record)

    async def run(copy):
        started.append(copy)

    monkeypatch.setattr(planning, "for_backup", keep_plan)
    monkeypatch.setattr(api, "_of_source", record_only)
    monkeypatch.setattr(copying.Copy, "run", run)
    monkeypatch.setattr("argosy.control.handlers.clones.removal._interruption", lambda *_: _nothing())
    inventory = site.ask("app.backup-inventory", name="shop")
    clone_id = site.ask("app.clone", name="shop", clone="trial")["record"]["id"]
    slow = []

    def is_slow(call, _):
        if site.clone_record().copier and not slow:
            slow.append(call)
            return True
        return False

    fail_reads(monkeypatch, is_slow)
    site.ask("app.clone-fill", name="trial", id=clone_id, inventory=inventory, repository="/backups", backups={})
    assert slow and len(started) == 1 and site.clone_record().notes == tuple(plans[0].notes)


async def _nothing() -> str:
    return ""


def test_the_status_has_the_cause_although_it_could_not_be_stored_at_once(site, monkeypatch):
    deploy(site)
    calls, failed = copy_calls(monkeypatch), []

    async def fail(copy):
        failed.append(site.world.now)
        raise Failed("the disk is full")

    monkeypatch.setattr(copying.Copy, "_from_source", fail)
    fail_reads(monkeypatch, lambda call, _: call in calls and failed and site.world.now < failed[0] + 20)
    site.ask("app.clone", name="shop", clone="trial")
    assert site.ended() == "it could not be made: the disk is full"
    with in_front_of(site.fleet) as shell:
        assert "the disk is full" in shell.run("app", "status", "trial").output
