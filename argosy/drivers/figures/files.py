"""Reads the kernel's small files with few system calls: a sample reads several for each unit."""

from __future__ import annotations

import os

_READ_BYTES = 16_384


def read(path: str) -> bytes:
    """The first 16 KiB of a file; empty if it cannot be read, such as that of a process that has ended."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            return os.read(descriptor, _READ_BYTES)
        finally:
            os.close(descriptor)
    except OSError:
        return b""


def number(text: bytes) -> int | None:
    """The number that is all of a file; None for anything else, such as ``max``."""
    return int(text) if text.strip().isdigit() else None


def field(text: bytes, name: bytes) -> int | None:
    """The number after ``name`` at the start of a line."""
    words = (b"\n" + text).partition(b"\n" + name + b" ")[2].split(None, 1)
    return number(words[0]) if words else None
