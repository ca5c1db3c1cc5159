"""The scripts that look at a machine find its data directory in its settings."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from argosy.cli.provision.ssh_install import AddError, Remote
from argosy.cli.provision.trial import Trial


class InFolder(Remote):
    """A machine whose files are below ``root``, and whose host renews its lease whenever a script waits."""

    def __init__(self, root: Path, setting: str, directory: str) -> None:
        self.destination = "m"
        self._sudo = ()
        self._root = root
        self.data = root / directory
        for folder in (self.data, *(root / name for name in ("etc/argosy", "etc/systemd/system", "opt", "bin"))):
            folder.mkdir(parents=True)
        (root / "etc/argosy/host.toml").write_text(f'#data-dir = "/old"\n{setting.format(self.data)}\n')
        programs = dict.fromkeys(("systemctl", "systemd-run", "sync", "dpkg-query", "ss"), "")
        for name, text in (programs | {"sleep": f"echo >>'{self.data}/lease'", "sudo": 'shift; "$@"'}).items():
            self.install(f"bin/{name}", text)

    def install(self, name, text):
        program = self._root / name
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(f"#!/bin/sh\n{text}\n")
        program.chmod(0o755)

    def _run(self, text: str, data: bytes = b"") -> subprocess.CompletedProcess[str]:
        script = re.sub(r"(?<!\w)(?=/(opt|etc|var|run)\b)", str(self._root), text)
        variables = {"PATH": f"{self._root}/bin:/usr/bin"}
        return subprocess.run(
            ["sh", "-c", script], input=data.decode(), env=variables, capture_output=True, text=True, check=False
        )


@pytest.mark.parametrize(
    ("setting", "directory"),
    [("", "var/lib/argosy"), ('data-dir = "{}"', "srv/my data"), (" data-dir='{}' # \"fast\"", "ssd")],
)
def test_a_member_is_recognised_and_its_lease_is_watched(tmp_path: Path, setting: str, directory: str) -> None:
    machine = InFolder(tmp_path, setting, directory)
    (machine.data / "host.json").write_text('{"machine": "abc"}')
    assert "joined" in machine.facts().found
    found = Trial(machine).inspect()
    assert (found.machine, found.holds_lease) == ("abc", True)
    Trial(machine).begin("0.3.0", 20)
    assert (tmp_path / "opt/argosy.upgrade/lease").samefile(machine.data / "lease")


def test_a_refusal_names_the_directory_and_the_setting(tmp_path: Path) -> None:
    machine = InFolder(tmp_path, 'data-dir = "{}"', "ssd")
    assert "joined" not in machine.facts().found
    with pytest.raises(AddError, match=r"/ssd belongs to no cluster.*data-dir"):
        Trial(machine).inspect()


@pytest.mark.parametrize(("systemd_run", "seconds"), [('shift 4; WEIGHTED=7 "$@"', 7), ("exit 1", 30)])
def test_loading_is_timed_with_the_hosts_weight_or_else_without(tmp_path, systemd_run, seconds):
    machine = InFolder(tmp_path, "", "var/lib/argosy")
    (machine.data / "host.json").write_text('{"machine": "abc"}')
    machine.install("bin/systemd-run", systemd_run)
    machine.install("bin/date", f"cat {tmp_path}/clock || echo 0")
    machine.install("opt/argosy/bin/python3", f"echo ${{WEIGHTED:-30}} >{tmp_path}/clock")
    assert Trial(machine).inspect().load_s == seconds
