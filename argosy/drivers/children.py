"""Runs Argosy's own helper programs, with the Python of this process.  Everything here blocks."""

from __future__ import annotations

import os
import ssl
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

_ROOT = Path(__file__).parents[2]
#: The variables of the host that a job gets, in upper or lower case.
_PASSED = {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR", "PYTHONDONTWRITEBYTECODE"}


def python_path() -> str:
    """Return the ``PYTHONPATH`` with which a child imports what this process does: a slot has its own packages."""
    return os.pathsep.join([str(_ROOT), *filter(None, sys.path)])


def start_detached(
    arguments: Sequence[str], env: Mapping[str, str], seconds: float, cwd: str | None = None, fds: Sequence[int] = ()
) -> tuple[int, str]:
    """Run a program that leaves a daemon behind, and return its exit status and its last line of errors.

    Raises ``OSError`` and ``subprocess.TimeoutExpired``.
    """
    done = subprocess.run(
        [sys.executable, *arguments],
        env=env,
        cwd=cwd,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        pass_fds=fds,
        timeout=seconds,
        check=False,
        start_new_session=True,
    )
    return done.returncode, done.stderr.decode(errors="replace").strip().rpartition("\n")[2]


def run_job(module: str, job: bytes, seconds: float) -> subprocess.CompletedProcess[bytes]:
    """Run a module that reads a job and makes requests with its credentials; raises as :func:`start_detached` does."""
    variables = {name: value for name, value in os.environ.items() if name.upper() in _PASSED}
    variables["PYTHONPATH"] = python_path()
    variables["NETRC"] = os.devnull  # or requests would send the passwords in root's ~/.netrc
    paths = ssl.get_default_verify_paths()
    if authorities := paths.cafile or paths.capath:  # the machine's, instead of those that come with requests
        variables["REQUESTS_CA_BUNDLE"] = authorities
    return subprocess.run(
        [sys.executable, "-P", "-m", module],
        input=job,
        env=variables,
        cwd="/",
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,  # a traceback could show the credentials
        timeout=seconds,
        check=False,
    )
