"""Lets a fleet of a few units have what otherwise only large ones have: sets, and the compact format."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from actors.replica.packing import Packing
from argosy_core.store import codec, keyspace, packing


@contextmanager
def packed_at_once() -> Iterator[None]:
    """Each replica packs all its keys at every fourth tick or so, however recently they have changed."""
    tick = Packing.tick

    def eagerly(part: Packing, now: float) -> None:
        tick(part, now)
        store = part._replica.store
        if int(now * 20) % 4 == 0:
            next(packing.steps(store, store.revision), None)

    with (
        patch.object(Packing, "tick", eagerly),
        patch.object(packing, "MEMBERS_MIN", 1),
        patch.object(keyspace, "PLAIN_SAVED_MAX", -100_000),  # sets that small save nothing
        patch.object(codec, "SHORTENED_BYTES_MIN", 0),
    ):
        yield
