"""h2load as load generator for gRPC: one thread, and one call at a time on each connection."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

from ..lab import percentile
from ..programs import children_cpu_s
from ..wrk import Load


def run(url: str, message: bytes, connections: int, seconds: float) -> Load:
    """Call the method at ``url`` for some seconds, always with this message, which includes gRPC's prefix.

    h2load does not read gRPC's status: the caller must check that the calls had their effect.
    """
    whole = max(1, round(seconds))
    with tempfile.TemporaryDirectory(prefix="argosy-h2load-") as folder:
        body, log = Path(folder) / "body", Path(folder) / "log"
        body.write_bytes(message)
        options = [f"--clients={connections}", f"--duration={whole}", f"--data={body}", f"--log-file={log}"]
        headers = ["--header=content-type: application/grpc", "--header=te: trailers"]
        before_s = children_cpu_s()
        done = subprocess.run(
            ["h2load", *options, *headers, url], capture_output=True, text=True, timeout=whole + 30, check=False
        )
        used_s = children_cpu_s() - before_s
        calls = [line.split()[1:3] for line in log.read_text().splitlines()] if log.exists() else []
    taken_ms = [int(microseconds) / 1000 for status, microseconds in calls if status == "200"]
    if done.returncode or not taken_ms:
        raise RuntimeError(f"h2load got no answers from {url}: {(done.stderr or done.stdout).strip()[-300:]}")
    p50, p99 = percentile(taken_ms, 0.5), percentile(taken_ms, 0.99)
    return Load(len(taken_ms), whole, p50, p99, max(taken_ms), len(calls) - len(taken_ms), 0, used_s)
