"""Commands about keys of the store."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import asdict

from actors.operator.arguments import PAGE_MAX
from actors.operator.verbs.kv import (
    BrowseArguments,
    DeleteArguments,
    GetArguments,
    ListKeysArguments,
    PutArguments,
    WatchArguments,
)
from argosy_core.rules.records import SECRETS
from argosy_core.store import auth, commands
from argosy_core.store.store import OWN_PREFIX, Item, Store, prefix_end
from kernel.errors import BadRequest
from kernel.util.escapes import escape, unescape

from ...call import Call

#: Largest value and key an operator may write, in bytes.
VALUE_BYTES_MAX = 1536 * 1024
KEY_BYTES_MAX = 4096
#: The longest wait of a watch for an event, and the time between two reads, in seconds.
WATCH_S_MAX = 60.0
WATCH_AGAIN_S = 0.05
#: The most revisions that one read of a watch scans.
WATCH_REVISIONS_MAX = 2_000


class KeyValue(Struct, omit_defaults=True):
    """A key as it is stored; ``value`` is text where it is UTF-8, and None after a deletion.

    ``escaped_key``: the exact name of a key that has bytes which need escapes.
    """

    key: str
    value: str | bytes | None
    create_revision: int
    mod_revision: int
    version: int
    lease: int
    escaped_key: str = ""


def _shown(key: bytes, item: Item) -> KeyValue:
    value = b"(not shown)" if key.startswith(SECRETS) or key == auth.KEY else item.value
    try:
        text: str | bytes = value.decode()
    except UnicodeDecodeError:
        text = value
    escaped = escape(key)
    escaped_key = "" if escaped.encode() == key else escaped
    return KeyValue(_text_of(key), text, item.create, item.mod, item.version, item.lease, escaped_key)


def _text_of(key: bytes) -> str:
    return key.decode(errors="backslashreplace")


def _is_hidden(key: bytes, asked: bytes) -> bool:
    """Whether a key is Argosy's own, and the operator did not ask for such."""
    return key.startswith(OWN_PREFIX) and not asked.startswith(OWN_PREFIX)


def _key_of(text: str, is_escaped: bool) -> bytes:
    if not text:
        raise BadRequest("a key has at least one byte")
    return unescape(text) if is_escaped else text.encode()


def _writable(text: str, is_escaped: bool = False) -> bytes:
    key = _key_of(text, is_escaped)
    if key.startswith(OWN_PREFIX):
        raise BadRequest("keys below /_argosy/ are Argosy's own, and cannot be changed directly")
    return key


# -- reading -------------------------------------------------------------------------------------------


async def get(call: Call, args: GetArguments) -> KeyValue | None:
    """One key."""
    key = _key_of(args.key, args.escaped)

    def read(store: Store) -> KeyValue | None:
        item = store.live.get(key)
        return _shown(key, item) if item is not None else None

    return await call.read(read, not args.local)


class KeyList(Struct):
    """Keys as they are at a revision."""

    revision: int
    items: list[KeyValue]


async def list_keys(call: Call, args: ListKeysArguments) -> KeyList:
    """The keys with a prefix."""
    prefix = (args.key or "/").encode()

    def read(store: Store) -> KeyList:
        end = prefix_end(prefix)
        after_own = prefix_end(OWN_PREFIX)
        if _is_hidden(OWN_PREFIX, prefix) and OWN_PREFIX.startswith(prefix):  # there may be millions of them
            found = [*store.range(prefix, OWN_PREFIX, 0, args.limit), *store.range(after_own, end, 0, args.limit)]
            found = found[: args.limit] if args.limit > 0 else found
        else:
            found = store.range(prefix, end, 0, args.limit)
        return KeyList(store.revision, [_shown(key, item) for key, item in found])

    return await call.read(read, not args.local)


class FolderEntry(Struct):
    """A key without its value; or a folder, which stands for all keys that begin with ``key``."""

    key: str
    folder: bool
    bytes: int = 0
    mod_revision: int = 0
    lease: int = 0


class Folder(Struct):
    """A page of entries; ``next`` is empty on the last one."""

    items: list[FolderEntry]
    next: str


