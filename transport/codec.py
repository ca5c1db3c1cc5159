"""Messages between hosts as CBOR: numbered types, plain fields, read strictly.

A type that crosses hosts is registered with :func:`wire` under a number that is never
used again for another type.  On the wire it is ``[number, field, field, ...]``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import fields, is_dataclass
from types import UnionType
from typing import Any, Final, get_args, get_origin, get_type_hints

from msgspec import Struct, to_builtins
from msgspec.structs import astuple
from mypy_extensions import mypyc_attr

from kernel.util import cbor

#: How deep a message may nest.
DEPTH_MAX: Final = 24

#: The fields of a message as plain data, and the reverse.
type ToWire = Callable[[Any], Sequence[Any]]
type FromWire = Callable[[list[Any]], Any]


@mypyc_attr(allow_interpreted_subclasses=True)
class FrameError(ValueError):
    """A peer sent bytes that are not a legal message; the link is closed."""


class _Type:
    __slots__ = ("cls", "from_wire", "number", "to_wire", "width")

    def __init__(self, number: int, cls: type, to_wire: ToWire, from_wire: FromWire, width: int) -> None:
        self.number = number
        self.cls = cls
        self.to_wire = to_wire
        self.from_wire = from_wire
        self.width = width


_by_number: dict[int, _Type] = {}
_by_class: dict[type, _Type] = {}


def wire[T](
    number: int, to_wire: ToWire | None = None, from_wire: FromWire | None = None
) -> Callable[[type[T]], type[T]]:
    """Register a dataclass under a stable number."""

    def register(cls: type[T]) -> type[T]:
        register_type(number, cls, to_wire, from_wire)
        return cls

    return register


def register_type(number: int, cls: type, to_wire: ToWire | None = None, from_wire: FromWire | None = None) -> None:
    """Register a type of a package that does not import the transport."""
    if number in _by_number:
        raise ValueError(f"message number {number} is {_by_number[number].cls.__name__} already")
    if is_dataclass(cls):
        names = [field.name for field in fields(cls)]
        to_wire = to_wire or (lambda m: [getattr(m, name) for name in names])
        from_wire = from_wire or _checked(cls, names)
    else:
        names = list(cls.__struct_fields__)  # type: ignore[attr-defined]
        to_wire = to_wire or astuple
    entry = _Type(number, cls, to_wire, from_wire or (lambda f: cls(*f)), len(names))
    _by_number[number] = entry
    _by_class[cls] = entry


def _checked(cls: type, names: list[str]) -> FromWire:
    """Makes a message of fields that have the types it declares; of a list, so have the items."""
    hints = get_type_hints(cls)
    kinds = [(name, _kinds(hints[name]), _item_kind(hints[name])) for name in names]

    def from_wire(given: list[Any]) -> Any:
        for (name, accepted, item), value in zip(kinds, given, strict=True):
            fits = type(value) in accepted or Any in accepted
            if not fits or (item is not Any and any(type(one) is not item for one in value)):
                raise ValueError(f"{name} has a wrong type")
        return cls(*given)

    return from_wire


def _kinds(hint: Any) -> tuple[Any, ...]:
    return tuple(get_origin(one) or one for one in (get_args(hint) if isinstance(hint, UnionType) else (hint,)))


def _item_kind(hint: Any) -> Any:
    return get_args(hint)[0] if get_origin(hint) is list else Any


def pack(value: Any) -> Any:
    """A registered message as ``[number, fields...]`` in an envelope; plain data as it is, a Struct as a map.

    Raises ``ValueError`` for data that no reader would accept.
    """
    kind = _by_class.get(type(value))
    if kind is None:
        if isinstance(value, Struct):
            value = to_builtins(value, builtin_types=(bytes,))
        cbor.check_plain(value, DEPTH_MAX - 2)  # an envelope and its frame are around it
        return [0, value]
    return [kind.number, *kind.to_wire(value)]


def unpack(packed: Any) -> Any:
    """The reverse of :func:`pack`; raises :class:`FrameError`."""
    if type(packed) is not list or not packed:
        raise FrameError("a message is an array that starts with its number")
    number = packed[0]
    if type(number) is not int:
        raise FrameError(f"a message starts with its number, not with {type(number).__name__}")
    if number == 0 and len(packed) == 2:
        return packed[1]
    kind = _by_number.get(number)
    if kind is None:
        raise FrameError(f"no message has the number {number!r}")
    if len(packed) != kind.width + 1:
        raise FrameError(f"{kind.cls.__name__} has {kind.width} fields, the message has {len(packed) - 1}")
    try:
        return kind.from_wire(packed[1:])
    except (TypeError, ValueError, KeyError, IndexError, AttributeError) as error:
        raise FrameError(f"{kind.cls.__name__}: {error}") from None


#: Plain data as CBOR; what is packed has been checked.
encode = cbor.encode


def decode(data: bytes) -> Any:
    """One plain CBOR value; raises :class:`FrameError`."""
    try:
        return cbor.decode(data, DEPTH_MAX)
    except cbor.DecodeError as error:
        raise FrameError(str(error)) from None
