"""Prepares the folders of replicated volumes as the engine prepares its own volumes.  Everything here blocks.

Only child processes touch such a folder, since its mount may hang.
"""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from collections.abc import Callable

from . import name_marks, volume_sync

#: Seconds between two checks whether the start was cancelled.
_CHECK_S = 0.2
#: The marker lies beside the data, within the volume: a copy that was interrupted is completed by the next start.
_IF_NEW = 'cd "$1"; [ -e ../filling ] || { entry=$(find . -mindepth 1 -print -quit); [ -z "$entry" ] || exit 0; }\n'
_FILL = f"""exec 9>>"$1/../lock"; flock 9
{_IF_NEW}
if [ -n "$2" ]; then : >../filling; sync ..; rsync -aHAX --inplace --numeric-ids "$2/" .; fi
chown "$3" .; sync --file-system .; rm -f ../filling; sync ..
"""


def is_new(folder: str, check: Callable[[], None]) -> bool:
    """Whether a folder is empty, or was not filled completely.  ``check`` raises to end the wait."""
    return bool(_run(_IF_NEW + "echo new", [folder], check))


def fill(folder: str, source: str, owner: tuple[int, int], check: Callable[[], None]) -> None:
    """Give a new folder the files of a local one, if any, and an owner; -1 leaves an id as it is."""
    _run(_FILL, [folder, source if source and _has_content(source) else "", _owner(*owner)], check)


def chown_tree(folder: str, uid: int, gid: int, check: Callable[[], None]) -> None:
    """Give a folder and all in it to an owner, unless it has that one; links are not followed."""
    script = '[ "$(stat -c +%u:+%g "$1")" = "$2" ] || chown -hRP "$2" "$1"'
    _run(script, [folder, _owner(uid, gid)], check)


def sync(action: str, folder: str, source: str, check: Callable[[], None]) -> bytes:
    """Run ``volume_sync.py``, also for a local volume; returns its report in JSON."""
    return _run('exec "$@"', [sys.executable, "-P", "-m", volume_sync.__name__, action, folder, source], check)


def marks(arguments: list[str], check: Callable[[], None]) -> bytes:
    """Run ``name_marks.py``, also for local folders; returns its output."""
    return _run('exec "$@"', [sys.executable, "-I", "-S", name_marks.__file__, *arguments], check)


def _has_content(source: str) -> bool:
    """A volume looks untouched if the image lacks its path; then an owner that another container has set stays."""
    found = os.stat(source)
    return bool(os.listdir(source)) or (found.st_uid, found.st_gid, found.st_mode & 0o7777) != (0, 0, 0o755)


def _owner(uid: int, gid: int) -> str:
    return (f"+{uid}" if uid >= 0 else "") + (f":+{gid}" if gid >= 0 else "")


def _run(script: str, arguments: list[str], check: Callable[[], None]) -> bytes:
    pipe = subprocess.PIPE
    child = subprocess.Popen(
        ["sh", "-ec", script, "sh", *arguments], stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, process_group=0
    )
    try:
        while True:
            try:
                output, errors = child.communicate(timeout=_CHECK_S)
                break
            except subprocess.TimeoutExpired:
                check()
    except BaseException:
        os.killpg(child.pid, 9)
        threading.Thread(target=child.communicate, name="reaper", daemon=True).start()
        raise
    if child.returncode:
        raise OSError(f"its volume cannot be prepared: {' '.join(errors.decode(errors='replace').split())[:400]}")
    return output
