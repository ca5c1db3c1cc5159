"""What `machine add` does with a machine that belongs to a cluster already."""

from __future__ import annotations

import json
import tomllib
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from argosy.cli.provision import addition
from argosy.cli.provision.ssh_install import AddError
from argosy_core.rules.version import VERSION
from transport.client import UnreachableError

from ....mock_session import mock_session
from .test_data_directory import InFolder
from .test_ssh_install import FIT, MACHINE, STATUS, VOTER, WANTED, target

OLD_COPY = {"volume": "shop.db-1", "machine": "first", "state": "old", "moving_to": "", "units": [], "operation": "old"}
ANSWERS = {
    "authority": {"certificate": b"", "cluster": "new", "replaced": ["old"]},
    "cluster.token": {"token": "a.b.c", "ttl_s": 600},
    "cluster.status": STATUS | {"members": [VOTER | {"address": "10.0.0.2:7001"}]},
    "volume.list": [OLD_COPY],
}


def add(root: Path, patch: pytest.MonkeyPatch, cluster: str) -> InFolder:
    machine = InFolder(root, 'data-dir = "{}"\nname = "first"\nbootstrap = true\n[metadata]\ndisk = "ssd"', "ssd")
    machine.install("bin/systemctl", f'echo "$@" >>{root}/calls')
    (machine.data / "host.json").write_text(json.dumps({"cluster": cluster, "seeds": {}, "role": "voter"}))
    probed = machine.facts()
    facts = replace(FIT, found=probed.found | {"installed"}, cluster=probed.cluster, role=probed.role, version=VERSION)
    patch.setattr(addition, "_probe", lambda *_: [addition.Target(machine, facts)])
    for step in ("_check_paths", "_install", "_remember_addresses"):
        patch.setattr(addition, step, Mock())

    def call(command):
        listed = [MACHINE | {"name": "first"}] if (root / "calls").exists() else []
        return ANSWERS.get(command.verb, listed)

    addition.add_machines(mock_session(context="any", timeout=60, call=call, try_call=call), [], WANTED)
    return machine


def test_a_replaced_host_is_restarted_with_its_own_settings_and_a_token(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machine = add(tmp_path, monkeypatch, "old")
    own = {"data-dir": str(machine.data), "name": "first", "metadata": {"disk": "ssd"}}
    settings = tomllib.loads((tmp_path / "etc/argosy/host.toml").read_text())
    assert settings == own | {"join": ["10.0.0.2:7001"], "token": "a.b.c"}
    assert (tmp_path / "calls").read_text() == "enable argosy\nrestart argosy\n"
    said = capsys.readouterr().err
    assert "that this one has replaced" in said and "shop.db-1" in said


def test_a_member_of_another_cluster_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(AddError, match="another cluster.*\nno machine was changed"):
        add(tmp_path, monkeypatch, "other")
    assert not (tmp_path / "calls").exists()


def test_members_are_started_while_their_cluster_does_not_answer() -> None:
    members = [target(cluster="any")]
    assert addition._recognized(mock_session(try_call=Mock(side_effect=UnreachableError("off"))), members) == members


@pytest.mark.parametrize(("version", "suffices"), [("0.11.0-1", False), (VERSION, True)])
def test_a_host_that_cannot_rejoin_is_upgraded(version: str, suffices: bool) -> None:
    assert replace(target(found={"installed", "joined"}, version=version), is_replaced=True).has_argosy == suffices
