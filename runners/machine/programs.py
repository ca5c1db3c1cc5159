"""Asks the outside programs of this machine for their versions."""

from __future__ import annotations

import os
import shutil
import subprocess
from functools import lru_cache

from fleet.programs import Program, version_in
from fleet.unitfile.execution import SEARCH_PATH

#: Seconds that a program has to print its version.
ANSWER_S = 10.0


def version_of(program: Program, search_path: str = SEARCH_PATH) -> str:
    """The installed version; empty if the program is missing, or does not tell.  It runs once for each installation."""
    path = shutil.which(program.command[0], path=search_path)
    try:
        return _ask((path, *program.command[1:]), os.stat(path).st_ctime_ns) if path else ""
    except (OSError, subprocess.SubprocessError):
        return ""


@lru_cache(32)
def _ask(command: tuple[str, ...], _installed: int) -> str:
    done = subprocess.run(command, input=b"", capture_output=True, timeout=ANSWER_S, check=False)
    return "" if done.returncode else version_in((done.stdout or done.stderr).decode(errors="replace"))
