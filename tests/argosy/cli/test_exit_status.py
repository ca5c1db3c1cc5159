"""Exit statuses: 0 done, 1 failed, 2 wrong usage or input, 3 not reachable, 4 timed out."""

from __future__ import annotations

import json
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from argosy.cli import main as entrance
from argosy.cli import session
from argosy.cli.provision.local_cluster import make_default
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

STATUS = {"leader": "m1"}


class FakeClient:
    """A fake client: answers with a value, or raises."""

    answers: dict[str, Any] = {}
    distance_s = 0.0
    inquiry: Any = None
    asked: list[tuple[str, dict[str, Any]]] = []

    def __init__(self, endpoints: list[str], credentials: Any, is_ready: Any, tunnels: Any = None) -> None:
        self.endpoints = endpoints
        self.expected: list[Any] = []

    def close(self) -> None:
        """It has no link."""

    def drop_answers(self) -> None:
        """It sends nothing in advance."""

    def ask(self, command: Any, timeout: float, inquiry: Any = None) -> Any:
        FakeClient.inquiry = inquiry
        FakeClient.asked.append((command.verb, command.args))
        answer = FakeClient.answers[command.verb]
        if isinstance(answer, Exception):
            raise answer
        return answer


@pytest.fixture(autouse=True)
def _fake_link(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "Client", FakeClient)
    FakeClient.answers = {"raft.status": STATUS}
    FakeClient.asked = []


def _run(monkeypatch: pytest.MonkeyPatch, *args: str) -> int:
    """The program's exit status for these arguments."""
    monkeypatch.setattr("sys.argv", ["argosy", *args])
    try:
        entrance.main()
    except SystemExit as end:
        return int(end.code or 0)
    return 0


@pytest.mark.parametrize(
    ("answer", "status"),
    [
        ({"revision": 7}, 0),
        (RemoteError("bad_request", "a sentence"), 2),
        (RemoteError("unit_file", "a sentence"), 2),
        (RemoteError("too_large", "a sentence"), 2),
        (RemoteError("lock_group", "a sentence"), 2),
        (RemoteError("missing", "a sentence"), 1),
        (RemoteError("failed", "a sentence"), 1),
        (RemoteError("lock_token", "a sentence"), 1),
        (RemoteError("anything else", "a sentence"), 1),
        (RemoteError("no_leader", "a sentence"), 3),
        (RemoteError("link_lost", "a sentence"), 3),
        (RemoteError("timeout", "a sentence"), 4),
        (UnreachableError("a sentence"), 3),
        (ClientTimeout("a sentence"), 4),
    ],
)
def test_status_of_an_answer(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], answer: Any, status: int
) -> None:
    """An error is one line on standard error; nothing on standard output."""
    FakeClient.answers["kv.put"] = answer
    assert _run(monkeypatch, "kv", "put", "/a", "1") == status
    shown = capsys.readouterr()
    assert shown.out == ""
    if status:
        assert shown.err.startswith("argosy: ")
        assert shown.err.rstrip().partition("; there is no context file")[0].endswith("a sentence")
        assert len(shown.err.splitlines()) == 1


@pytest.mark.parametrize("words", [("cluster", "status"), ("doctor",)], ids=" ".join)
def test_a_failed_connection_names_the_context_of_a_stopped_local_cluster(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path, words: tuple[str, ...]
) -> None:
    """That context still wins over the machine's own host, so the error says how to reach the host."""
    FakeClient.answers = dict.fromkeys(("cluster.status", "doctor"), UnreachableError("connection refused"))
    folder = tmp_path / "tour"
    folder.mkdir()
    (folder / "cluster.json").write_text('{"cluster": "tour", "machines": 0}')
    (folder / "context.toml").write_text('endpoints = ["127.0.0.1:1"]')
    assert make_default(folder)
    own = tmp_path / "argosy.sock"
    own.touch()
    monkeypatch.setattr("transport.local.MACHINE_SOCKET", own)
    assert _run(monkeypatch, *words) == 3
    shown = " ".join("".join(capsys.readouterr()).split())
    assert f"{session.default_context()}, which 'argosy up' wrote for the cluster in {folder}" in shown
    assert f"--context or ARGOSY_CONTEXT, or this machine's host with --endpoint unix://{own}" in shown


