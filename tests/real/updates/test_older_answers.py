"""The commands read the answers of real hosts of the previous release, and ``--json`` prints what its client prints."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import CliRunner

from actors.operator.verbs import lock, secret, unit, volume
from actors.operator.verbs.traffic import ingress
from argosy.cli.main import cli
from argosy.cli.session import ClientSession

from ...previous import install_previous, python_for, version_of
from ..cluster import environment, output_of, running

UNIT = (
    "[Service]\nExecStart=/bin/sh -c 'echo hello; exec sleep 100000'\nStateDirectory=rows\n"
    "[X-Fleet]\nMachineID=m1\n[X-Argosy]\nUpdate=monitor 0s\n"
)
#: These run in order, with ``--json``.
COMPARED = """
machine list
machine show m1
machine metadata m2 zone=a
machine drain m2
machine show m2
cluster operations
machine undrain m2
cluster status
cluster voters
cluster stall-grace
cluster history
cluster format
cluster rebalance
cluster move-store built-in
cluster token
volume list
volume show {volume}
volume snapshots {volume}
app list
app status shop
app releases shop
app routes shop
app restart shop
app stop shop
app start shop
app scale shop db=1
app remove shop
volume forget {volume}
"""
#: Runs commands on recorded answers, because a host would not give the same ones twice.
REPLAY = """
import json, sys, msgspec
from click.testing import CliRunner
from cli import main, session
for words, answers in msgspec.msgpack.decode(sys.stdin.buffer.read()):
    session.ClientSession.try_ask = lambda self, verb, timeout=None, **args: answers[verb]
    print(json.dumps(CliRunner().invoke(main.cli, words, catch_exceptions=False).stdout))
"""


def check_steps(session: ClientSession, volume_name: str) -> None:
    """Read the answers behind the commands that need ssh, restic or a container engine."""
    name = "shop-db.service"
    assert session.fetch(volume.PATH.query(volume_name)).endswith("rows")
    assert session.fetch(unit.STATUS.query(name)).history
    assert "echo hello" in session.fetch(unit.RECORDS.query(units=[name]))[0].content
    assert [row.app for row in session.fetch(unit.PAGE.query(machine="m1")).rows] == ["shop"]
    assert session.fetch(unit.LOGS.query([name])).streams[0].machine == "m1"
    assert not session.fetch(ingress.LIST.query()).enabled
    session.fetch(secret.SET.query(name="password", value=b"x"))
    assert session.fetch(secret.LIST.query()) == [secret.SecretRow("password")]

    grant = session.fetch(lock.ACQUIRE.query(machine="somebody"))
    assert session.fetch(lock.STATUS.query())[0].holders[0].token == grant.token
    assert session.fetch(lock.RELEASE.query(machine="somebody", token=grant.token)).released


def test_commands_read_hosts_of_the_previous_release_and_print_the_same_json(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    previous = install_previous(tmp_path / "previous")
    project = tmp_path / "shop"
    project.mkdir()
    (project / "db.service").write_text(UNIT)
    answers: dict[str, Any] = {}
    try_ask = ClientSession.try_ask

    def record(session: ClientSession, verb: str, timeout: float | None = None, **args: Any) -> Any:
        try:
            answer = try_ask(session, verb, timeout, **args)
        finally:
            session.close()  # A command leaves that to the end of its process.
        answers[verb] = msgspec.Raw(msgspec.msgpack.encode(answer))
        return answer

    def run(*words: str) -> str:
        result = CliRunner().invoke(cli, ["--context", str(cluster.context), *words], catch_exceptions=False)
        assert result.exit_code == 0, f"argosy {' '.join(words)}: {result.output}"
        return result.stdout

    monkeypatch.setenv("PYTHONPATH", str(previous))
    monkeypatch.setattr(ClientSession, "try_ask", record)
    monkeypatch.setattr(ClientSession, "_refresh", lambda session: None)
    recordings = []
    outputs = []
    with running(tmp_path, machines=2) as cluster:
        assert {row["argosy"] for row in cluster.ask("machine.list")} == {version_of(previous)}
        assert "release 1 of shop is live" in run("app", "deploy", str(project))
        assert "BEGIN CERTIFICATE" in run("cluster", "authority")
        assert "security updates are disabled" in run("machine", "updates", "disable")
        run("cluster", "snapshot", "save", str(tmp_path / "snapshot"))
        run("app", "logs", "shop", "db")
        (row,) = cluster.ask("volume.list")
        check_steps(ClientSession(str(cluster.context)), row["volume"])
        executed = cluster.argosy("unit", "exec", "shop-db", "--", "echo", "inside", PYTHONPATH="")
        assert output_of(executed) == "inside\n"
        for line in COMPARED.format(volume=row["volume"]).strip().splitlines():
            words = [*line.split(), "--json"]
            outputs.append(run(*words))
            recordings.append((words, dict(answers)))

    replayed = subprocess.check_output(
        [python_for(previous), "-c", REPLAY],
        input=msgspec.msgpack.encode(recordings),
        cwd=previous,
        env=environment(cluster.home),
    )
    for (words, _), output, line in zip(recordings, outputs, replayed.splitlines(), strict=True):
        assert output == json.loads(line), words
