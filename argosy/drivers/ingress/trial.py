"""Lets HAProxy check a configuration before it replaces the files that a restart would use."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.haproxy.unit import CONFIG, PROGRAM
from argosy_core.rules.unitfile.execution import SEARCH_PATH

CHECK_S_MAX = 60.0
REASON_CHARS_MAX = 300


def objection(directory: Path, files: Mapping[str, bytes]) -> str:
    """Why HAProxy rejects these files; empty if it accepts them.  Certificates have been checked one by one."""
    with tempfile.TemporaryDirectory(prefix="trial-", dir=directory) as folder:
        for name, content in {**files, config.CERTIFICATE_LIST: config.certificate_list({}).encode()}.items():
            Path(folder, name).write_bytes(content)
        for name in (config.DEFAULT_CERTIFICATE, config.JAIL):
            Path(folder, name).symlink_to(directory / name)
        command = [PROGRAM, "-c", "-W", "-C", folder, "-f", CONFIG]
        try:
            done = subprocess.run(
                command, env={"PATH": SEARCH_PATH}, capture_output=True, timeout=CHECK_S_MAX, check=False
            )
        except subprocess.TimeoutExpired:
            return f"it was not checked within {CHECK_S_MAX:.0f} s"
    lines = done.stderr.decode(errors="replace").splitlines()
    alerts = (line.partition(" : ")[2] for line in lines if line.startswith("[ALERT]"))
    return (next(alerts, "") or f"exit status {done.returncode}")[:REASON_CHARS_MAX] if done.returncode else ""
