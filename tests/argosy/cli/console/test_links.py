"""The console's connections move to a good host, and never send an action twice."""

from __future__ import annotations

import threading
from dataclasses import dataclass, field

import pytest

from actors.operator.command import Command
from argosy.cli.console import links
from argosy.cli.console.links import Links
from kernel.errors import ArgosyError
from transport.client import ClientTimeout, UnreachableError

from ....waiting import PATIENCE_S, wait_until

VIEW, ACTION = Command("unit.page", {}), Command("unit.restart", {})


@dataclass
class Host:
    name: str
    leader: str = "a"
    fault: Exception | None = None
    dies_at: str = ""  # a verb that it executes, but does not answer
    failures: int = 0
    executed: list[str] = field(default_factory=list)

    def ask(self, message: Command, timeout: float) -> object:
        if self.fault is not None:
            self.failures += 1
            raise self.fault
        if message.verb == "raft.status":
            return {"leader": self.leader}
        self.executed.append(message.verb)
        if message.verb == self.dies_at:
            self.fault = UnreachableError("the link was lost")
            raise self.fault
        return self.name

    def close(self) -> None:
        pass


def connected() -> tuple[Links, Host, Host]:
    hosts = {name: Host(name) for name in "ab"}
    pool = Links(list(hosts), hosts.__getitem__)
    assert pool.view(VIEW) == "a"
    return pool, hosts["a"], hosts["b"]


def test_a_view_is_repeated_on_another_host() -> None:
    pool, first, _ = connected()
    first.dies_at = VIEW.verb
    assert pool.view(VIEW) == "b"


def test_an_action_is_not_sent_over_a_dead_link() -> None:
    pool, first, _ = connected()
    first.fault = UnreachableError("the link was lost")
    assert pool.act(ACTION) == "b"


def test_an_action_without_an_answer_is_not_repeated() -> None:
    pool, first, second = connected()
    first.dies_at = ACTION.verb
    with pytest.raises(ArgosyError, match="check its effect before you repeat it"):
        pool.act(ACTION)
    assert second.executed == []


def test_a_host_that_hangs_or_is_cut_off_is_left(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "TRUST_S", 0.0)
    pool, first, second = connected()
    first.fault = ClientTimeout("no answer")
    assert pool.view(VIEW) == "b" and first.failures == 1, "the hung host is waited for only once"
    first.fault, second.leader = None, ""
    assert pool.view(VIEW) == "a"
    first.leader = ""
    assert pool.view(VIEW) == "b", "without a quorum, any host shows what it knows"


def test_without_a_quorum_views_do_not_wait_for_a_silent_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "TRUST_S", 0.0)
    pool, first, second = connected()
    first.fault = ClientTimeout("no answer")
    second.leader = ""
    assert pool.view(VIEW) == "b"

    is_back = threading.Event()

    def ask_silent_host(message: Command, timeout: float) -> object:
        assert is_back.is_set() or threading.current_thread() is not viewer, "a view waits for the silent host"
        is_back.wait(PATIENCE_S)
        return Host.ask(first, message, timeout)

    viewer = threading.current_thread()
    monkeypatch.setattr(first, "ask", ask_silent_host)
    assert [pool.view(VIEW) for _ in range(3)] == ["b"] * 3
    first.fault = None
    is_back.set()
    wait_until("the host that knows a leader", lambda: pool.view(VIEW) == "a")


def test_every_endpoint_is_named_if_none_answers() -> None:
    pool, first, second = connected()
    first.fault, second.fault = UnreachableError("a: connection refused"), ClientTimeout("no answer")
    with pytest.raises(ArgosyError, match="not reachable: b: no answer; a: connection refused"):
        pool.act(ACTION)
