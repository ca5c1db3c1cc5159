"""A reboot that a script or an update agent has announced raises no alarm, unless it goes wrong."""

from __future__ import annotations

import pytest

from actors.machine import ShutDown
from argosy_core.rules.storage.status import STATUS, Health, MemberStatus, StorageStatus
from argosy_core.rules.troubles import planned
from argosy_core.store import locks
from kernel.sim import Faults, World

from ..storage.volume_site import VolumeSite
from .pager import Pager
from .senders import add_senders
from .test_outages import ON_AGENT
from .watched import SITE, watched

SCRIPT = {"machine": "a1"}
#: Zincati and locksmith do not use the machine's name.
UPDATE_AGENT = {"machine": "0123456789abcdef", "by": locks.FLEET_LOCK}


@pytest.mark.parametrize("holder", [SCRIPT, UPDATE_AGENT], ids=["script", "update agent"])
def test_a_reboot_with_the_lock_is_planned(monkeypatch, holder):
    with watched(monkeypatch, agents=1, more=ON_AGENT) as site:
        machine = site.machine("a1")
        site.ask("lock.acquire", **holder)
        machine.host.system.find("machine").ask(ShutDown(10.0), block=False)
        site.world.run(15)
        machine.crash(power=True)
        site.world.run(70)
        site.ask("lock.release", force=True, **holder)  # This may happen at boot, before Argosy has started.
        site.world.run(35)
        assert not site.serves()
        machine.start()
        site.world.run(60)
        assert site.serves() and site.titles == []


@pytest.mark.parametrize("holder", [{"machine": "m1"}, UPDATE_AGENT], ids=["another machine", "update agent"])
def test_the_lock_excuses_no_crash_of_another_machine(monkeypatch, holder):
    with watched(monkeypatch, agents=1, more=ON_AGENT) as site:
        site.ask("lock.acquire", **holder)
        site.expect_outage()
        site.machine("a1").crash(power=True)
        site.wait(lambda: "a1 is lost" in site.text and SITE in site.titles[0], 70)


def test_a_holder_that_stays_away_is_reported_with_its_lock(monkeypatch):
    monkeypatch.setattr(locks, "DEADLINE_S", 80)
    with watched(monkeypatch, agents=1, more=ON_AGENT) as site:
        site.ask("lock.acquire", **SCRIPT)
        site.machine("a1").crash(power=True)
        site.world.run(80)
        site.pager.note_problem()
        site.wait(lambda: site.titles, 60)
        assert site.titles[0].startswith(f"outage of {SITE}; lost machine a1") and "beyond its deadline" in site.text


def test_the_storage_may_repair_itself_for_a_while_after_a_drain(monkeypatch):
    monkeypatch.setattr(planned, "DEGRADED_S", 150.0)
    with World(1, Faults()) as world:
        servers = []
        site = VolumeSite(world, size=1, before=lambda fleet: servers.append(add_senders(fleet)))
        target = Pager(site.fleet, servers[0]).target
        site.fleet.do("machine.drain", machine="m1", no_block=True)
        site.store(STATUS, StorageStatus(Health.DEGRADED, members=(MemberStatus("m1", "m1"),)))
        world.run(20)
        site.fleet.do("machine.undrain", machine="m1")
        world.run(20)
        site.store(STATUS, StorageStatus(Health.REPAIRING, members=(MemberStatus("m1", "m1", is_up=True),)))
        world.run(120)
        assert target.titles == []
        world.run(40)
        assert "is rebuilding replicas" in target.messages[0].body
