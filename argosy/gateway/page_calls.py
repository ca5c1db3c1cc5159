"""The JSON in which the web page calls verbs and gets their answers, on a host's open port and in the console."""

from __future__ import annotations

from base64 import b64encode
from typing import Any, NamedTuple

import msgspec

from actors.operator.command import Command
from kernel.errors import BadRequest, code_of, outcome_of

#: The longest call, in bytes.
CALL_BYTES_MAX = 256 * 1024
#: The statuses of errors that arise between the page and the cluster.
_STATUSES = {"unreachable": 503, "no_answer": 504, "too_old": 501}


class _Call(msgspec.Struct):
    verb: str
    arguments: dict[str, Any] = {}


class Reply(NamedTuple):
    """An HTTP status, and a body of JSON."""

    status: int
    body: bytes


def read_call(body: bytes) -> Command:
    """The command in ``{"verb": ..., "arguments": {...}}``; raises :class:`BadRequest`."""
    call = _decode(body, _Call)
    return Command(call.verb, call.arguments)


def read_query(verb: str, arguments: str) -> Command:
    """The command of a verb and its arguments in JSON; raises :class:`BadRequest`."""
    return Command(verb, _decode(arguments.encode() or b"{}", dict[str, Any]))


def _decode(body: bytes, kind: Any) -> Any:
    if len(body) > CALL_BYTES_MAX:
        raise BadRequest(f"call_bytes_max: a call has at most {CALL_BYTES_MAX} bytes, this one {len(body)}")
    try:
        return msgspec.json.decode(body, type=kind)
    except (ValueError, RecursionError) as error:
        raise BadRequest(f"a call has a verb, and a JSON object of arguments: {error}") from None


def result(value: object) -> Reply:
    """The answer of a verb; bytes become ``{"base64": ...}``."""
    return Reply(200, msgspec.json.encode(_without_bytes(value)))


def failure(error: BaseException) -> Reply:
    """The code and the message of an error."""
    code = code_of(error)
    body = msgspec.json.encode({"error": {"code": code, "message": str(error) or code}})
    return Reply(_STATUSES.get(code) or outcome_of(error).http, body)


def _without_bytes(value: object) -> object:
    if isinstance(value, dict):
        return {key: _without_bytes(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [_without_bytes(one) for one in value]
    return {"base64": b64encode(value).decode()} if isinstance(value, bytes) else value
