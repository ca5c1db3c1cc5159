"""The kernel's clients, a power cut that loses the page cache, and a machine of 2 GB that is short of memory."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from ..standalone_ceph import install
from .user_mode import CUT_POWER, UserModeMachine

pytestmark = pytest.mark.thorough
HERE = Path(__file__).parent


@pytest.fixture
def guest(tmp_path: Path) -> Iterator[UserModeMachine]:
    if os.geteuid():
        pytest.skip("mounts need root")
    install("user-mode-linux", "postgresql", "kmod")
    machine = UserModeMachine(tmp_path)
    yield machine
    machine.disk.unlink()


def test_the_port_works_with_the_kernels_clients(guest: UserModeMachine) -> None:
    assert " passed" in guest.pytest(f"{HERE}/test_volumes.py", "-k", "block or shared")


def test_nothing_is_lost_to_a_power_cut_or_to_lack_of_memory(guest: UserModeMachine) -> None:
    assert CUT_POWER in guest.pytest(f"{HERE}/guest.py::test_before_the_power_cut")
    assert "4 passed" in guest.pytest(f"{HERE}/guest.py", "-k", "not before")
