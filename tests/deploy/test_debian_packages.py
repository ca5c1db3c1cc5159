"""``deploy/debian-packages`` with the real apt, whose configuration and database are in a temporary folder."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "deploy/debian-packages"

pytestmark = [pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("apt-get"), reason="needs root and apt")]


@pytest.fixture
def database(tmp_path, monkeypatch):
    for folder in "var/lib/dpkg", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial", "etc/apt/apt.conf.d":
        (tmp_path / folder).mkdir(parents=True)
    status = tmp_path / "var/lib/dpkg/status"
    status.touch()
    (tmp_path / "apt.conf").write_text(f'Dir "{tmp_path}"; Dir::State::status "{status}";')
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    monkeypatch.setenv("LC_ALL", "C")
    return status


def test_an_installation_waits_for_another(database):
    with database.with_name("lock-frontend").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        second = subprocess.Popen([SCRIPT, "argosy-example"])
        with pytest.raises(subprocess.TimeoutExpired):
            second.wait(3)
        database.write_text("Package: argosy-example\nStatus: install ok installed\nVersion: 1\nArchitecture: all\n")
    assert second.wait(60) == 0


@pytest.mark.usefixtures("database")
def test_a_failure_names_its_cause_and_the_command():
    result = subprocess.run([SCRIPT, "argosy-example"], capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert "Unable to locate package argosy-example" in result.stderr
    assert "apt-get install argosy-example" in result.stderr
