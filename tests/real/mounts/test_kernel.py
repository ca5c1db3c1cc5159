"""The kernel's clients, a power cut that loses the page cache, and a machine of 2 GB that is short of memory."""

from __future__ import annotations

import os
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kernel.ports.replicated import Stored

from ..standalone_ceph import install
from .databases import COMMITS, CONTROL, DEFAULT, SQLITE, UPLOADS, mounted, postgres
from .user_mode import CUT_POWER, UserModeMachine

HERE = Path(__file__).parent


@pytest.fixture(scope="module", autouse=True)
def packages() -> None:
    """Install the guest's packages first: the fixture ``ceph`` enters a namespace that cannot reach the mirror."""
    if os.geteuid():
        pytest.skip("mounts need root")
    install("user-mode-linux", "postgresql", "kmod")


@pytest.fixture
def guest(tmp_path: Path) -> Iterator[UserModeMachine]:
    machine = UserModeMachine(tmp_path)
    yield machine
    machine.disk.unlink()


def test_the_port_works_with_the_kernels_clients(guest: UserModeMachine, ceph) -> None:
    """Only the tests in which the kind of client matters."""
    chosen = "adopted or fenced or first_write or mount_that_hangs or grow"
    output = guest.pytest(f"{HERE}/test_volumes.py", f"{HERE}/guest.py", "-k", chosen, ceph=ceph.config.parent)
    assert "10 passed" in output


def test_nothing_that_was_acknowledged_is_lost_with_the_page_cache(guest: UserModeMachine, ceph, machine) -> None:
    def rows(volume: Stored) -> int:
        with closing(sqlite3.connect(mounted(port, volume, sync=True) / "db")) as file:
            assert file.execute("pragma integrity_check").fetchall() == [("ok",)]
            return file.execute("select count(*) from t").fetchone()[0]

    port = machine("successor")
    with postgres(port) as run:
        run("initdb", "--no-sync", "--auth=trust")
    output = guest.pytest(f"{HERE}/guest.py::test_before_the_power_cut", ceph=ceph.config.parent)
    assert CUT_POWER in output
    port.fence(re.findall(r"client=(\S+)", output))
    with postgres(port) as run:
        assert f'count = "{COMMITS}"' in run("postgres", "--single", "postgres", stdin="select count(*) from t\n")
    assert rows(SQLITE) == COMMITS
    assert rows(DEFAULT) >= COMMITS, "only the last seconds may be lost"
    assert rows(CONTROL) < COMMITS, "the page cache survived, so this test proves nothing"
    uploads = {file.name: file.read_text() for file in mounted(port, UPLOADS, sync=True).iterdir()}
    assert uploads == {str(number): str(number) for number in range(COMMITS)}


def test_a_member_of_2_gb_serves_when_its_memory_runs_out(guest: UserModeMachine) -> None:
    assert "1 passed" in guest.pytest(f"{HERE}/guest.py", "-k", "takes_all_memory")
