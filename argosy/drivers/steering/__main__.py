"""The process that changes DNS records.  It reads a job, and writes a result: see ``providers.py``."""

from __future__ import annotations

import math
import resource
import signal
import sys
from contextlib import redirect_stdout

import msgspec

from argosy_core.rules.steering.ports import DNS_S, DnsJob
from kernel.util import tls_trust

from ..machine import priority
from .dns_records import update


def main() -> None:
    """Run the job on standard input."""
    job = msgspec.json.decode(sys.stdin.buffer.read(), type=DnsJob)
    signal.alarm(math.ceil(DNS_S) + 1)  # in case the host ends first
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a core dump would hold the credentials
    priority.reset()
    tls_trust.apply_to_libraries()
    with redirect_stdout(sys.stderr):
        result = update(job)
    sys.stdout.buffer.write(msgspec.json.encode(result))


if __name__ == "__main__":
    main()
