"""Asks the outside programs of this machine for their versions, and tests whether they still start."""

from __future__ import annotations

import os
import shutil
import subprocess
from functools import lru_cache

from argosy_core.rules.programs import Program, version_in
from argosy_core.rules.unitfile.execution import SEARCH_PATH

#: Seconds that a program has to print its version.
ANSWER_S = 10.0
#: The programs that no other probe starts, each with a harmless command and its exit status.
#: A daemon among them goes on running after its file is replaced, and would fail only at its next start.
_SELDOM_STARTED = {
    "dockerd --version": 0,
    "containerd --version": 0,
    "nft --version": 0,
    "keepalived --version": 0,
    "lego --version": 0,
    "restic version": 0,
    "rsync --version": 0,
    "tar --version": 0,
    "e2fsck -V": 0,
    "resize2fs": 1,
    "fstrim --version": 0,
    "sync --version": 0,
    "truncate --version": 0,
    "wipefs --version": 0,
    "ceph --version": 0,
    "ceph-authtool --version": 0,
    "ceph-mds --version": 0,
    "ceph-mgr --version": 0,
    "ceph-mon --version": 0,
    "ceph-osd --version": 0,
    "crushtool --version": 1,
    "monmaptool --version": 0,
}
#: The seconds that one of them may take on a machine that has just booted.
_START_S = 30.0


def version_of(program: Program, search_path: str = SEARCH_PATH) -> str:
    """The installed version; empty if the program is missing, or does not tell.  It runs once for each installation."""
    path = shutil.which(program.command[0], path=search_path)
    try:
        return _ask((path, *program.command[1:]), os.stat(path).st_ctime_ns) if path else ""
    except OSError, subprocess.SubprocessError:
        return ""


@lru_cache(32)
def _ask(command: tuple[str, ...], _installed: int) -> str:
    done = subprocess.run(command, input=b"", capture_output=True, timeout=ANSWER_S, check=False)
    return "" if done.returncode else version_in((done.stdout or done.stderr).decode(errors="replace"))


def first_failure(search_path: str = SEARCH_PATH) -> str:
    """Start the installed programs that a host seldom runs, and return why the first of them fails.  It blocks."""
    for command, usual_status in _SELDOM_STARTED.items():
        name, *arguments = command.split()
        path = shutil.which(name, path=search_path)
        if path is None:
            continue
        try:
            done = subprocess.run([path, *arguments], input=b"", capture_output=True, timeout=_START_S, check=False)
        except (OSError, subprocess.SubprocessError) as error:
            return f"{name} could not be run: {error}"
        if done.returncode not in (0, usual_status):
            complaint = " ".join(done.stderr.decode(errors="replace").split())
            return f"{name} failed: {complaint or f'exit status {done.returncode}'}"
    return ""
