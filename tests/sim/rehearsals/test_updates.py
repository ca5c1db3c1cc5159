"""``app update``: which images it takes, when it holds back, and what it tells."""

from __future__ import annotations

import pytest

from actors.replica.messages import Propose
from actors.storage.upkeep import VolumeUpkeep
from argosy_core.rules.apps.rehearsals.records import REHEARSALS
from argosy_core.rules.images import names
from argosy_core.rules.images.manifest import digest_of
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, Phase, StorageCluster
from argosy_core.store import commands

from ..files.site import stored
from .theatre import DB, TEST, URL, WEB, container, theatre

__all__ = ["theatre"]
OFTEN = ("--every", "*:*:0/10")


def test_an_update_is_the_release_that_pull_would_make(theatre):
    fixed = container(f"{WEB}@{digest_of(b'1')}", "[X-Argosy]\nRestartWith=web.service\n")
    theatre.write(fixed=fixed)
    theatre.app("deploy")
    theatre.publish("2")
    assert theatre.states() == ["fixed", "new"] and not stored(theatre, REHEARSALS)
    assert "release 3 of shop is live" in theatre.app("update", *TEST)
    assert (theatre.production(), theatre.production("fixed")) == (["1", "2"], ["1", "1"])
    assert "nothing to change" in theatre.app("deploy", "--pull") and "no image to update" in theatre.app("update")


def test_a_schedule_waits_for_the_age_of_each_digest_and_notifies_once(theatre):
    theatre.ask("notify.add", {"url": URL, "name": "hook"})
    theatre.app("update", *OFTEN, "--min-age", "1min", *TEST)
    for version in ("withdrawn", "2"):
        theatre.publish(version)
        theatre.world.run(50)
        assert (theatre.states(), theatre.runs()) == (["waiting"], [])
    theatre.wait(lambda: theatre.outcomes() == ["live"], 100)
    theatre.app("update", *OFTEN, "--min-age", "0")
    theatre.publish("wrong")
    theatre.world.run(100)
    assert (theatre.outcomes(), theatre.production(), theatre.states()) == (
        ["live", "failed"],
        ["1", "2"],
        ["rejected"],
    )
    assert theatre.hook.titles == ["Argosy: updated shop", "Argosy: stopped update of shop"]
    assert "has failed its rehearsal" in theatre.run("doctor").output
    theatre.app("update", "--every", "never")
    theatre.publish("3")
    theatre.world.run(30)
    assert len(theatre.runs()) == 2


@pytest.mark.parametrize("command", [("update", *TEST), ("deploy", "--pull")])
def test_what_a_person_has_rolled_back_is_not_taken_again(theatre, command):
    theatre.publish("2")
    theatre.app(*command)
    theatre.app("rollback")
    assert "release 2 had it" in theatre.app("update", *TEST)
    theatre.app("releases", "--keep", "2")
    theatre.write(other=container())
    theatre.app("deploy")
    assert theatre.states() == ["current", "rejected"]


def test_a_release_that_fails_only_in_production_is_notified_once_and_not_repeated(theatre):
    theatre.ask("notify.add", {"url": URL, "name": "hook"})
    theatre.crashes = lambda unit, version: (unit, version) == ("shop-web.service", "2")
    theatre.publish("2")
    assert "release 2 of shop was rolled back" in theatre.app("update", *TEST, status=1)
    theatre.world.run(40)
    assert (theatre.states(), theatre.hook.titles) == (["rejected"], ["Argosy: failed release of shop"])


def test_an_unchecked_service_holds_the_update_with_one_notification(theatre):
    theatre.ask("notify.add", {"url": URL, "name": "hook"})
    theatre.publish("2")
    theatre.app("update", *OFTEN)
    theatre.world.run(80)
    assert "neither a health check nor a test checks web" in theatre.app("update", status=1)
    theatre.world.run(5)
    assert (theatre.outcomes(), theatre.production(), len(theatre.hook.titles)) == (["held"] * 2, ["1"], 1)
    theatre.app("update", *OFTEN, *TEST)
    theatre.wait(lambda: theatre.outcomes()[-1] == "live")


def test_a_major_version_is_held_and_the_other_images_follow(theatre):
    theatre.publish("pg15", DB, PG_MAJOR="15")
    theatre.write(db=container(DB))
    theatre.app("deploy")
    theatre.publish("pg16", DB, PG_MAJOR="16")
    theatre.publish("2")
    assert "major version from 15 to 16" in theatre.app("update", *TEST, status=1)
    assert theatre.production() == ["1"]
    theatre.app("update", *TEST)
    assert (theatre.production(), theatre.production("db")) == (["1", "2"], ["pg15"])


