"""The calls of the page on the open port: visitors share them, they are limited, and they name no sites."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import msgspec

from actors.operator.command import Command
from fleet.troubles.trouble import Kind, Severity, Subject, Trouble, Troubles
from gateway.page_calls import Reply
from gateway.public_views import CALLS_MAX, SHARED_S, PublicViews


class Visitors:
    """They call a control actor that answers on demand."""

    def __init__(self) -> None:
        self.now = 0.0
        self.asked: list[Callable[[Any, BaseException | None], None]] = []
        self.replies: list[Reply] = []
        self._views = PublicViews(self, lambda: self.now)

    def ask_back(self, _: Command, then: Callable[[Any, BaseException | None], None]) -> None:
        self.asked.append(then)

    def call(self, verb: str, **args: Any) -> None:
        self._views.get(Command(verb, args), self.replies.append)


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


def test_troubles_are_shown_without_the_names_of_sites() -> None:
    texts = dict.fromkeys(("id", "name", "summary", "reason", "remedy", "fix", "details"), "payroll.example.org")
    troubles = [
        Trouble(kind=kind, severity=Severity.CRITICAL, subject=subject, **texts)
        for kind, subject in ((Kind.ROUTE_DOWN, Subject.ROUTE), (Kind.CERTIFICATE, Subject.CERTIFICATE))
    ]
    visitors = Visitors()
    visitors.call("troubles")
    visitors.asked.pop()(msgspec.to_builtins(Troubles(troubles)), None)
    (reply,) = visitors.replies
    assert b"payroll" not in reply.body
    assert [one["severity"] for one in json.loads(reply.body)["troubles"]] == ["critical"] * 2
