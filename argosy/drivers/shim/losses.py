"""Records which lines are missing from a unit's log, in a small file beside it.

The file is created with the log and then overwritten in place, which also works on a full disk.
"""

import os
import struct
import time

FILE_NAME = "losses"
_RECORD = struct.Struct("<?xxxIQd")


def utc(moment: float) -> str:
    """A Unix time for a message."""
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(moment))


class Losses:
    """The missing lines of one log.  Without a ``path``, the record is kept only in memory."""

    def __init__(self, path: str = "") -> None:
        self.path = path
        self.is_stored = False
        self.rotated = False  # the first lines were rotated away
        # lines that could not be written and have no marker in the log yet: why, how many, and since when
        self.error = 0
        self.dropped = 0
        self.since = 0.0
        try:
            with open(path, "rb") as file:
                self.rotated, self.error, self.dropped, self.since = _RECORD.unpack(file.read(_RECORD.size))
            self.is_stored = True
        except OSError, struct.error:
            pass

    def drop(self, lines: int, error: int, since: float) -> None:
        """Count lines that could not be written."""
        self.since = min(self.since, since) if self.dropped else since
        self.dropped += lines
        self.error = error
        self.save()

    def marker(self) -> str:
        """The line that replaces the dropped ones."""
        lines = "1 line was" if self.dropped == 1 else f"{self.dropped} lines were"
        return f"{lines} dropped since {utc(self.since)}: the log could not be written: {os.strerror(self.error)}"

    def save(self) -> None:
        """Write the file, if there is one."""
        if not self.path:
            return
        try:
            fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o640)
            try:
                os.write(fd, _RECORD.pack(self.rotated, self.error, self.dropped, self.since))
            finally:
                os.close(fd)
        except OSError:
            pass  # the writer still knows them, and writes their marker when there is space
