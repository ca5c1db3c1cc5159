"""What the installed Ceph is, and what it can do.  These functions block."""

from __future__ import annotations

import os
import re
import subprocess
from functools import lru_cache

from ..network.programs import PROGRAM_S_MAX, find_program, run_program


def installed() -> int:
    """The major version of the servers; 0 if it is not known."""
    if not (path := find_program("ceph-mon")):
        return 0
    status = os.stat(path)
    return _version_of(path, status.st_ino, status.st_ctime_ns)


@lru_cache(maxsize=1)
def _version_of(*_file: object) -> int:
    """The arguments identify the program's file, which is run again only after it has changed."""
    found = re.search(r"version (\d+)", run_program(["ceph-mon", "--version"]))
    return int(found[1]) if found else 0


def number_of(name: str) -> int:
    """The major version of a release such as ``reef``.  Ceph names its releases in the order of the alphabet."""
    return ord(name[0]) - ord("a") + 1


def knows_aes256k() -> bool:
    """Whether Ceph's libraries have that type of key.  Distributions backport it, so the version does not tell."""
    if not (path := find_program("ceph-authtool")):
        return False
    try:
        done = subprocess.run([path, "--help"], capture_output=True, check=False, timeout=PROGRAM_S_MAX)
    except subprocess.TimeoutExpired:
        raise TimeoutError(f"ceph-authtool did not finish within {PROGRAM_S_MAX:g} s") from None
    return b"--key-type" in done.stdout + done.stderr
