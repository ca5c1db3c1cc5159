"""The process that sends one message, or checks one URL: see ``port.py``."""

from __future__ import annotations

import math
import resource
import signal
import sys

import msgspec

from ..machine import priority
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
    sys.stdout.buffer.write(msgspec.json.encode(attempt(request.url, request.message)))


if __name__ == "__main__":
    main()
