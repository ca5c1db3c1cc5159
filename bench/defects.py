"""Fails a benchmark in which an actor has met a defect or has crashed: its figures would describe a broken run."""

from __future__ import annotations

import logging
import os
import sys
from typing import NoReturn

from argosy.cli.output.host_log import log_to_stderr
from kernel.defects import witness
from tests.host_logs import HOST_LOGS

from .table import Row


def watch() -> None:
    """Begin to record the defects of this process's actors, and those in the logs of the hosts that it starts."""
    witness.is_on = True
    HOST_LOGS.holds_open = True


def check(work: str) -> list[Row]:
    """Return a row that has failed if there were defects since the last check, and print the first one."""
    found = _take()
    if not found:
        return []
    print(found[0], file=sys.stderr)
    note = f"{len(found)} in all; {found[0].splitlines()[0]}"
    return [Row(f"{work}: defects and crashes of actors", "failed", goal="none", met=False, note=note)]


def log_warnings() -> None:
    """Make a program of the benchmarks log as a host does, so that the defects in its log are found."""
    log_to_stderr(logging.WARNING)


def exit_at_once() -> NoReturn:
    """End a program without freeing its objects, which takes minutes for a large fleet. Defects make it fail."""
    found = _take()
    if found:
        print(f"{found[0]}\n{len(found)} defects or crashes of actors", file=sys.stderr, flush=True)
    os._exit(1 if found else 0)


def _take() -> list[str]:
    found = witness.records + HOST_LOGS.new_defects()
    witness.records.clear()
    return found