def test_a_local_volume_without_backups_holds_the_update(theatre):
    theatre.write(web=container(more="Volume=data:/data\n"))
    theatre.app("deploy")
    theatre.publish("2")
    assert "no way back for shop.data; set up backups" in theatre.app("update", *TEST, status=1)


def test_an_update_needs_snapshots_of_one_moment_and_is_tried_again(theatre, monkeypatch):
    async def apart(*args):
        return await take(*args) or "they are not of one moment"

    storage = StorageCluster("f", Phase.READY, external_monitors=("ceph:3300",), external_room=16 << 30)
    for key, value in ((key_of(SECRETS, CLIENT_KEY), b"key"), (CLUSTER, storage.dump())):
        theatre.machines["m1"].host.raft.ask(Propose(commands.put(key, value)), block=False)
    theatre.write(web=container(more="Volume=data:/data\n[X-Argosy]\nVolumeStorage=data block size=256M\n"))
    theatre.app("deploy")
    theatre.publish("2")
    take = VolumeUpkeep._take
    with monkeypatch.context() as patch:
        patch.setattr(VolumeUpkeep, "_take", apart)
        assert "could not be used for a rollback" in theatre.app("update", *TEST, status=1)
    assert "2" not in theatre.production()
    theatre.app("update", *TEST)
    theatre.app("rollback", "--data")
    assert theatre.production()[-2:] == ["2", "1"]


def test_an_update_that_is_rolled_back_during_its_release_is_rejected(theatre):
    theatre.publish("2")
    theatre.app("update", *TEST, "--no-block")
    theatre.await_step("to production")
    theatre.app("rollback")
    theatre.await_tidy()
    assert (theatre.outcomes(), theatre.states()) == (["rolled-back"], ["rejected"])


def test_a_tag_that_is_pushed_to_the_cluster_is_followed(theatre):
    theatre.write(web=container("mine:main"))
    for layer, command in ((b"1", ("deploy",)), (b"2", ("update", *TEST))):
        image = names.pinned("mine:main", theatre.push("mine:main", layer)["digest"])
        theatre.engines["m1"].images[names.local_name(image)] = LocalImage("")
        theatre.app(*command)
        assert image in theatre.ok("unit", "cat", "shop-web")


def test_an_update_keeps_what_was_scaled_or_stopped_by_hand(theatre):
    theatre.write(**{"api@": container(more="[X-Argosy]\nReplicas=1\n")})
    theatre.app("deploy")
    theatre.app("scale", "api=2")
    theatre.publish("2")
    update = ("update", *TEST, "--test", "api", "check")
    theatre.app(*update)
    assert theatre.production("api@2") == ["1", "2"]
    theatre.publish("3")
    theatre.app(*update, "--no-block")
    theatre.await_step("deploying the new release")
    theatre.app("stop", "web")
    theatre.await_tidy()
    assert "stopped by hand" in theatre.runs()[-1]["reason"] and theatre.production() == ["1", "2"]


def test_a_scheduled_update_gives_way_to_a_rehearsed_deployment(theatre):
    theatre.publish("2")
    theatre.app("update", *OFTEN, *TEST)
    theatre.await_step("deploying the new release")
    theatre.publish("3")
    theatre.app("deploy", "--pull", "--rehearse")
    theatre.await_tidy()
    assert (theatre.outcomes(), theatre.production()) == (["canceled", "live"], ["1", "3"])


def test_a_schedule_has_the_rights_of_whoever_enabled_it(theatre):
    theatre.ask("notify.add", {"url": URL, "name": "hook"})
    theatre.act_as(role="operator", applications=["shop"])
    theatre.app("update", *OFTEN, *TEST)
    theatre.publish("2")
    theatre.wait(lambda: theatre.outcomes() == ["live"])
    assert theatre.ask("app.releases", {"name": "shop"})[-1]["who"] == "someone"
    theatre.relay = theatre.ask
    assert "who has another role" in theatre.app("update", status=2)
    theatre.ask("access.revoke", {"name": "someone"})
    theatre.world.run(1)  # a search may be under way
    theatre.publish("3")
    theatre.world.run(50)
    assert theatre.production() == ["1", "2"] and len(theatre.hook.titles) == 2
    assert "the access of someone was revoked" in theatre.run("doctor").output


def test_a_silent_registry_is_an_error_and_a_removed_application_loses_its_schedule(theatre):
    theatre.engines["m1"].registry.clear()
    assert all("does not answer" in theatre.app("update", *more, status=1) for more in ((), ("--check",)))
    theatre.app("update", *OFTEN)
    theatre.app("remove")
    theatre.wait(lambda: not stored(theatre, REHEARSALS))