async def browse(call: Call, args: BrowseArguments) -> Folder:
    """One level of the keys, with ``/`` as the separator, and without Argosy's own; an entry costs one lookup.

    With ``escaped``, the prefix and the keys of the answer are in the form of :mod:`kernel.util.escapes`.
    """
    if not 1 <= args.limit <= PAGE_MAX:
        raise BadRequest(f"limit: 1 to {PAGE_MAX}, not {args.limit}")
    prefix = _key_of(args.prefix, args.escaped) if args.prefix else b""
    name_of = escape if args.escaped else _text_of
    try:
        start = max(prefix, bytes.fromhex(args.after))  # a key need not be text
    except ValueError:
        raise BadRequest("after: expected the value of 'next' from the previous page") from None

    def read(store: Store) -> Folder:
        at = start
        end = prefix_end(prefix) if prefix else b""
        entries: list[FolderEntry] = []
        while found := store.range(at, end, 0, 1):
            key, item = found[0]
            if key.startswith(OWN_PREFIX):
                at = prefix_end(OWN_PREFIX)
            elif len(entries) == args.limit:
                return Folder(entries, key.hex())
            elif (slash := key.find(b"/", len(prefix))) >= 0:
                entries.append(FolderEntry(name_of(key[: slash + 1]), True))
                at = prefix_end(key[: slash + 1])
            else:
                entries.append(FolderEntry(name_of(key), False, len(item.value), item.mod, item.lease))
                at = key + b"\0"
        return Folder(entries, "")

    return await call.read(read, linearizable=False)


class KeyEvent(KeyValue, kw_only=True):
    """``type``: ``put`` or ``delete``."""

    type: str


class KeyEvents(Struct):
    """Events, and the last revision that they cover."""

    revision: int
    events: list[KeyEvent]


async def watch(call: Call, args: WatchArguments) -> KeyEvents:
    """Wait for events; the answer is empty if there are none in time."""
    key = args.key.encode()
    end = prefix_end(key) if args.prefix else None
    first = args.revision
    deadline = call.actor.now() + min(args.wait, WATCH_S_MAX)

    def is_watched(changed: bytes) -> bool:
        inside = changed == key if end is None else key <= changed and (not end or changed < end)
        return inside and not _is_hidden(changed, key)

    def read(store: Store) -> KeyEvents:
        found = KeyEvents(store.revision, [])
        for event in store.events_from(first, WATCH_REVISIONS_MAX) if 0 < first <= store.revision else ():
            found.revision = event.revision
            for change in event.changes:
                item = change.item or change.prev
                if item is None or not is_watched(change.key):
                    continue
                shown = KeyEvent(**asdict(_shown(change.key, item)), type="put" if change.item else "delete")
                if change.item is None:
                    shown.value = None
                    shown.mod_revision = event.revision
                found.events.append(shown)
        return found

    while True:
        found = await call.read(read, linearizable=False)
        if found.events or call.actor.now() >= deadline:
            return found
        is_behind = 0 < first <= found.revision + 1 - WATCH_REVISIONS_MAX
        first = max(first, found.revision + 1)
        await call.actor.sleep(0 if is_behind else WATCH_AGAIN_S)


# -- writing -------------------------------------------------------------------------------------------


async def put(call: Call, args: PutArguments) -> dict[str, int]:
    """Write a key; the revision of the change."""
    data = args.value if isinstance(args.value, bytes) else str(args.value).encode()
    if len(data) > VALUE_BYTES_MAX:
        raise BadRequest(f"a value has at most {VALUE_BYTES_MAX} bytes, this one {len(data)}")
    key = _writable(args.key)
    if len(key) > KEY_BYTES_MAX:
        raise BadRequest(f"a key has at most {KEY_BYTES_MAX} bytes, this one {len(key)}")
    if args.ttl is None:
        return {"revision": (await call.change(commands.put_leased(key, data, 0)))["revision"]}
    if not args.key.startswith("/"):
        raise BadRequest("--ttl: only keys that start with /")
    return {"revision": (await call.change(commands.v2_set(args.key, data, int(args.ttl * 1000), False))).index}


async def delete(call: Call, args: DeleteArguments) -> dict[str, int]:
    """Delete keys; the revision of the change, and how many are gone."""
    key = _writable(args.key, args.escaped)
    if args.prefix and OWN_PREFIX.startswith(key):
        raise BadRequest("this prefix would delete Argosy's own keys")
    result = await call.change(commands.delete_range(key, prefix_end(key) if args.prefix else None))
    return {"revision": result["revision"], "deleted": result["deleted"]}
