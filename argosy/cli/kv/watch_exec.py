"""``argosy kv watch-exec``: runs a command for each change of a key, one after another, in their order."""

from __future__ import annotations

import os
import subprocess
import time

from ..session import FAILED, ClientSession, warn
from .keys import RETRY_S, KeyChange, Refusals, SourceError, keys_of


def run(session: ClientSession, key: str, prefix: bool, revision: int, count: int, command: list[str]) -> int:
    """Run ``command`` for each change from ``revision`` on (0: from now on); ends after ``count``, if any.

    A command that fails is reported, and the next change follows all the same.  While the store does not
    answer, no change is lost.
    """
    keys = keys_of(session)
    refusals = Refusals()
    done = 0
    while True:
        try:
            if not revision:
                revision = keys.read(key)[0] + 1
            newest, changes = keys.changes(key, prefix, revision)
        except SourceError as error:
            if error.is_final:
                warn(str(error))
                return FAILED
            refusals.report(error)
            time.sleep(RETRY_S)
            continue
        except KeyboardInterrupt:
            return 0
        refusals.forget()
        for change in changes:
            _run(command, change)
            done += 1
            if count and done >= count:
                return 0
        revision = newest + 1


def _run(command: list[str], change: KeyChange) -> None:
    """The variables are those of etcdctl's ``watch`` and ``exec-watch``."""
    is_deleted = change.value is None
    revision = str(change.revision)
    variables = {
        "ETCD_WATCH_EVENT_TYPE": "DELETE" if is_deleted else "PUT",
        "ETCD_WATCH_ACTION": "delete" if is_deleted else "set",
        "ETCD_WATCH_KEY": change.key,
        "ETCD_WATCH_VALUE": change.value or "",
        "ETCD_WATCH_REVISION": revision,
        "ETCD_WATCH_MODIFIED_INDEX": revision,
    }
    try:
        code = subprocess.run(
            command, check=False, env={**os.environ, **variables}, stdin=subprocess.DEVNULL
        ).returncode
    except (OSError, ValueError) as error:  # no such program, or a value that no environment can hold
        warn(f"{command[0]}: {getattr(error, 'strerror', None) or error}")
        return
    if code:
        warn(f"{change.key} at {revision}: {command[0]} exited with {code}")
