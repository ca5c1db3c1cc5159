"""A machine with the kernel's clients shuts down, with and without the storage.

After each test, the fixture ``stack`` checks that no acknowledged write is lost.
"""

from __future__ import annotations

import re
import time

import pytest

from ..real.stock.machine import StockMachine
from ..waiting import wait_until
from .stack import faults
from .stack.book import book_on_guest
from .stack.cluster import DATA, OTHERS, RECOVERY_S, Stack, report

pytestmark = [pytest.mark.boots, pytest.mark.timeout(3600)]
#: With this, a shutdown that waits for one of systemd's usual timeouts outlasts the test on a machine of any speed.
PATIENT = b"[Manager]\nDefaultTimeoutStartSec=1h\nDefaultTimeoutStopSec=1h\n"


def shut_down(machine: StockMachine, situation: str) -> None:
    began = time.monotonic()
    machine.ok("systemd-run", "--on-active=1", "--timer-property=AccuracySec=1ms", "systemctl", "poweroff")
    wait_until(f"{machine.name} is off", lambda: not machine.pid, RECOVERY_S)
    report(f"{situation}: {machine.name} is off", time.monotonic() - began)


def shut_down_guest(stack: Stack, situation: str) -> None:
    """It must reach the regular end of a shutdown."""
    guest = stack.guest
    guest.write("/run/systemd/system.conf.d/patient.conf", PATIENT)
    guest.ok("systemctl", "daemon-reload")
    shut_down(guest, situation)
    assert re.search("reboot: (Power|System halted)", guest.console.read_text(errors="replace")[-500:])


def test_a_shutdown_stops_the_database_and_writes_out_its_volumes(stack: Stack) -> None:
    stack.shell(stack.guest, "db", f"echo unsynced > {DATA}/farewell")
    began = time.monotonic()
    shut_down_guest(stack, "with the storage")
    successor = stack.await_failover("shutdown", began)
    assert stack.shell(successor, "db", f"cat {DATA}/farewell") == "unsynced\n"
    assert "database system was shut down" in successor.run("docker", "logs", stack.container(successor, "db")).stderr


def test_a_machine_that_has_lost_the_storage_shuts_down(stack: Stack) -> None:
    with book_on_guest(stack), faults.without_storage(stack):
        stack.await_failover("without_storage", time.monotonic())
        shut_down_guest(stack, "without the storage")


def test_all_machines_shut_down_in_turn(stack: Stack) -> None:
    """The database's machine is the last, so it has neither a quorum nor the storage."""
    with book_on_guest(stack):
        for name in OTHERS:
            stack.await_order([stack.guest.name])
            shut_down(stack.site.machines[name], "in turn")
        shut_down_guest(stack, "in turn")
        stack.settle()
