"""DNS records that follow the healthy machines, and what status says about a name."""

from __future__ import annotations

import pytest

from actors.operator.verbs.apps.app import Site
from argosy.cli.apps import sites
from argosy.cli.doctor.examination import Examination
from argosy_core.rules.steering.records import STEERING
from argosy_core.rules.troubles.report import Check
from kernel.errors import BadRequest, Failed
from kernel.sim import Faults, World

from ...mock_session import mock_session
from ..ingress.edge import file
from .cloud import ADDRESS, TOKEN, Rented

NAME, M1, A1 = "shop.test", "203.0.113.1", "203.0.113.101"


@pytest.fixture
def pair(monkeypatch):
    with World(1, Faults()) as world:
        yield Rented(world, monkeypatch, 1, 1)


def hand_over(pair, **more):
    options = {"names": [NAME], "zones": ["test"], "provider": "rfc2136", "credentials": TOKEN, "ttl": 10}
    return pair.ask("ingress.dns.enable", **options | more)


def test_the_change_is_shown_first_and_records_follow_a_failure_and_a_return(pair):
    records = pair.cloud.records
    records[NAME] = ("192.0.2.9",)
    (shown,) = hand_over(pair, dry_run=True)["records"]
    assert (list(shown["before"]), list(shown["after"])) == (["192.0.2.9"], [M1, A1])
    assert records[NAME] == ("192.0.2.9",) and not pair.stored(STEERING)
    hand_over(pair)
    assert records[NAME] == (M1, A1)
    pair.machine("a1").crash()
    pair.wait(lambda: records[NAME] == (M1,), 12)
    pair.machine("a1").start()
    pair.wait(lambda: records[NAME] == (M1, A1))
    pair.do("unit.stop", "argosy-ingress")
    pair.until()
    pair.world.run(10)
    assert records[NAME]
    assert pair.ask("ingress.dns.disable") == [NAME] and not pair.stored(STEERING)


def test_a_drained_machine_serves_until_its_record_has_expired(pair):
    hand_over(pair)
    pair.send("machine.drain", machine="a1")
    pair.wait(lambda: pair.cloud.records[NAME] == (M1,))
    pair.world.run(10)
    assert "a1" in pair.where("argosy-ingress")
    pair.wait(lambda: pair.where("argosy-ingress") == "m1", 15)


def test_expired_credentials_are_reported_without_a_failover(pair):
    hand_over(pair)
    pair.cloud.tokens = set()
    pair.world.run(65)
    assert "rejects" in pair.troubles()["records"]["reason"]


def test_what_could_not_work_is_refused(pair):
    for wrong in ({"names": ["shop.other"]}, {"names": ["a b.test"]}, {"names": []}, {"ttl": 0}, {"credentials": ""}):
        with pytest.raises(BadRequest):
            hand_over(pair, **wrong)
    pair.cloud.records[NAME] = (M1, "2001:db8::9")
    with pytest.raises(Failed, match="public-ipv6=ADDRESS"):
        hand_over(pair)
    pair.ask("machine.metadata", machine="a1", metadata={"public-ipv6": "2001:db8::2", "public-ipv4": "192.0.2.2"})
    hand_over(pair)
    assert pair.cloud.records[NAME] == ("192.0.2.2", "2001:db8::2", M1)


def test_status_and_the_doctor_say_whether_visitors_follow(pair, monkeypatch):
    zone = {"m1": {M1}, "a1": {A1}, M1: {M1}, A1: {A1}}
    monkeypatch.setattr(sites, "look_up", lambda names: {name: zone[name] for name in names if name in zone})
    monkeypatch.setattr("argosy.cli.apps.visitors.is_loopback", lambda host: False)
    monkeypatch.setattr("argosy.control.handlers.traffic.ingress_visitors.peer_host", lambda record: record.name)
    session = mock_session(identity=lambda: None, reached_at=dict)
    session.try_call = lambda command, seconds=0: pair.ask(command.verb, **command.args)
    pair.ask("unit.submit", files=[file("web", f"Route={NAME},tls=none")])
    pair.do("unit.start", "web")
    pair.wait(pair.routes)

    def note(*addresses):
        zone[NAME] = set(addresses)
        site = Site(f"http://{NAME}/", NAME, "none", "", [])
        sites.note_visitors(session, [site])
        report = Examination(session, [Check.NETWORK]).run()
        assert not report.problems
        assert report.notes.get(Check.NETWORK, []) == ([f"{NAME}: {site.visitors}"] if site.visitors else [])
        return "\n".join(sites.lines([site])[1:])

    assert "one fixed machine, m1" in note(M1)
    assert "leads to a1, m1, and nobody maintains" in note(M1, A1)
    assert "cannot tell" in note("192.0.2.80") and "cannot tell" in note()
    pair.enable()
    assert note(ADDRESS) == ""
    assert "also leads to m1" in note(ADDRESS, M1)
    hand_over(pair)
    assert "after their TTL" in note(M1, A1)
