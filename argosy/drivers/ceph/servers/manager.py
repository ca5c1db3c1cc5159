"""Runs a Ceph manager for a moment.  It has no modules and no state, and no read or write depends on it."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec import Struct

from argosy_core.rules.storage.server_port import Setup
from kernel.errors import Failed
from kernel.util.atomic_file import write_atomically

from ...network.programs import find_program
from .config import keyring_text
from .connection import Ceph

PROGRAM = "ceph-mgr"
_START_S = 60.0
_POLL_S = 0.5
_CONFINED = ("--no-new-privs", "--bounding-set=-all")


class _Managers(Struct):
    available: bool


@contextmanager
def running(setup: Setup, ceph: Ceph, config: Path) -> Iterator[None]:
    """A manager serves during the block; it also ends with this thread.  Raises :class:`Failed`."""
    name = setup.member.daemon
    folder = config.parent / "mgr"
    keyring = folder / "keyring"
    modules = folder / "no-modules"
    log = folder / "log"
    for one in (folder, modules):
        one.mkdir(0o700, exist_ok=True)
    key = keyring_text(setup.seed, {f"mgr.{name}": {"mon": "allow profile mgr"}})
    write_atomically(keyring, key.encode(), mode=0o600)
    ceph.run("auth import", stdin=key)
    confined = (find_program("setpriv"), "--pdeathsig=KILL", *_CONFINED)
    places = (f"--mgr-data={folder}", f"--keyring={keyring}", f"--mgr-module-path={modules}")
    command = (find_program(PROGRAM), "-f", "-c", config, "-i", name, f"--public-addr={setup.member.address}")
    with log.open("wb") as output:
        child = subprocess.Popen(
            [*confined, *command, *places], stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd="/", env={}
        )
    try:
        deadline = time.monotonic() + _START_S
        while not ceph.read(_Managers, "mgr stat").available:
            if child.poll() is not None or time.monotonic() > deadline:
                raise Failed(f"{PROGRAM} did not start; see {log}")
            time.sleep(_POLL_S)
        yield
    finally:
        child.kill()
        child.wait()
        with suppress(Failed):  # the monitors notice it after 30 s
            ceph.run("mgr fail", who=name)
        with suppress(Failed):
            ceph.run("auth rm", entity=f"mgr.{name}")
