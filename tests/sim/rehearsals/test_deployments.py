"""``app deploy --rehearse``: its verdicts, and what may happen while it runs."""

from __future__ import annotations

import json
import random

import pytest

from argosy_core.rules.workloads import HealthChanged
from kernel.errors import ArgosyError

from ..apps.shop import exit_with
from ..seeds import few_of
from .theatre import JOB, TEST, container, open_theatre, theatre

__all__ = ["theatre"]
REHEARSE = ("deploy", "--pull", "--rehearse")


def test_a_release_that_passes_goes_live_and_is_the_one_that_a_plain_deployment_makes(theatre):
    theatre.publish("2")
    theatre.write(migrate=container(more=JOB), side=container(more="[X-Argosy]\nRestartWith=web.service\n"))
    output = theatre.app(*REHEARSE, *TEST)
    assert "rehearsal 1 of shop: passed" in output and "release 2 of shop is live" in output
    assert "job: migrate took 1 s" in output and "little is proven about side\n" in output
    web = [(unit.partition("-")[0], version) for unit, version in theatre.started if "web" in unit]
    assert web == [("shop", "1"), ("rehearsal", "1"), ("rehearsal", "2"), ("shop", "2")]
    assert "nothing to change" in theatre.app(*REHEARSE) and "passed rehearsal 1" in theatre.app("releases")
    theatre.await_tidy()


@pytest.mark.parametrize("obstacle", ["clone", "grant"])
def test_nobody_can_reserve_the_names_of_rehearsals(theatre, obstacle):
    if obstacle == "clone":
        (theatre.folder / "mine").mkdir()
        (theatre.folder / "mine/web.container").write_text(container())
        theatre.ok("app", "deploy", theatre.folder / "mine")
        theatre.ok("app", "clone", "mine", "rehearsal")
    else:
        theatre.ask("access.grant", {"name": "other", "role": "operator", "units": ["r*"]})
    theatre.act_as(role="operator", applications=["shop"])
    theatre.publish("2")
    assert "rehearsal 1 of shop: passed" in theatre.app(*REHEARSE)


def test_production_gets_the_rehearsed_image_although_the_tag_moves_and_the_client_is_gone(theatre):
    theatre.publish("2")
    theatre.app(*REHEARSE, "--no-block")
    theatre.publish("bad")
    theatre.await_tidy()
    assert (theatre.outcomes(), theatre.production()) == (["live"], ["1", "2"])


@pytest.mark.parametrize(("version", "said"), [("bad", "web"), ("wrong", "the test in web exited with status 1")])
def test_a_release_that_fails_never_reaches_production(theatre, version, said):
    theatre.publish(version)
    answer = json.loads(theatre.app(*REHEARSE, *TEST, "--json", status=1))
    assert answer["rehearsal"]["verdict"] == "failed" and said in answer["reason"]
    theatre.await_tidy()
    assert theatre.production() == ["1"] and len(theatre.ask("app.releases", {"name": "shop"})) == 1


def test_a_migration_fails_if_an_unchanged_service_notices_the_damage_later(theatre):
    def report(status: str) -> None:
        for unit, shim in theatre.machines["m1"].place.shims.items():
            if unit.endswith("-web.service") and (status == "healthy" or unit.startswith("rehearsal")):
                shim.emit(HealthChanged(status, "no such column"))

    def on_start(unit: str, version: str) -> bool:
        delay, status = (25, "unhealthy") if "migrate" in unit else (0.5, "healthy")
        theatre.world.call_later(delay, lambda: report(status))
        return False

    theatre.crashes = on_start
    theatre.write(web=container(more="HealthCmd=check\nHealthInterval=10s\n"))
    theatre.app("deploy")
    theatre.write(migrate=container(more=JOB))
    assert "no such column" in theatre.app(*REHEARSE, status=1)
    assert (theatre.outcomes(), theatre.production("migrate")) == (["failed"], [])


def test_a_service_fails_that_crashes_after_some_seconds_and_is_restarted(theatre):
    theatre.write(web=container(more="[Service]\nRestart=always\n"))
    theatre.app(*REHEARSE, "--no-block")
    theatre.await_step("watching")
    shim = theatre.machines["m1"].place.shims[theatre.started[-1][0]]
    exit_with(1, shim, shim.main)
    theatre.await_tidy()
    assert theatre.outcomes() == ["failed"] and "was restarted" in theatre.runs()[0]["reason"]


def test_a_new_image_without_a_digest_proves_nothing(theatre):
    theatre.write(web=container("localhost/web:2"))
    assert "production may get another image" in theatre.app("deploy", "--rehearse", status=1)


@pytest.mark.parametrize("returns", [False, True])
def test_the_loss_of_a_machine_rejects_no_image(tmp_path, returns):
    with open_theatre(tmp_path, 3) as theatre:
        victim = next(one for one in theatre.fleet.machines[1:] if one is not theatre.fleet.leader())
        theatre.write(web=container(more=f"[X-Fleet]\nMachineID={victim.name}\n"))
        theatre.app("deploy")
        theatre.publish("wrong")
        theatre.app("update", *TEST, "--no-block")
        theatre.await_step("watching" if returns else "deploying the new release")
        victim.crash()
        if returns:
            victim.start()
        theatre.wait(lambda: theatre.outcomes() != [None], 200)
        assert (theatre.outcomes(), theatre.states()) == (["inconclusive"], ["new"]), theatre.runs()


