"""A wait ends as soon as a host exits unexpectedly, and goes on after an exit that the test has caused."""

from __future__ import annotations

import os
import signal
from itertools import count
from pathlib import Path

import pytest

from ...waiting import HostExited, wait_until
from ..cluster import running, signal_process
from ..hosts import Hosts


def look_a_few_times() -> None:
    looks = count()
    wait_until("the fourth look", lambda: next(looks) == 3)


def test_a_host_that_cannot_start_ends_the_wait_with_its_message(tmp_path: Path) -> None:
    with Hosts.at_free_ports(tmp_path, 3) as hosts:
        hosts.start(1, "--no-such-option")
        with pytest.raises(HostExited, match=r"(?s)h1 exited with status 2.*--no-such-option"):
            wait_until("the founder", hosts.voters)
        look_a_few_times()


def test_a_command_that_fails_names_the_host_that_has_exited(tmp_path: Path) -> None:
    with Hosts.at_free_ports(tmp_path, 3) as hosts:
        hosts.start(1, "--no-such-option")
        os.waitid(os.P_PID, hosts.running[1].pid, os.WEXITED | os.WNOWAIT)
        with pytest.raises(HostExited, match="h1 exited with status 2"):
            hosts.ok("machine", "list")


def test_a_crash_in_a_local_cluster_ends_the_wait_but_a_kill_does_not(tmp_path: Path) -> None:
    with running(tmp_path, 1) as cluster:
        pid = cluster.await_new_host("m1", cluster.kill_host("m1"))
        look_a_few_times()
        signal_process(pid, signal.SIGSEGV)
        with pytest.raises(HostExited, match=f"m1 exited with status -{signal.SIGSEGV:d}"):
            wait_until("nothing", lambda: False)
