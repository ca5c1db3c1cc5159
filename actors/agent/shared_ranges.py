"""The ranges that look the same to every agent, and the form in which voters send them.

They carry most of the traffic of a large fleet. A voter encodes each of their events once for all its agents, and
answers several reads in one request. Keys and items travel as MessagePack inside the frame, without their leases.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Raw, msgpack

from argosy_core.rules.network.records import MEMBERS, SUBNETS
from argosy_core.rules.network.services import ALIASES, SERVICES
from argosy_core.rules.records import ENDPOINTS
from argosy_core.store.store import Change, Event, Item, Store

from .messages import ANSWER_BYTES_MAX, KeyRange

#: The most keys of a range that is read together with others. A larger one is read in pages.
_KEYS_MAX = 1_000
#: The number of keys after which no further range is read for one request, so that the voter's turn stays short.
_ANSWER_KEYS_MAX = 5_000
_SHARED = (MEMBERS, SUBNETS, ALIASES, SERVICES, ENDPOINTS)

#: The fields of an :class:`Item`.
_Fields = tuple[bytes, int, int, int, int, int]
_events_decoder = msgpack.Decoder(list[tuple[int, list[tuple[bytes, _Fields | None]]]])
_items_decoder = msgpack.Decoder(list[tuple[bytes, _Fields]])


def is_shared(key: bytes) -> bool:
    """Return whether the range that begins with this key looks the same to every agent."""
    return key.startswith(_SHARED)


def _public(item: Item | None) -> _Fields | None:
    return (item.value, item.create, item.mod, item.version, 0, item.expires) if item is not None else None


def encode_event(event: Event) -> bytes:
    """Encode one event for :func:`join_events`."""
    return msgpack.encode((event.revision, [(change.key, _public(change.item)) for change in event.changes]))


def join_events(events: list[bytes]) -> bytes:
    """Make a list of encoded events, without encoding them again."""
    return msgpack.encode([Raw(event) for event in events])


def decode_events(encoded: bytes) -> list[Event]:
    """Reverse :func:`join_events`. Raises ``msgspec.DecodeError``."""
    return [
        Event(revision, tuple(Change(key, Item(*fields) if fields else None, None) for key, fields in changes), None)
        for revision, changes in _events_decoder.decode(encoded)
    ]


def read_ranges(ranges: Iterable[KeyRange], store: Store) -> tuple[int, list[bytes | None]]:
    """Return the answer to ``AgentReads``."""
    found: list[bytes | None] = []
    bytes_left = ANSWER_BYTES_MAX
    keys_left = _ANSWER_KEYS_MAX
    for key, end in ranges:
        if keys_left <= 0 or bytes_left <= 0:
            found.append(None)
            continue
        items = store.range(key, end, 0, _KEYS_MAX + 1)
        encoded = msgpack.encode([(key, _public(item)) for key, item in items])
        keys_left -= len(items)
        bytes_left -= len(encoded)
        found.append(encoded if len(items) <= _KEYS_MAX and bytes_left >= 0 else None)
    return store.revision, found


def decode_items(encoded: bytes) -> list[tuple[bytes, Item | None]]:
    """Decode one range of :func:`read_ranges`. Raises ``msgspec.DecodeError``."""
    return [(key, Item(*fields)) for key, fields in _items_decoder.decode(encoded)]