def test_a_failed_connection_names_only_a_context_that_matters(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    def error(*options: str) -> str:
        FakeClient.answers["cluster.status"] = UnreachableError("connection refused")
        assert _run(monkeypatch, *options, "cluster", "status") == 3
        return capsys.readouterr().err

    monkeypatch.setattr("transport.local.MACHINE_SOCKET", tmp_path / "absent.sock")
    path = tmp_path / "shop.toml"
    path.write_text('endpoints = ["127.0.0.1:1"]')
    assert f"refused; the context file is {path}; choose another with --context" in error("--context", str(path))
    assert f"refused; there is no context file {session.default_context()}" in error()
    assert "context file" not in error("--endpoint", "127.0.0.1:1")
    assert "context file" not in error("--context", str(path), "--endpoint", f"unix://{tmp_path}/absent.sock")


@pytest.mark.parametrize(("status", "leader"), [(3, ""), (4, "m1")], ids=["without a leader", "with a leader"])
def test_no_answer_without_a_leader_is_no_quorum(monkeypatch: pytest.MonkeyPatch, status: int, leader: str) -> None:
    """A host that does not answer in time is asked whether it knows a leader: that is the reason."""
    FakeClient.answers |= {"kv.put": ClientTimeout("no answer"), "raft.status": {"leader": leader}}
    assert _run(monkeypatch, "kv", "put", "/a", "1") == status


@pytest.mark.parametrize(
    "words",
    [
        [],
        ["nonsense"],
        ["kv"],
        ["kv", "put", "/a"],
        ["kv", "put", "/a", "1", "--nonsense"],
        ["unit", "start"],
        ["lock", "set-max", "many"],
        ["--timeout", "0", "version"],
        ["--context", "/no/such/file", "kv", "get", "/a"],
        ["actor", "tell", "m1/raft", "{"],
        ["unit", "submit", "/no/such/file"],
        ["check-config", "/no/such/file"],
        ["local", "kill", "m1"],
    ],
    ids=" ".join,
)
def test_wrong_usage_exits_with_2(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path, words: list[str]
) -> None:
    """Invalid arguments are refused before a host is asked."""
    monkeypatch.chdir(tmp_path)
    status = _run(monkeypatch, *words)
    shown = capsys.readouterr()
    if words in ([], ["kv"]):
        assert "Usage:" in shown.out + shown.err  # without a command, the help
    else:
        assert status == 2
        assert shown.err
    assert "Traceback" not in shown.err
    assert FakeClient.asked == []


def test_a_negative_answer_exits_with_1(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """A key that is not there, a unit that does not run, a lock that is held."""
    FakeClient.answers |= {
        "kv.get": None,
        "kv.del": {"revision": 3, "deleted": 0},
        "lock.acquire": {"granted": False, "position": 0, "holders": ["other"]},
        "unit.status": {"rows": [{"active": "failed"}], "why": {"reason": "it failed"}, "log": []},
    }
    assert _run(monkeypatch, "kv", "get", "/a") == 1
    assert capsys.readouterr().err == "argosy: no key /a\n"
    assert _run(monkeypatch, "kv", "del", "/a") == 1
    assert _run(monkeypatch, "lock", "acquire", "m1") == 1
    assert "held by other" in capsys.readouterr().err
    assert _run(monkeypatch, "lock", "acquire", "m1", "--json") == 1
    assert json.loads(capsys.readouterr().out)["granted"] is False
    assert _run(monkeypatch, "unit", "status", "a") == 1


def test_an_http_endpoint_serves_keys_only(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """Inside a unit the endpoint is the HTTP API; other commands are refused without a request."""
    monkeypatch.setenv("ARGOSY_ENDPOINT", "http://127.0.0.1:1")
    assert _run(monkeypatch, "unit", "list") == 2
    assert "serves only the key-value API" in capsys.readouterr().err
    assert _run(monkeypatch, "kv", "get", "/a") == 3
    assert "http://127.0.0.1:1" in capsys.readouterr().err


def test_context_and_endpoint(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """``--endpoint`` overrides ``ARGOSY_ENDPOINT``, which overrides the context, which overrides the default."""
    context = tmp_path / "context.toml"
    context.write_text('endpoints = ["c:1", "d:2"]\n')

    def endpoints(text: str, file: str) -> list[str]:
        made = session.ClientSession(file, text).client()
        assert isinstance(made, FakeClient)
        return made.endpoints

    assert endpoints("", "") == ["127.0.0.1:7001"]
    assert endpoints("", str(context)) == ["c:1", "d:2"]
    assert endpoints("e:3,f:4", str(context)) == ["e:3", "f:4"]
    context.write_text('endpoints = ["c:1"]\nca = "/no/such/ca"\n')
    assert _run(monkeypatch, "--context", str(context), "unit", "list") == 2
    assert "ca = /no/such/ca does not exist" in capsys.readouterr().err
    context.write_text("endpoints = [")
    assert _run(monkeypatch, "--context", str(context), "unit", "list") == 2
    assert str(context) in capsys.readouterr().err


def test_a_control_actor_that_is_being_restarted_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """``not_found`` is transient: the command is retried until the actor is back."""
    answers = iter([RemoteError("not_found", "no actor control"), {"revision": 1}])

    class Restarting(FakeClient):
        def ask(self, command: Any, timeout: float) -> Any:
            answer = next(answers)
            if isinstance(answer, Exception):
                raise answer
            return answer

    monkeypatch.setattr(session, "Client", Restarting)
    monkeypatch.setattr("time.sleep", lambda seconds: None)
    assert _run(monkeypatch, "kv", "put", "/a", "1") == 0


def test_json_is_what_was_answered(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """``--json`` prints the answer and nothing else, bytes as text."""
    rows = [{"group": "default", "max": 1, "holders": [], "queue": [], "available": 1, "stale": False}]
    FakeClient.answers |= {"lock.status": rows, "kv.get": {"key": "/a", "value": b"\xc3\xa9\xff"}}
    assert _run(monkeypatch, "lock", "status", "--json") == 0
    assert json.loads(capsys.readouterr().out) == rows
    assert _run(monkeypatch, "kv", "get", "/a", "--json") == 0
    assert json.loads(capsys.readouterr().out)["value"] == "\u00e9\ufffd"


@pytest.mark.parametrize(("error", "status"), [(UnreachableError("refused"), 3), (ClientTimeout("no answer"), 4)])
def test_an_optional_request_without_an_answer_ends_without_a_traceback(
    monkeypatch: pytest.MonkeyPatch, error: Exception, status: int
) -> None:
    FakeClient.answers = defaultdict(lambda: error)
    assert _run(monkeypatch, "--endpoint", "127.0.0.1:1", "app", "backups", "shop") == status


@pytest.mark.parametrize("awaits_starts", [True, False])
def test_a_host_that_awaits_starts_only_has_to_be_alive(awaits_starts: bool) -> None:
    FakeClient.answers["unit.restart"] = []
    session.ClientSession(endpoint="127.0.0.1:1").try_ask("unit.restart", awaits_starts=awaits_starts)
    inquiry = FakeClient.inquiry
    assert (inquiry is not None and inquiry.message.verb == "version" and inquiry.is_at_work({})) is awaits_starts
