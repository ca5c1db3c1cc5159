"""The JSON of etcd's v3 gateway: validates requests and encodes answers.

Bytes are base64, 64-bit numbers are strings going out and strings or numbers coming in, fields
have their snake_case name going out and either spelling coming in, and whatever is zero or
empty is left out.  Unknown fields are ignored, as in etcd.
"""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import count
from typing import Any, Final

from argosy_core.store.kv import TXN_OPERATIONS_MAX, total_max

from ..v2.convert import dumps
from .messages import CHOICES, MESSAGES, Enum, Many, Small, Unsigned

#: How deep a request may nest.
JSON_DEPTH_MAX: Final = 32
#: Entries of all lists in a request: a transaction has far fewer operations.
ENTRIES_MAX = 2_000
#: Documents of one body that is read whole.
DOCUMENTS_MAX: Final = 10_000


class BadMessage(ValueError):
    """The body is not the message that this path takes."""


_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,19})")
_BLANK: Final = re.compile(r"[ \t\r\n]*")
_ZERO: Final = {bytes: b"", int: 0, Unsigned: 0, Small: 0, bool: False, str: ""}
#: Numbers by kind: the least, and the first that is too large.
_BOUNDS: Final = {int: (-(2**63), 2**63), Unsigned: (0, 2**64), Small: (0, 2**32)}


