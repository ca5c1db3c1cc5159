"""Reads the logs of units from systemd's journal.

A position is a cursor of the journal behind :data:`PREFIX`; the built-in supervisor's have none.
"""

from __future__ import annotations

import subprocess
from collections.abc import Generator
from contextlib import closing
from itertools import chain, takewhile

import msgspec

from argosy_core.rules.workloads import LogLine, LogPage

from ..shim.losses import utc
from ..units import logs
from ..units.log_search import Search

PREFIX = "journal:"
_COMMAND = (
    "journalctl --quiet --no-pager --all --output=json --output-fields=MESSAGE,ARGOSY_INVOCATION,N_DROPPED,_TRANSPORT"
).split()
#: journald's report that its rate limit has dropped messages (SD_MESSAGE_JOURNAL_DROPPED of sd-messages.h).
_DROPPED = ("MESSAGE_ID=a596d6fe7bfa4994828e72309e95d61e", "_TRANSPORT=driver")
#: Bytes that a line counts beside its text, so that a page of empty lines is bounded, too.
_LINE_BYTES = 32
#: The value of a field: text, bytes that are not plain text, or several values.
_Field = str | list[int | str | list[int] | None] | None


class _Entry(msgspec.Struct):
    """An entry of the journal, as journalctl(1) prints it."""

    cursor: str = msgspec.field(name="__CURSOR")
    microseconds: str = msgspec.field(name="__REALTIME_TIMESTAMP")
    message: _Field = msgspec.field(name="MESSAGE", default=None)
    invocation: _Field = msgspec.field(name="ARGOSY_INVOCATION", default=None)
    dropped: _Field = msgspec.field(name="N_DROPPED", default=None)
    transport: _Field = msgspec.field(name="_TRANSPORT", default=None)

    @property
    def time(self) -> float:
        """Seconds since 1970."""
        return int(self.microseconds) / 1e6

    @property
    def line(self) -> LogLine:
        """As a line of the unit's log."""
        if self.transport == "driver":
            return LogLine(self.time, f"argosy: {_text(self.dropped)} lines were dropped by the journal's rate limit")
        return LogLine(self.time, _text(self.message), _text(self.invocation))


_DECODER = msgspec.json.Decoder(_Entry)


def last(unit: str, lines: int, since: float, began: float = 0.0, search: Search | None = None) -> LogPage:
    """The last ``lines`` since a Unix time; ``began``: when the unit first started on this machine, if known.

    Raises ``OSError`` if the journal cannot be read.
    """
    until = [f"--until=@{search.until:.6f}"] if search is not None and search.until else []
    with closing(_entries("--reverse", *until, *_matches(unit))) as entries:
        latest = next(entries, None)
        recent = takewhile(lambda entry: entry.time >= since, chain([latest] if latest else [], entries))
        backwards = (entry.line for entry in recent)
        found, notices = logs.newest(search.backwards(backwards) if search is not None else backwards, lines)
    if len(found) < lines and not notices:
        notices = _rotated(since, began)
    return LogPage(PREFIX + latest.cursor if latest else logs.START, found, notices)


def following(unit: str, position: str, since: float = 0.0, began: float = 0.0) -> LogPage:
    """A page of what follows a position, which may be :data:`~argosy.drivers.units.logs.START`; see :func:`last`."""
    cursor = position.removeprefix(PREFIX) if position.startswith(PREFIX) else ""
    # not --after-cursor, which does not tell whether the entry at the cursor is still there
    start = [f"--cursor={cursor}"] if cursor else [f"--since=@{since:.6f}"] if since > 0 else []
    notices = () if cursor else _rotated(since, began)
    lines: list[LogLine] = []
    size = 0
    with closing(_entries(*start, *_matches(unit))) as entries:
        for number, entry in enumerate(entries):
            if cursor and number == 0:
                if _identity(entry.cursor) == _identity(cursor):
                    continue
                notices = (logs.OVERTAKEN,)
            line = entry.line
            position = PREFIX + entry.cursor
            if line.time >= since:
                lines.append(line)
            size += len(line.text.encode()) + _LINE_BYTES
            if size >= logs.BYTES_MAX:
                break
    return LogPage(position, lines, notices)


def _matches(unit: str) -> tuple[str, ...]:
    return f"ARGOSY_UNIT={unit}", "+", *_DROPPED, f"OBJECT_SYSTEMD_UNIT={unit}"


def _identity(cursor: str) -> list[str]:
    """A cursor without its sequence number, which changes when journald moves an entry from /run to /var."""
    return [field for field in cursor.split(";") if not field.startswith(("s=", "i="))]


def _rotated(since: float, began: float) -> tuple[str, ...]:
    """A notice if the journal does not reach back as far as the lines that were asked for."""
    if not began:
        return ()
    with closing(_entries()) as entries:
        oldest = next(entries, None)
    if oldest is None:
        return ("the journal keeps nothing; see Storage= in journald.conf(5)",)
    if oldest.time > max(since, began):
        return (f"lines before {utc(oldest.time)} were rotated away by the journal",)
    return ()


def _entries(*arguments: str) -> Generator[_Entry]:
    """The entries that journalctl prints; closing the generator kills it."""
    command = [*_COMMAND, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL) as reader:
        assert reader.stdout is not None
        try:
            for raw in reader.stdout:
                yield _DECODER.decode(raw)
            reader.wait()
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise OSError(f"cannot parse the output of journalctl: {error}") from None
        finally:
            reader.kill()
    if reader.returncode:
        raise OSError(f"journalctl exited with status {reader.returncode}; the log of the host says why")


def _text(field: _Field) -> str:
    if not isinstance(field, list):
        return field or ""
    if all(isinstance(item, int) for item in field):
        return bytes(item for item in field if isinstance(item, int)).decode("utf-8", "replace")
    return " ".join(_text([*item] if isinstance(item, list) else str(item or "")) for item in field)
