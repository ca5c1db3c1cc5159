"""How the values of settings are written in the file and in a plan.  Pure."""

from __future__ import annotations

from functools import cache
from typing import NamedTuple

from msgspec import Struct, inspect

from kernel.util.documents import Value

from ..backups.policy import KEEP_ALL
from ..unitfile import syntax
from ..url_passwords import password_in

#: What an export has in the place of the password in a repository's address.
MASK = "***"
_SECONDS = {"d": 86400, "h": 3600, "min": 60, "s": 1}
_BYTES = {"T": 1024**4, "G": 1024**3, "M": 1024**2, "K": 1024}


class Shape(NamedTuple):
    """The type of a setting without None, and its annotations."""

    type: inspect.Type
    unit: str = ""
    initial: object = None
    description: str = ""


def shape_of(kind: inspect.Type) -> Shape:
    """Return the shape of a type of the model."""
    if isinstance(kind, inspect.UnionType) and kind.includes_none:
        return shape_of(kind.types[0])
    if not isinstance(kind, inspect.Metadata):
        return Shape(kind)
    extra = kind.extra or {}
    description = (kind.extra_json_schema or {}).get("description", "")
    return Shape(kind.type, extra.get("unit", ""), extra.get("initial"), description)


@cache
def fields_of(section: type[Struct]) -> tuple[inspect.Field, ...]:
    """Return the fields of a section."""
    info = inspect.type_info(section)
    assert isinstance(info, inspect.StructType)
    return info.fields


def read_number(text: str, unit: str) -> float:
    """Parse a number with the unit of its setting; raises ``ValueError`` without the text."""
    try:
        if unit == "duration":
            return round(syntax.duration(text), 3)
        if unit == "size":
            return syntax.size(text)
        if unit == "backups" and text == "all":
            return KEEP_ALL
        if text.isascii() and text.isdecimal() and not (unit == "backups" and int(text) == KEEP_ALL):
            return int(text)
    except ValueError:
        pass
    expected = {
        "duration": "a time span such as 30s, 5min or 72h",
        "size": "a size such as 500M or 10G",
        "backups": "a number from 1, or all",
    }
    raise ValueError(f"expected {expected.get(unit, 'a whole number')}")


def write_number(number: float, unit: str) -> int | str:
    """The reverse of :func:`read_number`, which loses no precision."""
    if unit == "backups" and number == KEEP_ALL:
        return "all"
    for suffix, factor in {"duration": _SECONDS, "size": _BYTES}.get(unit, {}).items():
        if number and not number % factor:
            return f"{int(number // factor)}{suffix}"
    return f"{number:.3f}".rstrip("0").removesuffix(".") + "s" if unit == "duration" else int(number)


def document_of(section: Struct) -> dict[str, Value]:
    """Return a section as the file has it, without the settings that are empty or have their initial value."""
    document = {}
    for field in fields_of(type(section)):
        value = getattr(section, field.name)
        shape = shape_of(field.type)
        if value is not None and value != shape.initial and (written := spelled(value, shape)) not in ("", [], {}):
            document[field.encode_name] = written
    return document


def spelled(value: object, shape: Shape) -> Value:
    """Return one value as the file has it."""
    if isinstance(value, Struct):
        return document_of(value)
    if isinstance(value, dict):
        return {key: spelled(item, shape) for key, item in sorted(value.items())}
    if isinstance(value, tuple):
        return [spelled(item, shape) for item in value]
    if isinstance(value, bool):
        return value
    return write_number(value, shape.unit) if isinstance(value, int | float) else str(value)


def masked(address: str) -> str:
    """Return the address of a repository without its password."""
    password = password_in(address)
    return address.replace(f":{password}@", f":{MASK}@") if password else address
