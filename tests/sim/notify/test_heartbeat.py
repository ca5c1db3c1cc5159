"""The heartbeat goes on exactly for as long as the cluster could report a problem."""

from __future__ import annotations

import pytest

from actors.leader.monitoring.notifier import STALE_S, Notifier
from argosy.control.troubles.ingress import IngressTroubles
from argosy.host.host_actors import Environment
from argosy_core.rules.notify.heartbeat import BEAT_S
from argosy_core.rules.notify.port import Outcome
from kernel.errors import ArgosyError

from .. import fleet as simulated
from .pager import HEARTBEAT_URL
from .watched import Watched, watched


def calls_in(site: Watched, seconds: float) -> int:
    before = len(site.pager.monitor.attempts)
    site.world.run(seconds)
    return len(site.pager.monitor.attempts) - before


def test_it_writes_nothing_and_keeps_its_url_secret(monkeypatch):
    with watched(monkeypatch) as site:
        site.ask("notify.remove", name="pager")
        site.world.run(5)
        before = site.ask("raft.status")["commit_index"]
        assert calls_in(site, 3 * BEAT_S) == 3
        assert site.ask("raft.status")["commit_index"] == before
        assert site.ask("heartbeat.status")["state"] == "ok" and site.ask("secret.list") == []
        assert not any(HEARTBEAT_URL.encode() in item.value for item in site.stored(b"").values())
        assert site.ask("heartbeat.remove") and not site.ask("heartbeat.remove")
        assert calls_in(site, BEAT_S + 1) == 0 and not [key for key in site.stored(b"") if b"heartbeat" in key]


def test_a_wrong_url_and_an_operator_change_nothing(monkeypatch):
    with watched(monkeypatch) as site:
        site.servers["http://127.0.0.1/SECRET"].outcome = Outcome("the connection was refused")
        for url in ("", "SECRET", "json://127.0.0.1/SECRET", "http://127.0.0.1:SECRET/", "http://127.0.0.1/SECRET"):
            with pytest.raises(ArgosyError, match="heartbeat URL") as refusal:
                site.ask("heartbeat.set", url=url)
            assert "SECRET" not in str(refusal.value)
        token = site.ask("access.grant", name="bob", role="operator", applications=["shop"])["token"]
        for verb in ("heartbeat.set", "heartbeat.remove"):
            with pytest.raises(ArgosyError, match="admin"):
                site.ask(verb, token)
        assert calls_in(site, BEAT_S) == 1


def test_it_outlasts_a_leader_and_stops_with_the_quorum(monkeypatch):
    with watched(monkeypatch, size=3) as site:
        site.pager.note_problem()
        first = site.fleet.leader()
        first.crash(power=True)
        assert calls_in(site, BEAT_S)
        follower = next(one for one in site.fleet.machines if one.alive and one is not site.fleet.leader())
        status = site.send("heartbeat.status", on=follower.name)
        site.wait(lambda: status.done)
        assert status.value["state"] == "ok"
        follower.crash(power=True)
        site.pager.watch("the cluster", lambda: first.alive)
        assert calls_in(site, 125) == 0
        first.start()
        assert calls_in(site, BEAT_S)


def test_it_stops_while_no_target_accepts_an_alarm(monkeypatch):
    with watched(monkeypatch) as site:
        site.pager.target.outcome = Outcome("the connection was refused")
        site.expect_outage()
        site.is_sick = True
        site.world.run(160)
        assert site.ask("heartbeat.status")["state"] == "withheld"
        site.pager.target.outcome = Outcome()
        site.ask("notify.test")
        assert calls_in(site, 10) == 1


@pytest.mark.parametrize("step", [(Notifier, "_read_departures"), (IngressTroubles, "find")], ids=["all", "routes"])
def test_it_stops_while_the_notifier_sees_nothing(monkeypatch, step):
    async def time_out(*_):
        raise TimeoutError

    with watched(monkeypatch) as site:
        site.pager.note_problem()
        monkeypatch.setattr(*step, time_out)
        site.world.run(STALE_S)
        assert calls_in(site, 2 * BEAT_S) == 0


def test_the_doctor_reports_a_monitor_that_refuses(monkeypatch):
    with watched(monkeypatch) as site:
        site.pager.monitor.outcome = Outcome("the server answered with HTTP status 404")
        site.world.run(BEAT_S + 1)
        (problem,) = (one for one in site.ask("doctor")["problems"] if one["id"] == "heartbeat")
        assert "404" in problem["reason"]


def test_a_restored_copy_is_silent_until_it_is_confirmed(monkeypatch):
    with watched(monkeypatch) as site:
        monkeypatch.setattr(simulated, "Environment", lambda _, *rest: Environment("restored", *rest))
        site.pager.note_problem()
        site.machine("m1").crash()
        site.machine("m1").start()
        assert calls_in(site, 2 * BEAT_S) == 0
        assert "argosy ingress confirm" in [one["fix"] for one in site.ask("troubles")["troubles"]]
        assert site.ask("ingress.confirm") == ["the heartbeat"]
        assert calls_in(site, BEAT_S + 1)
