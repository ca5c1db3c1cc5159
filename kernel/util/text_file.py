"""Reads a text file that a person wrote, up to a limit."""

from __future__ import annotations

from pathlib import Path

from .text import TextError, decode


def read_text(path: str | Path, bytes_max: int) -> str:
    """A file's text, as :func:`kernel.util.text.decode` gives it; raises ``TextError``, also if it cannot be opened.

    No more than the limit is read, so a huge file or a device without an end is refused at once.
    """
    try:
        with open(path, "rb") as file:
            data = file.read(bytes_max + 1)
    except OSError as error:
        raise TextError(error.strerror) from None
    if len(data) > bytes_max:
        raise TextError(f"is larger than the limit of {bytes_max} bytes; check that it is the right file")
    return decode(data)
