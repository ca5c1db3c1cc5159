"""Files, secrets and imports on an agent while leaders are lost, and while a machine has the previous version."""

from __future__ import annotations

import io
import logging
import tarfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.blobs.kinds import VOLUME
from actors.replica.messages import TransferLeadership
from actors.unit.secrets import UnitSecrets
from argosy_core.rules.files.archive import PIECE_BYTES

from ..shell import Shell
from .site import ON_AGENT, give_engine, open_site, stored, until

WEB = f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\nUpdate=monitor 0s\nFile=app.conf\nSecret=pw\n{ON_AGENT}"
DB = f"[Container]\nImage=db:1\nNetwork=none\nVolume=data:/data\n{ON_AGENT}"
PASSWORD = "correct horse"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = {"web.service": WEB, "app.conf": "x" * PIECE_BYTES, "secrets/pw": PASSWORD}
    for name, text in (files | {"db.container": DB, "volumes/data/rows": "row\n" * 4_000}).items():
        (tmp_path / "shop" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "shop" / name).write_text(text)
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setattr("argosy.cli.files.imports.VOLUME", replace(VOLUME, piece_bytes_max=8_000))


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_site(size=3) as made:
        give_engine(made, made.fleet.machines[3])
        yield made


def lose_leader(shell: Shell) -> None:
    """Restart the leader, which is not the host that the command line talks to."""
    voters, leader = shell.fleet.machines[:3], shell.fleet.machines[1]

    def leads() -> bool:
        for voter in (one for one in voters if one.alive and one is not leader):
            voter.host.raft.tell(TransferLeadership(leader.name))
        return leader.alive and getattr(leader.host.raft.view, "leads", False)

    until(shell, leads)
    leader.crash(power=True)
    shell.world.call_later(3.0, leader.start)


@pytest.mark.parametrize("verb", ["file.put", "secret.keep-version", "volume.import", "volume.import-piece"])
def test_a_deployment_survives_the_loss_of_the_leader_before_each_upload(
    shell: Shell, verb: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    given: list[bytes | None] = []
    monkeypatch.setattr(UnitSecrets, "give", lambda _, spec, run, secrets: given.append(secrets.get("shop.pw")))
    caplog.set_level(logging.DEBUG)
    losses = []

    def relay(sent: str, args: dict[str, Any]) -> Any:
        if sent == verb:
            losses.append(sent)
            lose_leader(shell)
        return shell.ask(sent, args)

    shell.relay = relay
    printed = shell.ok("app", "deploy", ".")
    assert losses and set(given) == {PASSWORD.encode()}
    assert shell.fleet.folders["a1"]["shop-web.service"][1] == {"app.conf": b"x" * PIECE_BYTES}
    with tarfile.open(fileobj=io.BytesIO(shell.fleet.data["a1"]["shop.data"])) as tar:
        assert tar.extractfile("./rows").read() == b"row\n" * 4_000
    everything = [printed, caplog.text, shell.ok("events"), str(stored(shell, b"/_argosy/"))]
    assert not any(PASSWORD in text for text in everything)


def test_an_import_is_listed_with_its_bytes(shell: Shell) -> None:
    listed = []

    def relay(verb: str, args: dict[str, Any]) -> Any:
        if verb == "volume.import-piece":
            shell.world.run(1.5)
            listed[:] = shell.ask("volume.list", {})
        return shell.ask(verb, args)

    shell.relay = relay
    shell.ok("app", "deploy", ".")
    (row,) = listed
    assert (
        (row["volume"], row["state"]) == ("shop.data", "importing")
        and row["copy"]["done_bytes"]
        and row["copy"]["rate"]
    )


def test_an_import_whose_agent_reboots_leaves_nothing_and_can_be_repeated(shell: Shell) -> None:
    agent = shell.fleet.machines[3]

    def relay(verb: str, args: dict[str, Any]) -> Any:
        if verb == "volume.import-piece" and args["offset"]:
            shell.relay = shell.ask
            agent.crash(power=True)
            agent.start()
            shell.world.run(8.0)
        return shell.ask(verb, args)

    shell.relay = relay
    failed = shell.run("app", "deploy", ".")
    assert failed.exit_code and "was not imported into the volume shop.data" in failed.output
    assert not shell.units() and not shell.ask("volume.list", {})
    shell.ok("app", "deploy", ".")
    assert b"row\n" * 4_000 in shell.fleet.data["a1"]["shop.data"]
