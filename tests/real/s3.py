"""An S3 server on loopback: rclone's, from conda-forge, because that of Debian 12 has none."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .. import conda
from ..waiting import wait_until

KEY, SECRET = "backups", "not-so-secret-s3-key"


@contextmanager
def s3_server(folder: Path) -> Iterator[str]:
    """The address of a server that keeps its buckets in a folder."""
    folder.mkdir()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    options = ("--config=/dev/null", f"--addr=127.0.0.1:{port}", f"--auth-key={KEY},{SECRET}")
    rclone = conda.program("rclone", "rclone>=1.65", "rclone")
    with subprocess.Popen([rclone, "serve", "s3", *options, folder]) as server:
        try:
            wait_until("the S3 server", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()
