"""The process that sends one message, checks one URL, or calls the heartbeat: see ``port.py``."""

from __future__ import annotations

import math
import resource
import signal
import sys

import msgspec

from kernel.util import tls_trust

from ..machine import priority
from .heartbeat import ping
from .plugins import attempt
from .port import Request

#: The most memory, in bytes: a server may answer with a body that never ends.
DATA_BYTES_MAX = 256 * 1024 * 1024


def main() -> None:
    """Read a request, and write its outcome."""
    request = msgspec.json.decode(sys.stdin.buffer.read(), type=Request)
    signal.alarm(math.ceil(request.seconds) + 1)  # in case the host ends first
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # it would hold the URL
    resource.setrlimit(resource.RLIMIT_DATA, (DATA_BYTES_MAX, DATA_BYTES_MAX))
    priority.reset()
    tls_trust.apply_to_libraries()
    outcome = ping(request.url) if request.is_heartbeat else attempt(request.url, request.message)
    sys.stdout.buffer.write(msgspec.json.encode(outcome))


if __name__ == "__main__":
    main()
