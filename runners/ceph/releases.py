"""What the installed Ceph is, and what it can do.  These functions block."""

from __future__ import annotations

import re
import subprocess

from ..network.programs import PROGRAM_S_MAX, find_program, run_program


def installed() -> int:
    """The major version of the servers; 0 if it is not known."""
    found = re.search(r"version (\d+)", run_program(["ceph-mon", "--version"])) if find_program("ceph-mon") else None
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
