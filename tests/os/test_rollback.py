"""The machine of ``test_update.py`` rolls a broken system back, keeps its data, and mounts replicated volumes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from . import members, systems
from .machine import PATIENCE_S, Rack
from .server import OWN_FILES, REPOSITORY, SAVED, Server

pytestmark = [pytest.mark.boots, pytest.mark.timeout(PATIENCE_S)]

#: Docker starts with it, and notices nothing until it creates a container.
BROKEN_RUNC = b"""#!/bin/sh
case " $* " in *" create "*) echo "this runc is broken" >&2; exit 1 ;; esac
exec /usr/sbin/runc "$@"
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with Rack.opened(tmp_path_factory.mktemp("rack")) as rack:
        yield Server.resume(rack)


def test_an_ssh_key_that_has_left_the_user_data_is_refused(server: Server) -> None:
    with pytest.raises(OSError, match="Permission denied"):
        server.machine.ssh("true", key=SAVED / server.rack.key.name)


def test_a_system_whose_runc_fails_is_rolled_back(server: Server, tmp_path: Path) -> None:
    files = {f"{systems.ENGINE_PROGRAMS}/runc": BROKEN_RUNC}
    broken = systems.make(tmp_path / "3.squashfs", files, SAVED / "system.squashfs")
    hashes = server.hashes()
    server.argosy("release", "policy", "--trial-limit", "20s", "--commit-after", "2s")
    server.roll_out(broken, "3")

    def is_over() -> bool:
        (row,) = server.rollout()["machines"]
        return server.machine.boots > 1 and row["state"] in ("idle", "refused", "halted")

    server.watch("the update is over", is_over)
    assert server.hashes() == hashes
    status = server.rollout()
    assert status["halted"]
    assert "the container probe fails" in status["verdict"]
    assert server.machine.boots == 3
    assert [row["state"] for row in server.ask("machine.list")] == ["ready"]


def test_all_data_is_there(server: Server) -> None:
    assert server.read("volume") == "from Debian 12"
    assert server.read("path") == "from Debian 13"
    assert server.machine.ssh(f"sudo cat {' '.join(OWN_FILES)}") == "kept" * len(OWN_FILES)
    server.write("volume", "after the backup")
    (backup,) = server.json("app", "backups", "notes")
    server.argosy("volume", "restore", "notes.data", REPOSITORY, "--snapshot", backup["snapshot"])
    assert server.read("volume") == "from Debian 12"


def test_its_kernel_mounts_replicated_volumes_of_other_machines(server: Server) -> None:
    members.add_storage(server)
    server.deploy("volume", "path", "block", "shared")
    mounts = server.shell("cat /proc/mounts")
    assert "/dev/rbd0 /www/block " in mounts
    assert " /www/shared ceph " in mounts
    for folder in ("block", "shared"):
        server.write(folder, "in three copies")
        assert server.read(folder) == "in three copies"
