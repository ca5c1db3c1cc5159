"""A machine with the image of 0.7.0 and an application updates to Debian 13.  ``test_rollback.py`` continues with it."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.slots import verity

from .machine import PATIENCE_S, Rack
from .server import HOST_PATH, OWN_FILES, REPOSITORY, SAVED, Server
from .systems import PICTURE

pytestmark = [pytest.mark.boots, pytest.mark.timeout(PATIENCE_S)]

ERASES = "a reboot erases"
DEBIAN = ". /etc/os-release; printf $VERSION_ID"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory, old_image: Path, system: Path) -> Iterator[Server]:
    shutil.rmtree(SAVED, ignore_errors=True)
    with Rack.opened(tmp_path_factory.mktemp("rack")) as rack:
        made = Server(rack, old_image)
        yield made
        made.save(system)


def test_the_old_image_runs_an_application(server: Server) -> None:
    server.set_up()
    assert [row["version"] for row in server.ask("machine.list")] == ["0.7.0"]
    assert server.machine.ssh(DEBIAN) == "12"
    server.deploy("volume", "path")
    server.write("volume", "from Debian 12")
    server.write("path", "in memory")
    assert server.read("volume") == "from Debian 12"
    assert server.read("path") == "in memory"


def test_the_rollout_names_what_it_erases_and_keeps_the_volume(server: Server, system: Path) -> None:
    server.publish(system, "2")
    rollout = server.attempt("release", "rollout", "2")
    assert rollout.returncode == 0, rollout.stderr
    assert f"{ERASES} the host path {HOST_PATH} " in rollout.stderr

    server.watch(
        "it is updated", lambda: [(row["version"], row["state"]) for row in server.updates()] == [("2", "idle")]
    )
    assert server.hashes() == [verity.read(system).root]
    assert server.machine.boots == 2
    assert server.machine.ssh(DEBIAN) == "13"

    server.machine.ssh(f"test ! -e {HOST_PATH}")  # The service waits for it, and does not start without its data.
    server.argosy("volume", "forget", HOST_PATH, server.machine.name)
    assert server.read("volume") == "from Debian 12"


def test_the_new_system_has_its_added_files_and_no_failed_service(server: Server) -> None:
    assert server.machine.ssh("cat /opt/picture/api.py") == (PICTURE / "api.py").read_text()
    assert server.machine.ssh("systemctl --failed --no-legend") == ""
    log = server.machine.ssh("sudo journalctl --boot --unit argosy --output cat")
    assert " is up: " in log and "Traceback" not in log, log


def test_it_gets_a_host_path_and_a_backup_without_a_warning(server: Server) -> None:
    server.machine.ssh(f"printf kept | sudo tee {' '.join(OWN_FILES)}")
    deployment = server.deploy("volume", "path")
    assert ERASES not in deployment.stdout + deployment.stderr
    server.write("path", "from Debian 13")

    password = server.rack.folder / "password"
    password.write_text("for the notes")
    server.argosy("secret", "set", "restic-password", "--file", str(password))
    backup = server.attempt("app", "backup", "notes", REPOSITORY)
    assert backup.returncode == 0, backup.stderr
    assert ERASES not in backup.stdout + backup.stderr


def test_the_way_back_is_refused_because_it_would_hide_them(server: Server) -> None:
    refused = server.attempt("release", "rollback", server.machine.name)
    assert refused.returncode == 1
    assert "would hide files such as /home/debian/note, /mnt/backups/" in refused.stderr