def test_nothing_is_proven_if_the_live_release_fails_in_the_clone(theatre):
    theatre.crashes = lambda unit, version: unit.startswith("rehearsal")
    theatre.publish("2")
    assert "the live release does not work in a sealed clone either" in theatre.app(*REHEARSE, status=1)
    assert (theatre.outcomes(), theatre.production()) == (["inconclusive"], ["1"])


def test_a_test_that_the_live_release_fails_too_is_inconclusive_until_a_release_passes_it(theatre):
    theatre.publish("wrong1")
    theatre.app("deploy", "--pull")
    theatre.publish("wrong2")
    assert "log: web: -c check" in theatre.app(*REHEARSE, *TEST, status=1)
    theatre.publish("3")
    theatre.app(*REHEARSE, *TEST)
    theatre.await_tidy()
    assert theatre.outcomes() == ["inconclusive", "live"]


def test_canaries_are_promoted_only_in_the_clone(theatre):
    theatre.write(**{"api@": container(more="[X-Argosy]\nReplicas=2\nUpdate=canary 1, monitor 1s\n")})
    theatre.app("deploy")
    theatre.publish("2")
    assert "has healthy canaries" in theatre.app(*REHEARSE)
    theatre.await_step("promote")


@pytest.mark.parametrize("action", ["cancel", "deploy", "remove the clone", "revoke"])
def test_an_interrupted_rehearsal_deploys_nothing_and_leaves_nothing(theatre, action):
    theatre.act_as(role="operator", applications=["shop"])
    theatre.publish("2")
    theatre.app(*REHEARSE, "--no-block")
    assert "is under way" in theatre.app(*REHEARSE, status=1)
    theatre.await_step("deploying the new release")
    if action == "cancel":
        theatre.app("rehearsals", "--cancel")
    elif action == "deploy":
        theatre.publish("3")
        theatre.app("deploy", "--pull")
    elif action == "revoke":
        theatre.ask("access.revoke", {"name": "someone"})
    else:
        theatre.ask("app.remove", {"name": theatre.ask("app.rehearsals", {"name": "shop"})["clone"]})
    theatre.await_tidy()
    assert theatre.outcomes() == ["canceled" if action in ("cancel", "deploy") else "inconclusive"]
    assert "2" not in theatre.production()


def test_wrong_requests_begin_nothing(theatre):
    theatre.publish("2")
    assert "needs --rehearse" in theatre.app("deploy", *TEST, status=2)
    assert "has no service api" in theatre.app(*REHEARSE, "--test", "api", "true", status=1)
    assert "is empty" in theatre.app(*REHEARSE, "--test", "web", "", status=2)
    assert "without --rehearse" in theatre.app(*REHEARSE, "--name", "other", status=1)
    assert "no backups of shop are set up" in theatre.app(*REHEARSE, "--backup", status=1)
    assert "no backups of shop are set up" in theatre.app("backup", "--verify", "weekly", status=1)
    for options in (("--every", "often"), ("--every", ""), ("--every", "2001-01-01"), ("--min-age", "infinity")):
        theatre.app("update", *options, status=2)
    files = [{"name": "shop-web.service", "content": container("x:2", "[X-Argosy]\nApplication=shop\n")}]
    with pytest.raises(ArgosyError, match="has not passed"):
        theatre.ask("app.deploy", {"name": "shop", "files": files, "rehearsal": 1})
    assert theatre.ask("app.rehearsals", {"name": "shop"}) == {}


def test_an_operator_gains_no_right(theatre):
    theatre.publish("wrong")
    assert "log: " in theatre.app(*REHEARSE, *TEST, status=1)
    theatre.act_as(role="operator", applications=["shop"])
    assert "check" not in theatre.app("rehearsals", "1")
    assert "administrator" in theatre.app("backup", "--verify", "now", status=1)
    theatre.publish("2")
    assert "administrators" in theatre.app(*REHEARSE, "--backup", status=1)
    assert "is live" in theatre.app(*REHEARSE, *TEST)
    theatre.write(web=container(more="Volume=/etc:/host\n"))
    assert "administrator" in theatre.app(*REHEARSE, status=1)
    assert len(theatre.runs()) == 2


@pytest.mark.parametrize("seed", few_of(range(24), 0))
def test_a_new_leader_finishes_the_run_and_makes_at_most_one_release(tmp_path, seed):
    with open_theatre(tmp_path, 3, seed) as theatre:
        theatre.publish(version := "bad" if seed % 3 == 2 else "2")
        theatre.app(*REHEARSE, *TEST, "--no-block")
        theatre.world.run(random.Random(seed).uniform(0, 30))
        leader = next(one for one in theatre.fleet.machines if one.host.raft.view.leads)
        leader.crash(power=False)
        theatre.world.run(3)
        leader.start()
        theatre.world.run(5)
        theatre.await_tidy()
        expected = (["failed"], ["1"]) if version == "bad" else (["live"], ["1", "2"])
        assert (theatre.outcomes(), theatre.production()) == expected, theatre.runs()
