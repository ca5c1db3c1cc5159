"""Keeps the C library's allocator from slowing down streams."""

from __future__ import annotations

from functools import cache

#: The largest buffer that is reused; twice as many bytes may stay with a heap when they are free.
_BUFFER_BYTES = 6 * 1024 * 1024


@cache
def reuse_large_buffers() -> None:
    """Stop glibc from giving each piece of a stream back to the kernel: the page faults cost more than the copies.

    Freeing a large block raises its dynamic thresholds (mallopt(3)), and is harmless with any other allocator.
    """
    bytes(_BUFFER_BYTES)
