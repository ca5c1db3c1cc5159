"""A plain service that keeps appending its machine's name to a file on a block volume."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ...waiting import wait_until
from .cluster import LOOK_S, Stack
from .installation import GUEST

#: Its main process syncs, and its stop timeout is longer than any test waits.
_UNIT = """[Service]
StateDirectory=book
ExecStart=/bin/bash -c 'exec dd of=/var/lib/book/rows bs=4k conv=notrunc oflag=append,sync < <(while hostname; do sleep 1; done)'
Restart=always
TimeoutStopSec=1h
[X-Argosy]
VolumeStorage=/var/lib/book block size=32M
"""


@contextmanager
def book_on_guest(stack: Stack) -> Iterator[None]:
    """Start it on the guest.  In the end it must run somewhere, with the rows that it had synced at the beginning."""
    site = stack.site

    def rows() -> list[str]:
        return site.argosy("unit", "exec", "book", "--", "cat", "/var/lib/book/rows").stdout.split()

    (site.folder / "book.service").write_text(_UNIT)
    site.ok("unit", "start", site.folder / "book.service")
    (volume,) = (row for row in site.json("volume", "list") if row["units"] == ["book.service"])
    if volume["machine"] != GUEST:
        site.ok("volume", "move", volume["volume"], GUEST)
    wait_until("rows of the guest", lambda: rows()[-2:] == [GUEST, GUEST], look_s=LOOK_S)
    synced = rows()[:-1]
    yield
    assert wait_until("its rows", rows, look_s=LOOK_S)[: len(synced)] == synced
    site.ok("unit", "destroy", "book")
