"""An S3 server: rclone's, from conda-forge, because that of Debian 12 has none."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .. import conda
from ..waiting import wait_until

KEY, SECRET = "backups", "not-so-secret-s3-key"


def command(folder: Path, address: str) -> list[str]:
    """Return the command line of a server."""
    options = ("--config=/dev/null", f"--addr={address}", f"--auth-key={KEY},{SECRET}")
    return [str(conda.program("rclone", "rclone>=1.65", "rclone")), "serve", "s3", *options, str(folder)]


@contextmanager
def s3_server(folder: Path) -> Iterator[str]:
    """The address of a server that keeps its buckets in a folder."""
    folder.mkdir()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with subprocess.Popen(command(folder, f"127.0.0.1:{port}")) as server:
        try:
            wait_until("the S3 server", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()
