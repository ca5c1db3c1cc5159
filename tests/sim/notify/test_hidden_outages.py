"""Outages that no health check shows, or that no single leader sees for long, raise an alarm too."""

from __future__ import annotations

import pytest

from actors.replica.messages import Propose
from argosy_core.rules.ingress.proxy import Traffic
from argosy_core.rules.notify import delivery
from argosy_core.rules.notify.records import TARGETS, WAITING, Target
from argosy_core.store import commands

from .watched import SITE, Watched, watched


def answer(site: Watched, seconds: int, **statuses: int) -> None:
    """Let the proxies of these machines answer one visitor every second."""
    for _ in range(seconds):
        for machine, status in statuses.items():
            site.proxies[machine].responses[status // 100 - 1] += 1
        site.world.run(1)


def hold_elections(site: Watched, seconds: float, term_s: float) -> None:
    end = site.world.now + seconds
    while site.world.now < end:
        leader = site.fleet.leader()
        site.send("cluster.transfer", on=leader.name)
        site.world.run(term_s)
        assert site.fleet.leader() is not leader


def test_a_site_that_answers_only_errors_is_down_until_it_answers_again(monkeypatch):
    with watched(monkeypatch) as site:
        answer(site, 10, m1=200)
        site.pager.note_problem()
        answer(site, 100, m1=500)
        assert site.titles == [f"outage of {SITE}"] and "only server errors" in site.text
        site.world.run(60)
        assert len(site.titles) == 1, "a lack of visitors resolves nothing"
        answer(site, 45, m1=200)
        assert site.titles[1:] == [f"resolved: outage of {SITE}"]


def test_a_site_that_accepts_requests_and_answers_none_is_down(monkeypatch):
    with watched(monkeypatch) as site:
        proxy = site.proxies["m1"]
        [instance] = proxy.instances(SITE)
        site.pager.note_problem()
        for requests in range(1, 14):
            proxy.counted = {(SITE, instance): Traffic(requests, 0)}
            site.world.run(10)
        assert site.titles == [f"outage of {SITE}"] and "has answered none" in site.text
        proxy.counted = {(SITE, instance): Traffic(13, 1)}
        site.world.run(45)
        assert site.titles[1:] == [f"resolved: outage of {SITE}"]


@pytest.mark.parametrize("kind", ["slow", "canceled"])
def test_uploads_raise_no_alarm(monkeypatch, kind):
    with watched(monkeypatch) as site:
        proxy = site.proxies["m1"]
        [instance] = proxy.instances(SITE)
        for step in range(1, 30):
            requests = min(step, 6)
            slow = Traffic(requests, 0).with_details(received_bytes=step * 50_000)
            abandoned = Traffic(requests, 0).with_details(aborted=requests - 1)
            proxy.counted = {(SITE, instance): slow if kind == "slow" else abandoned}
            site.world.run(5)
        assert site.titles == []


def test_long_polls_raise_no_alarm(monkeypatch):
    with watched(monkeypatch) as site:
        proxy = site.proxies["m1"]
        [instance] = proxy.instances(SITE)
        for polls in range(1, 5):
            proxy.counted = {(SITE, instance): Traffic(5 * polls + polls**2, 5 * polls - 5)}
            site.world.run(50)
        assert site.titles == []


@pytest.mark.parametrize("work", ["window", "deployment"])
def test_errors_during_planned_work_raise_no_alarm_when_no_visitor_follows(monkeypatch, work):
    with watched(monkeypatch) as site:
        if work == "window":
            site.ask("app.maintenance", name="shop", is_on=True)
            answer(site, 40, m1=503)
            site.ask("app.maintenance", name="shop", is_on=False)
        else:
            answer(site, 30, m1=500)
            assert not site.shop.outcome(site.texts(web="2"), replicas=1)
        site.world.run(80)
        assert site.titles == []


@pytest.mark.parametrize("term_s", [8, 35])
def test_elections_do_not_postpone_an_alarm(monkeypatch, term_s):
    with watched(monkeypatch, size=3) as site:
        site.expect_outage()
        site.proxies["m1"].can_connect = False
        hold_elections(site, 125, term_s)
        assert site.titles == [f"outage of {SITE}"] and not site.stored(WAITING)


def test_elections_do_not_postpone_the_repeat_of_an_abandoned_attempt(monkeypatch):
    with watched(monkeypatch, size=3) as site:
        [(key, item)] = site.stored(TARGETS).items()
        abandoned = delivery.begun(Target.load(item.value))
        site.fleet.leader().host.raft.tell(Propose(commands.put(key, abandoned.dump())))
        site.pager.note_problem()
        site.proxies["m1"].can_connect = False
        hold_elections(site, 130, 8)
        assert site.titles == [f"outage of {SITE}"]
