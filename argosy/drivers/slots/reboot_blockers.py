"""Checks that can prevent a reboot: users who are logged in, and a query to a Prometheus server.

Both fail safe: a check that cannot be made prevents the reboot.
"""

from __future__ import annotations

import json
import os
import struct
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlencode, urljoin

lazy from ..http_client import environment_proxy, fetch

#: Where login programs and systemd-logind record sessions.
UTMP = Path("/run/utmp")
SESSIONS = Path("/run/systemd/sessions")
#: One record of utmp(5) on 64-bit Linux: type, pid, line, id, user, host, exit, session, time, address.
_RECORD = struct.Struct("hxxi32s4s32s256shhiii4i20x")
_USER_PROCESS = 7
#: Bytes of an answer that are read, and characters of it that are shown.
ANSWER_BYTES_MAX = 1024 * 1024
SHOWN = 100
_REDIRECTS_MAX = 10


def logged_in(utmp: Path = UTMP, sessions: Path = SESSIONS) -> list[str]:
    """``USER on LINE`` for each user who is logged in, sorted; raises ``OSError`` if the records are unreadable."""
    found = set()
    try:
        data = utmp.read_bytes()
    except FileNotFoundError:
        data = b""
    for at in range(0, len(data) - _RECORD.size + 1, _RECORD.size):
        kind, pid, line, _, user, *_ = _RECORD.unpack_from(data, at)
        if kind == _USER_PROCESS and _is_running(pid):
            found.add(f"{_text(user)} on {_text(line)}")
    for path in sessions.glob("*") if sessions.is_dir() else ():
        if not path.name.endswith(".ref"):
            session = dict(line.partition("=")[::2] for line in path.read_text().splitlines())
            if session.get("CLASS") == "user" and session.get("STATE") in ("active", "online"):
                found.add(f"{session.get('USER', '?')} on {session.get('TTY') or 'session ' + path.name}")
    return sorted(found)


def _is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass
    return pid > 0


def _text(field: bytes) -> str:
    return field.partition(b"\0")[0].decode("utf-8", "replace")


def query(server: str, expression: str, seconds: float) -> str:
    """A summary of the result of a PromQL expression; empty for no result and for a scalar of zero.

    Raises ``OSError`` and ``ValueError`` if there is no answer.
    """
    url = f"{server.rstrip('/')}/api/v1/query?{urlencode({'query': expression})}"
    for _ in range(_REDIRECTS_MAX + 1):
        response = fetch(url, seconds=seconds, bytes_max=ANSWER_BYTES_MAX, proxy=environment_proxy(url))
        if not response.location:
            break
        url = urljoin(url, response.location)
    if response.status >= HTTPStatus.MULTIPLE_CHOICES:
        raise ValueError(f"{server} answers HTTP {response.status} to {expression!r}")
    answer = json.loads(response.body)
    if not isinstance(answer, dict) or answer.get("status") != "success":
        raise ValueError(f"{server} is not a Prometheus server, or cannot evaluate {expression!r}")
    data = answer["data"]
    if data["resultType"] in ("scalar", "string"):
        value = data["result"][1]
        return "" if float(value) == 0 else f"{expression[:SHOWN]} is {value}"
    rows = data["result"]
    return f"{expression[:SHOWN]} gives {len(rows)}: {json.dumps(rows[0].get('metric', {}))[:SHOWN]}" if rows else ""
