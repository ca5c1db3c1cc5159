"""The verbs of clients, with the declared types of their arguments and answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import is_dataclass
from enum import Enum
from inspect import Parameter
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, TypeAliasType, Union, get_args, get_origin, get_type_hints, is_typeddict

from msgspec import Struct, UnsetType, structs

from argosy.control.table import COMMANDS

from .signatures import COMPUTED, render

#: Only hosts send these, like the verbs that begin with "host.".
_OF_HOSTS = {
    *("app.clone-name", "app.clone-tend", "app.evict-preview", "app.lost-images", "app.observe", "app.plan-update"),
    *("authority.keys", "certificate.server"),
}
_SCALARS = {str: "string", int: "integer", float: "number", bool: "boolean", bytes: "bytes"}


def collect() -> Iterator[str]:
    for verb, definition in COMMANDS.items():
        if verb.startswith("host.") or verb in _OF_HOSTS:
            continue
        for path, kind in _walk("", definition.arguments):
            if _is_subclass(kind, Struct):  # its signature says which keys are required
                yield f"verb {verb} {path}".rstrip() + f" {_signature(kind)}"
            yield from (f"argument {verb} {path} {name}" for name in _names(kind))
        for path, kind in _walk("", get_type_hints(definition.run)["return"]):
            if path or kind is not Any:
                yield from (f"answer {verb} {path or '.'} {name}" for name in _names(kind))


def _walk(path: str, kind: Any) -> Iterator[tuple[str, Any]]:
    """The objects and scalars of a type, by their paths in jq's syntax; ``*`` stands for any key."""
    kind = kind.__value__ if isinstance(kind, TypeAliasType) else kind
    origin, arguments = get_origin(kind), get_args(kind)
    if origin in (Union, UnionType, Annotated):
        members = arguments[:1] if origin is Annotated else arguments
        tags = {member: f"<{member.__struct_config__.tag}>" for member in members if _is_subclass(member, Struct)}
        for member in members:
            yield from _walk(path + (tags.get(member, "") if len(tags) > 1 else ""), member)
    elif origin is tuple and ... not in arguments:
        for index, item in enumerate(arguments):
            yield from _walk(f"{path or '.'}[{index}]", item)
    elif _is_subclass(origin, Mapping):
        yield from _walk(f"{path}.*", arguments[1])
    elif _is_subclass(origin, Sequence | Set):
        yield from _walk(f"{path or '.'}[]", arguments[0])
    else:
        yield path, kind
        for key, of_key in (_fields(kind) or {}).items():
            yield from _walk(f"{path}.{key}", of_key)


def _fields(kind: Any) -> dict[str, Any] | None:
    """The keys of an object with their types; None for other types."""
    if _is_subclass(kind, Struct):
        return {field.encode_name: field.type for field in structs.fields(kind)}
    return get_type_hints(kind) if is_typeddict(kind) or is_dataclass(kind) else None


def _names(kind: Any) -> list[str]:
    """A line's words for a type.  An object has none, because its keys have lines; null is never recorded."""
    if get_origin(kind) is Literal:
        return [repr(value) for value in get_args(kind)]
    if _is_subclass(kind, Enum):
        return [repr(member.value) for member in kind]
    return [] if kind in (NoneType, UnsetType) or _fields(kind) is not None else [_SCALARS.get(kind, "any")]


def _signature(kind: type[Struct]) -> str:
    def default(field: structs.FieldInfo) -> object:
        if field.required:
            return Parameter.empty
        return repr(field.default) if type(field.default) in (*_SCALARS, NoneType) else COMPUTED

    fields = sorted(structs.fields(kind), key=lambda field: field.encode_name)
    names = [field.encode_name.replace("-", "_") for field in fields]  # a key's own line has its exact spelling
    pairs = zip(names, fields, strict=True)
    return render([Parameter(name, Parameter.KEYWORD_ONLY, default=default(field)) for name, field in pairs])


def _is_subclass(kind: Any, base: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, base)
