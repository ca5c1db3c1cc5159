"""The order of a round, and the patience of the second test."""

from __future__ import annotations

from argosy_core.rules.deploy.arrivals import Arrival, Condition, SecondTest
from argosy_core.rules.updates.order import Burden, Standing, canary_first, leader_last

DATABASE = Standing(Burden.DATABASE, Burden.DATABASE, takes_databases=True)
UPLOADS = Standing(Burden.VOLUMES, Burden.VOLUMES, takes_databases=True)
WEB = Standing(Burden.SERVICES, Burden.SERVICES, takes_databases=True)


def test_the_canary_can_take_the_database_which_follows_it():
    standings = {"no-docker": Standing(), "db": DATABASE, "uploads": UPLOADS, "web": WEB}
    assert canary_first(list(standings), standings) == ["web", "db", "uploads", "no-docker"]


def test_a_database_that_cannot_move_comes_after_the_second_test():
    standings = {"db": DATABASE._replace(movable=Burden.NOTHING), "web": WEB, "api": WEB}
    assert canary_first(list(standings), standings) == ["web", "api", "db"]


def test_the_leader_is_last_unless_a_database_would_move_twice():
    assert leader_last("abc", {"a": DATABASE, "b": WEB, "c": WEB}, "b") == ["c", "a", "b"]
    assert leader_last("abc", {"a": DATABASE, "b": WEB, "c": DATABASE}, "b") == ["b", "a", "c"]


def arrival(unit, condition, restarts=0):
    return Arrival(unit, "m1", condition, "", limit_s=300.0, restarts=restarts)


def test_a_client_may_crash_until_its_database_has_been_back_for_a_while():
    test = SecondTest()
    web = arrival("web", Condition.BROKEN)
    starting = [arrival("db", Condition.STARTING), web]
    healthy = [arrival("db", Condition.HEALTHY), web]
    test.observe(starting, 0)
    assert not test.failures(starting, 200)
    assert not test.observe([arrival("db", Condition.STARTING)._replace(is_ready=True), web], 200)
    assert test.observe(healthy, 205) == ["db"]
    assert not test.failures([web], 270)
    assert test.failures([web], 285) == [web]


def test_a_service_that_keeps_restarting_fails_although_it_is_always_seen_up():
    test = SecondTest()
    for restarts in range(32):
        seen = [arrival("web", Condition.STARTING, restarts)._replace(is_ready=True)]
        assert not test.observe(seen, restarts * 10)
    assert test.failures(seen, 310) == seen