def _camel(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(part.capitalize() for part in rest)


_NAMES: dict[str, dict[str, str]] = {
    message: {spelling: field for field in fields for spelling in (field, _camel(field))}
    for message, fields in MESSAGES.items()
}
_KINDS: Final = {message: {field: kind for field, (_, kind) in fields.items()} for message, fields in MESSAGES.items()}


def documents(body: bytes, several: bool) -> list[Any]:
    """The JSON documents of a body, or the first one alone; raises :class:`BadMessage`."""
    return list(each_document(body, several))


def each_document(body: bytes, several: bool) -> Iterator[Any]:
    """As :func:`documents`, but each is parsed when it is taken."""
    try:
        text = body.decode()
    except UnicodeDecodeError:
        raise BadMessage("the body is not UTF-8") from None
    decoder = json.JSONDecoder()
    found = at = 0
    while True:
        blank = _BLANK.match(text, at)
        at = blank.end() if blank else at
        if at >= len(text):
            return
        try:
            value, at = decoder.raw_decode(text, at)
        except (ValueError, RecursionError) as error:
            raise BadMessage(f"the body is not JSON: {error}") from None
        found += 1
        if found > DOCUMENTS_MAX:
            raise BadMessage(f"documents_max: {DOCUMENTS_MAX} documents in a body of known length")
        yield value
        if not several:
            return


def entry_counter(txn_operations: int) -> Iterator[int]:
    """Counts the entries of one request; a higher limit for transactions allows more of them."""
    return count(0 if txn_operations <= TXN_OPERATIONS_MAX else -total_max(txn_operations))


def read(message: str, value: Any, txn_operations: int = TXN_OPERATIONS_MAX) -> dict[str, Any]:
    """A message by its name: every field is there, zero where it was not given.

    A nested message that was not given is None.  Raises :class:`BadMessage`.
    """
    return _read(message, value, 0, entry_counter(txn_operations))


def read_given(message: str, value: Any) -> dict[str, Any]:
    """As :func:`read`, but only the fields that were given."""
    return _read(message, value, 0, None)


def _read(message: str, value: Any, depth: int, entries: Iterator[int] | None) -> dict[str, Any]:
    """``entries`` counts the list items of a request, which gets all of its fields; None for an answer."""
    if depth > JSON_DEPTH_MAX:
        raise BadMessage(f"the message nests deeper than {JSON_DEPTH_MAX}")
    if value is None:
        value = {}
    if type(value) is not dict:
        raise BadMessage(f"a {message} message must be an object, not {_kind_of(value)}")
    kinds = _KINDS[message]
    names = _NAMES[message]
    out: dict[str, Any] = {}
    if entries is not None:
        out.update(_ZEROS[message])
        out.update({name: [] for name in _LISTS[message]})
    for spelling, given in value.items():
        name = names.get(spelling)
        if name is None or given is None:
            continue
        out[name] = _field(name, kinds[name], given, depth, entries)
    if entries is not None and message in CHOICES and sum(part is not None for part in out.values()) > 1:
        raise BadMessage(f"a {message} message must have one of {', '.join(kinds)}, not several")
    return out


def _zero(kind: Any) -> Any:
    if isinstance(kind, Many):
        return []
    if isinstance(kind, Enum):
        return 0
    return None if isinstance(kind, str) else _ZERO[kind]


#: What a message has whose fields were not given, and those of its fields that are lists.
_ZEROS: Final = {message: {name: _zero(kind) for name, kind in kinds.items()} for message, kinds in _KINDS.items()}
_LISTS: Final = {
    message: [name for name, kind in kinds.items() if isinstance(kind, Many)] for message, kinds in _KINDS.items()
}


def _field(name: str, kind: Any, given: Any, depth: int, entries: Iterator[int] | None) -> Any:
    if kind is bytes:
        return _bytes(name, given)
    if kind in _BOUNDS:
        return _int(name, kind, given)
    if isinstance(kind, str):
        return _read(kind, given, depth + 1, entries)
    if isinstance(kind, Many):
        if type(given) is not list:
            raise BadMessage(f"{name} must be a list, not {_kind_of(given)}")
        return [_field(name, kind.of, item, depth, entries) for item in bounded(given, entries)]
    if isinstance(kind, Enum):
        return _enum(name, kind, given)
    if type(given) is not kind:
        raise BadMessage(f"{name} must be a {kind.__name__}, not {_kind_of(given)}")
    if kind is str:
        try:
            given.encode()
        except UnicodeEncodeError:
            raise BadMessage(f"{name} is not valid UTF-8") from None
    return given


def bounded(items: Iterable[Any], entries: Iterator[int] | None) -> Iterator[Any]:
    """The items of a list; raises :class:`BadMessage` when those of a request have too many together."""
    for item in items:
        if entries is not None and next(entries) >= ENTRIES_MAX:
            raise BadMessage(f"entries_max: the lists of a request have at most {ENTRIES_MAX} entries")
        yield item


def _kind_of(given: Any) -> str:
    """The type of a wrong value; its content may be a password."""
    kinds = {dict: "an object", list: "a list", str: "a string", bool: "true or false", type(None): "null"}
    return kinds.get(type(given), "a number")


def _enum(name: str, kind: Enum, given: Any) -> int:
    if type(given) is str and given in kind.names:
        return kind.names.index(given)
    if type(given) is int and -(2**31) <= given < 2**31:  # proto3: what it means is for the server to say
        return given
    raise BadMessage(f"{name} must be one of {', '.join(kind.names)}, not {json.dumps(given)[:40]}")


def _bytes(name: str, given: Any) -> bytes:
    if type(given) is not str:
        raise BadMessage(f"{name} must be base64, not {_kind_of(given)}")
    text = given.replace("\n", "").replace("\r", "")
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        return _unusual_bytes(text)


def _unusual_bytes(text: str) -> bytes:
    """Protobuf's JSON also allows base64 with the alphabet for URLs, and without padding."""
    try:
        return base64.b64decode(text if "=" in text else text + "=" * (-len(text) % 4), b"-_", validate=True)
    except binascii.Error, ValueError:
        alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_"
        at = next((n for n, c in enumerate(text) if c not in alphabet), len(text) // 4 * 4)
        raise BadMessage(f"illegal base64 data at input byte {at}") from None


def _int(name: str, kind: Any, given: Any) -> int:
    if type(given) is str:
        given = int(given) if _NUMBER.fullmatch(given) else None
    low, high = _BOUNDS[kind]
    if type(given) is not int or not low <= given < high:
        raise BadMessage(f"{name} must be a whole number from {low} to {high - 1}")
    return given


# -- answers ---------------------------------------------------------------------------------------


def b64(data: bytes) -> str:
    """Bytes as the gateway spells them."""
    return base64.b64encode(data).decode()


#: Makes a part of an answer: :func:`lean` for JSON, ``dict`` for gRPC.
Form = Callable[..., dict[str, Any]]


def lean(**fields: Any) -> dict[str, Any]:
    """An object without zero and empty values; 64-bit numbers become strings."""
    out: dict[str, Any] = {}
    for name, value in fields.items():
        if value is None or value is False or value == 0 or value in ("", b""):
            continue
        if type(value) is list and not value:
            continue
        if type(value) is int:
            value = str(value)
        elif type(value) is bytes:
            value = b64(value)
        out[name] = value
    return out


def body(value: dict[str, Any]) -> bytes:
    """One answer."""
    return dumps(value)[:-1]


def line(value: dict[str, Any]) -> bytes:
    """One message of a stream."""
    return dumps({"result": value})
