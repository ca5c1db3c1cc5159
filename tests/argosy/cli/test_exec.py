"""The client of ``unit exec``."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

CLIENT = """
import threading
from tests.mock_session import mock_session
from argosy.cli.units import exec
session = mock_session()
session.call.return_value = {"unit": "a.service", "session": "s", "machine": "m1"}
session.try_call.return_value = {"output": [], "code": 3, "error": ""}
print(exec.run(session, "a", "", ["true"], False), threading.active_count(), flush=True)
"""


def test_no_thread_outlives_the_command() -> None:
    """One that is in a TLS handshake when the process exits ends it with SIGSEGV."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", CLIENT], cwd=Path(__file__).parents[3], **pipes) as client:
        assert client.stdout.readline() == b"3 1\n"
