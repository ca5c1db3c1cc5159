"""The log of a unit: timestamped lines, in files that are rotated by size."""

import errno
import os
import time

from kernel.util.atomic_file import write_atomically

from .losses import FILE_NAME, Losses

#: Bytes of one log file, and how many older ones are kept.
LOG_BYTES_MAX = 10 * 1024 * 1024
LOG_FILES_KEPT = 3
#: Longest line that is kept in one piece, and most that is read from a unit at a time, in bytes.
LINE_BYTES_MAX = READ_BYTES = 65536
#: Runs of the unit that can be told apart in its log.
RUNS_MAX = 1000


class Log:
    """Appends timestamped lines to a file, and rotates it by size."""

    def __init__(self, path: str, losses: Losses | None = None) -> None:
        self.path = path
        self.losses = losses or Losses()
        self.partial = b""
        self.fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o640)
        self.size = os.fstat(self.fd).st_size

    def feed(self, data: bytes) -> None:
        lines = (self.partial + data).split(b"\n")
        self.partial = lines.pop()
        if len(self.partial) > LINE_BYTES_MAX:
            lines.append(self.partial)
            self.partial = b""
        if lines:
            self.write(lines)

    def flush(self) -> None:
        """Write the last, unterminated line."""
        if self.partial:
            partial = self.partial
            self.partial = b""
            self.write([partial])

    def write(self, lines: list[bytes]) -> None:
        stamp = b"%.6f " % time.time()
        self.append(b"".join(stamp + line + b"\n" for line in lines))

    def append(self, out: bytes) -> None:
        """Write timestamped lines.  On a full disk they are dropped, and a marker replaces them later."""
        if self.size + len(out) > LOG_BYTES_MAX:
            self._rotate()
        losses = self.losses
        moment = out[: out.find(b" ")]
        marker = b"%s argosy: %s\n" % (moment, losses.marker().encode()) if losses.dropped else b""
        written, error = self._write_whole_lines(marker + out)
        if written and marker:
            losses.dropped = 0
            losses.save()
        if error:
            losses.drop(out.count(b"\n", max(written - len(marker), 0)), error, float(moment))

    def _write_whole_lines(self, out: bytes) -> tuple[int, int]:
        """(bytes written, errno).  No part of a line stays in the file."""
        written = error = 0
        try:
            while written < len(out):
                written += os.write(self.fd, out[written:])
        except OSError as failure:
            error = failure.errno or errno.EIO
            whole = out.rfind(b"\n", 0, written) + 1
            if whole < written:
                self._cut(written - whole)
            written = whole
        self.size += written
        return written, error

    def _cut(self, count: int) -> None:
        try:
            os.ftruncate(self.fd, os.fstat(self.fd).st_size - count)
        except OSError:
            pass  # the next line continues this one

    def _rotate(self) -> None:
        """Start a new file if there is space; otherwise continue with the old one."""
        try:
            new = os.open(f"{self.path}.new", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o640)
        except OSError:
            self.size = 0  # try again after the same amount of output
            return
        if os.path.exists(f"{self.path}.{LOG_FILES_KEPT}"):
            self.losses.rotated = True
            self.losses.save()
        for number in range(LOG_FILES_KEPT, 0, -1):
            older = f"{self.path}.{number}"
            newer = self.path if number == 1 else f"{self.path}.{number - 1}"
            try:
                os.replace(newer, older)
            except OSError:
                pass
        try:
            os.replace(f"{self.path}.new", self.path)
        except OSError:
            pass
        os.close(self.fd)
        self.fd = new
        self.size = 0


def losses_of(folder: str) -> Losses:
    """The losses of the log in a directory.  Without a record, a log that has all its files counts as rotated."""
    losses = Losses(os.path.join(folder, FILE_NAME))
    if not losses.is_stored:
        losses.rotated = os.path.exists(os.path.join(folder, f"log.{LOG_FILES_KEPT}"))
    return losses


def open_log(folder: str) -> Log:
    """The log in a unit's folder, with the record of its losses."""
    losses = losses_of(folder)
    losses.save()
    return Log(os.path.join(folder, "log"), losses)


def record_run(folder: str, invocation: str) -> None:
    """Record that the following lines of the log belong to this run of the unit."""
    path = os.path.join(folder, "runs")
    try:
        with open(path, "a+") as file:
            file.write(f"{time.time():.6f} {invocation}\n")
            file.seek(0)
            rows = file.readlines()
        if len(rows) > 2 * RUNS_MAX:
            write_atomically(path, "".join(rows[-RUNS_MAX:]).encode())
    except OSError:
        pass  # a full disk must not stop the unit
