"""Runs the probes that judge an update on a machine of a site, and breaks that machine's programs."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from ..engine import BUSYBOX
from ..network.machine import Machine
from ..network.site import Site

_ASK = """
import json, sys
from argosy.cli.session import ClientSession
session = ClientSession(endpoint=sys.argv[1])
print(json.dumps({probe: session.try_ask("host.self-test", 120, probe=probe) for probe in sys.argv[2:]}))
"""


def failures(site: Site, machine: Machine, *probes: str) -> dict[str, str]:
    """Return the failure of each of these probes that has not passed."""
    endpoint = f"unix://{site.folder / machine.name / 'argosy.sock'}"
    results = json.loads(machine.ok(sys.executable, "-c", _ASK, endpoint, *probes))
    return {
        probe: result["failure"] or "it does not apply"
        for probe, result in results.items()
        if result["failure"] or not result["applies"]
    }


@contextmanager
def broken(machine: Machine, program: str) -> Iterator[None]:
    """Let a program crash on this machine, whose mounts are its own."""
    machine.ok("sh", "-c", "printf '#!/bin/sh\\nkill -SEGV $$\\n' | install /dev/stdin /run/crash")
    path = machine.ok("sh", "-c", f"PATH=$PATH:/usr/sbin; realpath $(command -v {program})").strip()
    machine.ok("mount", "--bind", "/run/crash", path)
    try:
        yield
    finally:
        machine.ok(str(BUSYBOX), "umount", "-l", path)
