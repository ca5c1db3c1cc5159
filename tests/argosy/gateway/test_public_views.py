"""The calls of the page on the open port: visitors share them, and they are limited."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from actors.operator.command import Command
from argosy.gateway.page_calls import Reply
from argosy.gateway.public_views import CALLS_MAX, SHARED_S, PublicViews
from argosy.gateway.web import Page, PageRequest
from argosy_core.rules.events.rows import EventRow


class Visitors:
    """They call a control actor that answers on demand."""

    def __init__(self) -> None:
        self.now = 0.0
        self.asked: list[Callable[[Any, BaseException | None], None]] = []
        self.replies: list[Reply] = []
        self.views = PublicViews(self, lambda: self.now)

    def ask_back(self, _: Command, then: Callable[[Any, BaseException | None], None]) -> None:
        self.asked.append(then)

    def call(self, verb: str, **args: Any) -> None:
        self.views.get(Command(verb, args), self.replies.append)


def test_visitors_share_an_answer_for_a_moment() -> None:
    visitors = Visitors()
    visitors.call("unit.page")
    visitors.call("unit.page")
    visitors.asked.pop()({"rows": []}, None)
    visitors.call("unit.page")
    assert visitors.replies == [Reply(200, b'{"rows":[]}')] * 3 and not visitors.asked
    visitors.now += SHARED_S
    visitors.call("unit.page")
    assert len(visitors.asked) == 1


def test_calls_at_once_are_limited() -> None:
    visitors = Visitors()
    for offset in range(CALLS_MAX + 1):
        visitors.call("unit.page", offset=offset)
    assert len(visitors.asked) == CALLS_MAX and [reply.status for reply in visitors.replies] == [429]
    visitors.asked.pop()(None, TimeoutError())
    visitors.call("machine.page")
    assert len(visitors.asked) == CALLS_MAX


def test_events_are_shown_without_what_programs_have_said() -> None:
    said = "curl: (22) https://monitor:hunter2@db/health"
    causes = [("health", "health"), ("restarted", "oom-kill"), ("activating", ""), ("volume", "failed")]
    rows = [EventRow(1, 1.0, kind, "db.service", "m1", kind, reason=said, cause=cause) for kind, cause in causes]
    visitors = Visitors()
    visitors.call("events")
    visitors.asked.pop()({"rows": msgspec.to_builtins(rows), "revision": 1, "more": False}, None)
    answer = json.loads(visitors.replies[0].body)
    assert [row["reason"] for row in answer["rows"]] == ["its health check failed", "it ran out of memory", "", ""]
    assert answer["revision"] == 1


def test_a_visitor_cannot_make_a_voter_collect_figures() -> None:
    visitors = Visitors()
    visitors.call("figures.series", app="shop", points=1440)
    assert not visitors.asked and visitors.replies[0].status == 403


@pytest.mark.parametrize("path", ["/ui/v1/events", "/ui/v1/unit"])
def test_the_routes_of_the_last_release_have_the_same_limit(path: str) -> None:
    visitors, statuses = Visitors(), []
    for number in range(CALLS_MAX + 1):
        query = f"since={number}&name=web@{number}"
        request = Mock(path=path, query=query, answer=lambda status, *_, **__: statuses.append(status))
        PageRequest(Page(Mock(), Mock(), visitors.views), request)._identified(True, None)
    assert len(visitors.asked) == CALLS_MAX and statuses == [429]
