"""The table of v3 messages has every method and field of etcd 3.5's ``.proto`` files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from argosy.gateway.v3.messages import MESSAGES, SERVICES, STREAMED, STREAMS, Enum, Many, Small, Unsigned

from .. import real_etcd

_FILES = ("etcdserverpb/rpc", "mvccpb/kv", "authpb/auth", "v3lock", "v3election")
_SCALARS = {"bytes": bytes, "string": str, "bool": bool, "int64": int, "uint64": Unsigned, "uint32": Small}
_METHOD = re.compile(r'rpc (\w+)\((stream )?(\w+)\) returns \((stream )?(\w+)\)[^"]*"/v3([^"]+)"')
_FIELD = re.compile(r"(repeated )?([\w.]+) (\w+) = (\d+)")


def _body(text: str, kind: str, name: str) -> str:
    """What is between the braces of a definition."""
    found = re.search(rf"\b{kind} {name} ?\{{", text)
    if found is None:
        return ""
    depth = 1
    for brace in re.finditer("[{}]", text[found.end() :]):
        depth += 1 if brace[0] == "{" else -1
        if not depth:
            break
    return text[found.end() : found.end() + brace.start()]


def _missing(text: str, theirs: str, ours: str, seen: set[tuple[str, str]]) -> Iterator[str]:
    """The fields of their message, and of those in it, that ours lacks or defines differently."""
    if (theirs, ours) in seen:
        return
    seen.add((theirs, ours))
    body = _body(text, "message", theirs)
    for repeated, qualified, name, number in _FIELD.findall(re.sub(r"enum \w+ ?\{.*?\}", "", body)):
        their_kind = qualified.rpartition(".")[2]
        our_number, kind = MESSAGES[ours].get(name, (0, None))
        of: Any = kind.of if isinstance(kind, Many) else kind
        if names := re.findall(r"(\w+) = \d+", _body(body, "enum", their_kind) or _body(text, "enum", their_kind)):
            is_same = of == Enum(tuple(names))
        else:
            is_same = of is _SCALARS[their_kind] if their_kind in _SCALARS else isinstance(of, str)
        if not is_same or (our_number, isinstance(kind, Many)) != (int(number), bool(repeated)):
            yield f"{theirs}.{name}"
        elif isinstance(of, str):
            yield from _missing(text, their_kind, of, seen)


def test_every_method_and_field_is_defined_as_in_etcd() -> None:
    files = [path for name in _FILES for path in real_etcd.source().rglob(f"{name}.proto")]
    text = " ".join(re.sub(r"//.*", "", "\n".join(path.read_text() for path in files)).split())
    seen: set[tuple[str, str]] = set()
    assert set(re.findall(r"service (\w+)", text)) == {service.partition(".")[2] for service in SERVICES}
    for service, methods in SERVICES.items():
        theirs = _METHOD.findall(_body(text, "service", service.partition(".")[2]))
        assert {name for name, *_ in theirs} == set(methods)
        for name, takes_stream, request, gives_stream, response, path in theirs:
            ours = methods[name]
            assert (path, bool(takes_stream), bool(gives_stream)) == (ours.path, path in STREAMS, path in STREAMED)
            assert [*_missing(text, request, ours.request, seen), *_missing(text, response, ours.response, seen)] == []
    assert ("Permission", "Permission") in seen
