"""Commands to a daemon of this machine.  They need no monitor, and they block."""

from __future__ import annotations

import json
import socket

from . import config

_ANSWER_S = 1.0


def ask_daemon(name: str, prefix: str, **arguments: object) -> bytes:
    """Return the answer of a daemon such as ``osd.0``.  Raises :class:`OSError`, also if it does not run."""
    with socket.socket(socket.AF_UNIX) as link:
        link.settimeout(_ANSWER_S)
        link.connect(str(config.RUN_DIRECTORY / f"ceph-{name}.asok"))
        link.sendall(json.dumps({"prefix": prefix, **arguments}).encode() + b"\0")
        with link.makefile("rb") as answer:
            return answer.read(int.from_bytes(answer.read(4)))
