"""An S3 server on loopback: rclone's, from conda-forge, because that of Debian 12 has none."""

from __future__ import annotations

import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ..waiting import wait_until

KEY, SECRET = "backups", "not-so-secret-s3-key"
_PREFIX = Path(__file__).parents[2] / ".cache/conda/rclone"


def _rclone() -> Path:
    program = _PREFIX / "bin/rclone"
    if not program.exists():
        if shutil.which("micromamba") is None:
            pytest.skip("needs micromamba, which installs rclone from conda-forge")
        subprocess.run(["micromamba", "create", "-qy", "-p", _PREFIX, "-c", "conda-forge", "rclone>=1.65"], check=True)
    return program


@contextmanager
def s3_server(folder: Path) -> Iterator[str]:
    """The address of a server that keeps its buckets in a folder."""
    folder.mkdir()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    options = ("--config=/dev/null", f"--addr=127.0.0.1:{port}", f"--auth-key={KEY},{SECRET}")
    with subprocess.Popen([_rclone(), "serve", "s3", *options, folder]) as server:
        try:
            wait_until("the S3 server", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()
