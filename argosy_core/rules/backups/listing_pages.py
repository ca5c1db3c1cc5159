"""Divides the snapshots of a repository into pages, because all of them may not fit into one message.  Pure."""

from __future__ import annotations

from collections.abc import Iterable

from kernel.ports.backups import Snapshot

#: A page ends with the snapshot that brings it to so many bytes.
PAGE_BYTES = 2 * 2**20
#: A generous estimate of the bytes of a snapshot without its tags.
_FIELDS_BYTES = 400


def first_page(snapshots: Iterable[Snapshot]) -> list[Snapshot]:
    """Return as many of the first snapshots as fill a page."""
    page: list[Snapshot] = []
    size = 0
    for snapshot in snapshots:
        page.append(snapshot)
        size += _size(snapshot)
        if size >= PAGE_BYTES:
            break
    return page


def page_after(snapshots: Iterable[Snapshot], last_id: str) -> list[Snapshot]:
    """Return the page that follows an id.  In the order of ids, a deletion between two pages makes none go missing."""
    later = (snapshot for snapshot in snapshots if snapshot.id > last_id)
    return first_page(sorted(later, key=lambda snapshot: snapshot.id))


def is_full(page: Iterable[Snapshot]) -> bool:
    """Return whether another page may follow this one."""
    return sum(map(_size, page)) >= PAGE_BYTES


def _size(snapshot: Snapshot) -> int:
    return _FIELDS_BYTES + sum(map(len, snapshot.tags))
