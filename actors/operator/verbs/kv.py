"""Verbs about applications' keys."""

from __future__ import annotations

from typing import Annotated, Any

from msgspec import Struct

from argosy_core.rules.version import ESCAPES_KEYS, Since

from ..arguments import Arguments
from ..verb import Verb


class GetArguments(Arguments, frozen=True):
    r"""``local``: as this host knows it, also without a quorum; ``escaped``: ``\xNN`` in the key stands for a byte."""

    key: str
    local: bool = False
    escaped: bool = False


class ListKeysArguments(Arguments, frozen=True):
    """``key``: a prefix."""

    key: str = "/"
    limit: int = 10_000
    local: bool = False


class BrowseArguments(Arguments, frozen=True):
    """The keys and folders directly below ``prefix``; ``after``: ``next`` of the previous page."""

    prefix: str = ""
    after: str = ""
    limit: int = 100
    escaped: bool = False


class WatchArguments(Arguments, frozen=True):
    """A key or a ``prefix``, the first ``revision`` (0: the next one), and the seconds to ``wait`` for an event."""

    key: str
    prefix: bool = False
    revision: int = 0
    wait: float = 20.0


class PutArguments(Arguments, frozen=True):
    """``value``: text or bytes; ``ttl``: seconds after which the key is deleted."""

    key: str
    value: Any
    ttl: float | None = None


class DeleteArguments(Arguments, frozen=True):
    """``prefix``: all keys that start with ``key``."""

    key: str
    prefix: bool = False
    escaped: Annotated[bool, Since(ESCAPES_KEYS)] = False


class ListedKey(Struct):
    """A key with its value, which is text if it is UTF-8, and bytes otherwise."""

    key: str
    #: msgspec cannot convert to a union of text and bytes.
    value: object


class ListedKeys(Struct):
    """The part of the answer to ``kv.ls`` that has the keys."""

    items: list[ListedKey]


GET = Verb("kv.get", GetArguments)
LIST = Verb("kv.ls", ListKeysArguments).answering(ListedKeys)
BROWSE = Verb("kv.browse", BrowseArguments)
WATCH = Verb("kv.watch", WatchArguments)
PUT = Verb("kv.put", PutArguments)
DELETE = Verb("kv.del", DeleteArguments)
