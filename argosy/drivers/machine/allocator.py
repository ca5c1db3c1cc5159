"""Keeps the C library's allocator from slowing down streams, and from holding memory that is free."""

from __future__ import annotations

from functools import cache

lazy from .linux import libc

#: The largest buffer that is reused; twice as many bytes may stay with a heap when they are free.
_BUFFER_BYTES = 6 * 1024 * 1024
#: The parameter of mallopt(3) for the most heaps.
_M_ARENA_MAX = -8


@cache
def reuse_large_buffers() -> None:
    """Stop glibc from giving each piece of a stream back to the kernel: the page faults cost more than the copies.

    Freeing a large block raises its dynamic thresholds (mallopt(3)), and is harmless with any other allocator.
    """
    bytes(_BUFFER_BYTES)


def share_one_heap() -> None:
    """Keep glibc from giving each new thread a heap with free memory of its own. Python's threads take turns anyway."""
    configure = getattr(libc, "mallopt", None)  # Other C libraries may lack it.
    if configure is not None:
        configure(_M_ARENA_MAX, 1)


def release_free_memory() -> None:
    """Give free pages back to the kernel. After a voter has read its log, glibc would keep 32 MiB of them for good."""
    trim = getattr(libc, "malloc_trim", None)  # Other C libraries lack it.
    if trim is not None:
        trim(0)
