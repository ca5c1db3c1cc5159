"""Text from outside never controls the operator's terminal.

Names, values, logs, reasons and errors may hold control characters.  When a command writes to a
terminal they are escaped (``\\x1b``), not interpreted, whoever prints them.  When it writes elsewhere
they stay as they are.  Programs that run in a unit with this terminal as their own
(``unit exec``) bypass this, and so does :data:`argosy.cli.output.screen.console`, which does its own escaping.
"""

from __future__ import annotations

import io
import os
import sys
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

#: Characters that change the direction of text or end a line unseen, besides those of ECMA-48.
_INVISIBLE = [0x061C, 0x200E, 0x200F, *range(0x2028, 0x202F), *range(0x2066, 0x206A)]
_SHOWN = {
    **{code: f"\\x{code:02x}" for code in [*range(0x20), *range(0x7F, 0xA0)]},
    **{code: f"\\u{code:04x}" for code in _INVISIBLE},
}
_SHOWN_IN_TEXT = {code: shown for code, shown in _SHOWN.items() if chr(code) not in "\n\t"}


def visible(text: str) -> str:
    """Escape the control characters of a text, except newlines and tabs."""
    return text.translate(_SHOWN_IN_TEXT)


def visible_line(text: str) -> str:
    """Escape all control characters, so that the text stays on one line."""
    return text.translate(_SHOWN)


class _Shown(io.BufferedIOBase):
    """Writes bytes to a terminal, with their control characters escaped."""

    name = "<terminal>"

    def __init__(self, terminal: TextIO) -> None:
        self.terminal = terminal

    def write(self, data: ReadableBuffer) -> int:
        """Write all of the data."""
        self.terminal.write(visible(bytes(data).decode("utf-8", "backslashreplace")))
        return memoryview(data).nbytes

    def flush(self) -> None:
        """Flush the terminal."""
        self.terminal.flush()

    def writable(self) -> bool:
        """True: the stream is write-only."""
        return True

    def isatty(self) -> bool:
        """True: the stream wraps a terminal."""
        return True

    def fileno(self) -> int:
        """The terminal's file descriptor."""
        return self.terminal.fileno()


def _protected(stream: TextIO) -> TextIO:
    if isinstance(stream, io.TextIOWrapper) and stream.encoding == "ascii":  # the C locale cannot print users' text
        stream.reconfigure(encoding="utf-8", errors=stream.errors)
    if not stream.isatty():
        return stream
    return io.TextIOWrapper(_Shown(stream), "utf-8", "backslashreplace", line_buffering=True, write_through=True)


def protect() -> None:
    """From here on nothing that is printed controls the terminal."""
    os.environ["PYTHON_COLORS"] = "0"  # The colours of a traceback would be escaped too.
    sys.stdout, sys.stderr = _protected(sys.stdout), _protected(sys.stderr)


def terminal_of(stream: TextIO) -> TextIO | None:
    """The terminal behind a protected stream, for code that may send control sequences."""
    shown = getattr(stream, "buffer", None)
    return shown.terminal if isinstance(shown, _Shown) else None
