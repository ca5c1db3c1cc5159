"""etcd's v3 messages in protobuf, built from their table, and their conversion to and from the gateway's JSON.

No generated code: the classes are built once from :data:`MESSAGES`, in a pool of their own.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Any, Final

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import Message

from argosy_core.store.kv import TXN_OPERATIONS_MAX

from ..v3.encoding import JSON_DEPTH_MAX, BadMessage, b64, bounded, entry_counter, read_given
from ..v3.exchange import Header
from ..v3.messages import MESSAGES, UNIONS, Enum, Many, Small, Unsigned

_Field = descriptor_pb2.FieldDescriptorProto
_TYPES: Final = {
    bytes: _Field.TYPE_BYTES,
    str: _Field.TYPE_STRING,
    bool: _Field.TYPE_BOOL,
    int: _Field.TYPE_INT64,
    Unsigned: _Field.TYPE_UINT64,
    Small: _Field.TYPE_UINT32,
}
_PACKAGE: Final = "argosy.v3"


def _build() -> dict[str, type[Message]]:
    file = descriptor_pb2.FileDescriptorProto(name="argosy/v3.proto", package=_PACKAGE, syntax="proto3")
    for name, fields in MESSAGES.items():
        made = file.message_type.add(name=name)
        union = UNIONS.get(name, ())
        if union:
            made.oneof_decl.add(name="one")
        for field, (number, kind) in fields.items():
            many = isinstance(kind, Many)
            of = kind.of if many else kind
            label = _Field.LABEL_REPEATED if many else _Field.LABEL_OPTIONAL
            entry = made.field.add(name=field, number=number, label=label)
            if isinstance(of, Enum):  # an open enumeration is a number of 32 bits on the wire
                entry.type = _Field.TYPE_INT32
            elif isinstance(of, str):
                entry.type, entry.type_name = _Field.TYPE_MESSAGE, f".{_PACKAGE}.{of}"
            else:
                entry.type = _TYPES[of]
            if field in union:
                entry.oneof_index = 0
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{_PACKAGE}.{name}")) for name in MESSAGES
    }


#: Class by the name of its message.
CLASSES: dict[str, type[Message]] = _build()


def to_document(message: Message) -> dict[str, Any]:
    """A message in the form of the JSON gateway, without zero values as on the wire.  Raises :class:`BadMessage`."""
    return _document(message, count())


def _document(message: Message, entries: Iterator[int]) -> dict[str, Any]:
    return {field.name: _spell(value, entries) for field, value in message.ListFields()}


def _spell(value: Any, entries: Iterator[int]) -> Any:
    if isinstance(value, bytes):
        return b64(value)
    if isinstance(value, (bool, int, str)):
        return value
    if isinstance(value, Message):
        return _document(value, entries)
    return [_spell(item, entries) for item in bounded(value, entries)]


#: Message -> its fields that are neither messages nor lists, and the others with their kinds.
_PLAIN: Final = {
    name: tuple(field for field, (_, kind) in fields.items() if not isinstance(kind, (str, Many)))
    for name, fields in MESSAGES.items()
}
_NESTED: Final = {
    name: tuple((field, kind) for field, (_, kind) in fields.items() if isinstance(kind, (str, Many)))
    for name, fields in MESSAGES.items()
}


def to_fields(name: str, message: Message, txn_operations: int = TXN_OPERATIONS_MAX) -> dict[str, Any]:
    """A message as :func:`argosy.gateway.v3.encoding.read` gives it, without JSON; raises :class:`BadMessage`."""
    return _fields(name, message, 0, entry_counter(txn_operations))


def _fields(name: str, message: Message, depth: int, entries: Iterator[int]) -> dict[str, Any]:
    if depth > JSON_DEPTH_MAX:
        raise BadMessage(f"the message nests deeper than {JSON_DEPTH_MAX}")
    fields: dict[str, Any] = {field: getattr(message, field) for field in _PLAIN[name]}
    for field, kind in _NESTED[name]:
        if isinstance(kind, str):
            is_given = message.HasField(field)
            fields[field] = _fields(kind, getattr(message, field), depth + 1, entries) if is_given else None
        else:
            items = bounded(getattr(message, field), entries)
            is_plain = not isinstance(kind.of, str)
            fields[field] = list(items) if is_plain else [_fields(kind.of, m, depth + 1, entries) for m in items]
    return fields


class AnswerEncoder:
    """Encodes answers that begin with a header.  Building a message costs several times as much as changing one."""

    def __init__(self) -> None:
        self._message: Any = CLASSES["Done"]()  # only a header
        self._header: Any = self._message.header
        self._last = Header(0, 0, 0, 0)
        self._header.SetInParent()

    def encode(self, name: str, header: Header, fields: dict[str, Any]) -> bytes:
        """The message of this name; in protobuf, concatenated parts of a message are that message."""
        last = self._last
        self._last = header
        if (header.cluster_id, header.member_id, header.raft_term) != (last.cluster_id, last.member_id, last.raft_term):
            self._header.cluster_id = header.cluster_id
            self._header.member_id = header.member_id
            self._header.raft_term = header.raft_term
        self._header.revision = header.revision
        data: bytes = self._message.SerializeToString()
        if any(fields.values()):
            data += CLASSES[name](**fields).SerializeToString()
        return data


def from_document(name: str, document: Any) -> Message:
    """An answer in the JSON gateway's spelling, as a message; raises :class:`BadMessage`."""
    return CLASSES[name](**read_given(name, document))
