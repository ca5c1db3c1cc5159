"""A plugin for python-etcd's suite, which sleeps for two seconds where a slow machine needs more.

Its tests stay as they are; its helper waits until the servers that it started, or left running, are healthy.
It also restores the names of assertions that Python 3.12 removed.
"""

from __future__ import annotations

import json
import time
import unittest
from contextlib import suppress
from typing import Any
from urllib.request import urlopen

from etcd.tests.integration.helpers import EtcdProcessHelper

#: Seconds for a cluster to become healthy.
READY_S_MAX = 120.0


def _is_healthy(port: int) -> bool:
    with suppress(OSError, ValueError), urlopen(f"http://127.0.0.1:{port}/health", timeout=5) as answer:
        return bool(json.load(answer)["health"] == "true")
    return False


def _wait(helper: Any) -> None:
    end = time.monotonic() + READY_S_MAX
    ports = [helper.port_range_start + slot for slot in helper.processes]
    while not all(_is_healthy(port) for port in ports):
        if time.monotonic() > end:
            raise AssertionError(f"the servers at ports {ports} are not healthy after {READY_S_MAX:g} s")
        time.sleep(0.1)


_run, _kill_one = EtcdProcessHelper.run, EtcdProcessHelper.kill_one


def _run_until_ready(self: Any, number: int = 1, proc_args: list[str] | None = None) -> None:
    _run(self, number, [] if proc_args is None else proc_args)
    _wait(self)


def _kill_one_and_wait(self: Any, slot: int) -> None:
    members = len(self.processes)
    _kill_one(self, slot)
    if members == 3:  # the other two keep running; one alone has no quorum
        _wait(self)


EtcdProcessHelper.run, EtcdProcessHelper.kill_one = _run_until_ready, _kill_one_and_wait
for _old, _new in {"assertEquals": "assertEqual", "assertNotEquals": "assertNotEqual"}.items():
    if not hasattr(unittest.TestCase, _old):
        setattr(unittest.TestCase, _old, getattr(unittest.TestCase, _new))
