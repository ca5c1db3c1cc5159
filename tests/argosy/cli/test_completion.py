"""Shell completion: which parameters have it, what it asks, and what bash makes of the answers."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import click
import pytest

from actors.operator.verbs.name import NamesArguments
from argosy.cli import shell_completion
from argosy.cli.commands import complete
from argosy.cli.main import cli
from argosy.cli.session import ClientSession
from argosy.control.handlers import names
from argosy_core.rules.records import UNITS, VOLUMES
from argosy_core.store.store import Store

#: The names of parameters, and what they stand for wherever they are.
BY_NAME = {
    **dict.fromkeys(("unit", "units", "template"), complete.units),
    **dict.fromkeys(("app", "apps", "application"), complete.applications),
    **dict.fromkeys(("machine", "machines"), complete.machines),
    **dict.fromkeys(("volume", "volumes"), complete.volumes),
}
#: What ``name`` stands for in a group.
BY_GROUP = {
    "unit": complete.units,
    "app": complete.applications,
    "machine": complete.machines,
    "cluster": complete.machines,
    "volume": complete.volumes,
}


def parameters(command: click.Command, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], click.Parameter]]:
    yield from ((path, parameter) for parameter in command.params)
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from parameters(command.get_command(context, name), (*path, name))


def test_every_parameter_that_names_something_is_completed() -> None:
    checked = 0
    for path, parameter in parameters(cli, ()):
        if parameter.type is not click.STRING:
            continue
        expected = BY_NAME.get(parameter.name)
        if parameter.name in ("name", "names") and (isinstance(parameter, click.Argument) or path[0] == "app"):
            expected = BY_GROUP.get(path[0])
        if expected is not None:
            expected = complete.local_machines if path[0] == "local" else expected
            assert parameter._custom_shell_complete is expected, f"argosy {' '.join(path)}: {parameter.name}"
            checked += 1
    assert checked > 50


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str, str]]:
    """Context, endpoint and kind of each request to a cluster with some odd names."""
    requests = []
    known = [
        "api@.service",
        "api@1.service",
        "a\\x2db:c.service",
        "a b",
        "a\nplain,b",
        "a$(id)",
        "a*",
        "a\x1b[2J",
        "-a",
    ]

    def client(session: ClientSession) -> Any:
        def ask(command: Any, seconds: float) -> list[str]:
            requests.append((session.context, session.endpoint, command.args["kind"]))
            names = ["web"] if command.args.get("app") == "shop" else [*known, "shop-web@.service"]
            return [name for name in names if name.startswith(command.args["prefix"])]

        return SimpleNamespace(ask=ask)

    monkeypatch.setattr(ClientSession, "client", client)
    monkeypatch.setattr(complete, "WAIT_S", 60.0)
    return requests


def bash(line: str, tail: str) -> list[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("ARGOSY_COMPLETE_LINE", line)
        patch.setenv("ARGOSY_COMPLETE_TAIL", tail)
        answer = shell_completion._Bash(cli, {}, "argosy", "_ARGOSY_COMPLETE").complete()
    return [one.removeprefix("plain,") for one in answer.splitlines()]


@pytest.mark.parametrize(
    ("line", "tail", "offered"),
    [
        ("argosy unit status ", "", ["api@.service", "api@1.service", "a\\\\x2db:c.service", "shop-web@.service"]),
        ("argosy unit stop x api@1", "@1", ["@1.service"]),
        ("argosy unit stop api@1", "api@1", ["api@1.service"]),
        ("argosy unit cat a\\\\x2db:", "", ["c.service"]),
        ("argosy unit cat 'a\\x", "a\\x", ["a\\x2db:c.service"]),
        ("argosy events --unit=sh", "sh", ["shop-web@.service"]),
        ("argosy unit start ./a", "./a", ["file,./a"]),
        ("argosy app logs shop w", "w", ["web"]),
        ("argosy unit rollout a{1-2} pa", "pa", ["pause"]),
        ("argosy mach", "mach", ["machine"]),
    ],
)
def test_bash_gets_the_rest_of_the_word_and_no_odd_names(asked: Any, line: str, tail: str, offered: list[str]) -> None:
    assert bash(line, tail) == offered


def test_context_and_endpoint_are_honoured(asked: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/ann")
    monkeypatch.setenv("ARGOSY_CONTEXT", "other.toml")
    bash("argosy --context ~/prod.toml --endpoint 127.0.0.1:1 volume show ", "")
    bash("argosy --endpoint=127.0.0.1:2 volume move data ", "")
    assert asked == [("/home/ann/prod.toml", "127.0.0.1:1", "volume"), ("other.toml", "127.0.0.1:2", "machine")]


def test_a_cluster_that_does_not_answer_offers_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert bash(f"argosy --endpoint 127.0.0.1:{closed.getsockname()[1]} unit cat ", "") == []
    never = threading.Event()
    monkeypatch.setattr(ClientSession, "client", lambda session: never.wait())
    monkeypatch.setattr(complete, "WAIT_S", 0.01)
    assert bash("argosy unit cat ", "") == []
    never.set()


def listed(keys: list[bytes], kind: str, prefix: str) -> list[str]:
    store = Store()
    store.live.update(dict.fromkeys(keys))

    async def read(function: Any, linearizable: bool) -> Any:
        assert not linearizable, "it would need a quorum"
        return function(store)

    with pytest.raises(StopIteration) as answer:
        names.list_names(SimpleNamespace(read=read), NamesArguments(kind, prefix)).send(None)
    return answer.value.value


def test_of_too_many_names_the_first_and_the_last_are_answered() -> None:
    """From the first alone, a shell would conclude that all begin with ``a0``."""
    many = [f"a{number:05d}" for number in range(12_000)]
    expected = [*many[: names.NAMES_MAX - 1], many[-1]]
    assert listed([UNITS + name.encode() for name in (*many, "b")], "unit", "a") == expected
    volumes = [VOLUMES + f"m{number % 7}/{name}".encode() for number, name in enumerate((*many, "b"))]
    assert listed(volumes, "volume", "a") == expected
    assert (listed(volumes, "volume", "b"), listed(volumes, "unit", "")) == (["b"], [])
