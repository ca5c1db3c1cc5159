"""``argosy cluster takeover`` ends when the sites answer, and not when their containers have started."""

from __future__ import annotations

from itertools import chain, count, repeat
from unittest.mock import Mock

import click
import pytest

from actors.operator.verbs.apps.app import STATUS
from actors.operator.verbs.backups.standby import TAKEOVER_STATUS, Lookup
from argosy.cli.takeover import front_pages
from argosy.cli.takeover.followers import follow_applications
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.sessions import Observation, PageRequest
from argosy_core.rules.standby.takeover import Progress, Row, Stage
from transport.errors import RemoteError

PAGE = PageRequest("shop.test", 8000, "shop.test", "/", "http")
ENDED = Progress("alpha", "bravo", 1.0, 2.0, (Row("shop", Stage.DONE), Row("blog", Stage.STOPPED, "it has no backup")))


@pytest.fixture(autouse=True)
def command_whose_seconds_pass_at_once(monkeypatch):
    monkeypatch.setattr(front_pages, "time", Mock(monotonic=count().__next__))
    with click.Context(click.Command("takeover")):
        yield


def follow(*answers, clone_of=""):
    """Return the rows at the end, and the number of requests. The front page repeats the last of its answers."""
    visits = Mock(side_effect=chain(answers, repeat(answers[-1])))

    def fetch(query, seconds=None):
        command = query.command
        if command.verb == TAKEOVER_STATUS.name:
            return Lookup(progress=ENDED)
        assert command.args["name"] == "shop"
        if command.verb == STATUS.name:
            return Mock(clone_of=clone_of, release=1)
        if not command.args["examined"]:
            return [Subject("db", "", False), Subject("web", "", False, requests=(PAGE,))]
        status = visits()
        seen = Observation(True, statuses={PAGE.route: status} if status else {})
        return [Subject("web", "", False, requests=(PAGE,), seen=seen)]

    session = Mock(timeout=60, try_fetch=fetch)
    return follow_applications(session).rows, visits.call_count


def test_it_waits_while_the_database_behind_a_site_is_starting(capsys):
    assert follow(None, 500, RemoteError("overloaded", "it is busy"), 502, 200) == (ENDED.rows, 5)
    assert "shop: starting: web answers shop.test with status 500" in capsys.readouterr().err


@pytest.mark.parametrize("answer", [302, 401, 404, RemoteError("missing", "unknown application shop")])
def test_a_site_without_a_public_front_page_is_not_waited_for(answer):
    assert follow(answer) == (ENDED.rows, 1)


def test_a_preview_gets_no_request():
    assert follow(500, clone_of="store") == (ENDED.rows, 0)


def test_a_site_that_cannot_be_asked_is_no_success():
    (shop, _), _ = follow(RemoteError("failed", "shop-web.service cannot be observed"))
    assert shop.stage is Stage.FAILED and "cannot be observed" in shop.detail


def test_a_site_that_keeps_failing_is_no_success():
    (shop, blog), _ = follow(503)
    assert shop.stage is Stage.FAILED and "answers shop.test with status 503" in shop.detail
    assert blog == ENDED.rows[1]
