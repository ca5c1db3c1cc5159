"""Counts the round trips and the modules of ``status``, ``logs`` and ``exec``, against a host with fixed answers."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import argosy
from argosy.cli import session
from kernel.actor import Actor
from transport import tls
from transport.context import Context
from transport.router import FromClient

from ...transport import test_client
from ...transport.nets import Cluster
from .test_imports import run

_SITE = {"url": "http://shop.test/", "host": "shop.test", "certificate": "none", "detail": "", "addresses": []}
_ROW = {"app": "shop", "release": 1, "state": "running", "healthy": 1, "units": 1, "detail": ""}
ANSWERS: dict[str, Any] = {
    "raft.status": {"id": "m1", "leader": "m1", "voters": [], "info": {}},
    "app.list": [_ROW],
    "app.status": _ROW | {"services": [], "instances": [], "releases": [], "token": "", "sites": [_SITE]},
    "ingress.approaches": {"hosts": [], "machines": {}},
    "unit.logs": {"streams": [{"unit": "web", "machine": "m1", "lines": [[1.0, "ready", "run"]]}]},
    "app.replicas": [{"index": 1, "unit": "web", "machine": "m1"}],
    "app.exec": "session",
    "unit.exchange": {"output": [], "code": 0, "error": ""},
}
_PRINTS_TRANSMISSIONS = """
from argosy.cli.main import main
from transport.client import Client

send = Client._send
Client._send = lambda client, command, *more: print("SENT", command.verb) or send(client, command, *more)
main()
"""


class Control(Actor):
    def on_receive(self, message: FromClient) -> Any:
        return ANSWERS[message.message.verb]


@pytest.fixture(autouse=True)
def _host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    cluster = Cluster(tmp_path)
    monkeypatch.setattr(test_client, "Control", Control)
    listener = test_client.Listener(cluster.identity("m1"))
    context = Context(tmp_path / "context.toml", (listener.endpoint,), tls.load(cluster.identity("admin", "client")))
    context.save()
    monkeypatch.setenv("ARGOSY_CONTEXT", str(context.path))
    monkeypatch.chdir(tmp_path)
    yield
    listener.close()


@pytest.mark.parametrize(
    ("words", "sent"),
    [
        ("app status shop", ["app.status"]),
        ("app logs shop", ["unit.logs"]),
        ("app exec --no-interactive shop web true", ["app.replicas", "app.exec", "unit.exchange"]),
    ],
)
def test_a_command_asks_and_loads_only_what_it_needs(words: str, sent: list[str]) -> None:
    never_late = (
        "import argosy.cli.session, transport.client; argosy.cli.session._PROMPT_S = transport.client.FRESH_S = 600"
    )
    printed, modules = run(never_late + _PRINTS_TRANSMISSIONS, *words.split())
    assert [line.split()[1] for line in printed.splitlines() if line.startswith("SENT")] == sent
    heavy = {
        "argosy_core.rules.unitfile",
        "argosy_core.rules.steering.election",
        "argosy.cli.apps.progress",
        "asyncio",
        "subprocess",
        "hashlib",
    }
    assert not heavy & modules
    assert len(modules) < 255


def test_the_package_loads_little() -> None:
    _, modules = run("import argosy; argosy.connect().apps.list()")
    assert not {"click", "subprocess", "actors.operator.verbs.machine"} & modules
    assert len(modules) < 190


def test_a_call_of_the_package_is_one_request(monkeypatch: pytest.MonkeyPatch) -> None:
    verbs = []
    answer = Control.on_receive
    monkeypatch.setattr(Control, "on_receive", lambda host, one: verbs.append(one.message.verb) or answer(host, one))
    with argosy.connect() as cluster:
        cluster.apps.list()
        cluster.apps.list()
    assert verbs == ["app.list"] * 2


def test_a_listing_that_has_waited_asks_again_whether_there_is_a_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader is lost after the host has answered the question that was sent in advance."""
    clock = SimpleNamespace(monotonic=time.monotonic)
    monkeypatch.setattr(session, "time", clock)
    send = session._send

    def send_slowly(*arguments: Any) -> object:
        answer = send(*arguments)
        clock.monotonic = lambda: time.monotonic() + 5
        monkeypatch.setitem(ANSWERS, "raft.status", ANSWERS["raft.status"] | {"leader": "", "last_seen_s": 4.0})
        return answer

    monkeypatch.setattr(session, "_send", send_slowly)
    with closing(session.ClientSession("./context.toml")) as connected:
        connected.expect_last_seen()
        connected.ask("app.list")
        assert connected.last_seen_s() == 4.0
