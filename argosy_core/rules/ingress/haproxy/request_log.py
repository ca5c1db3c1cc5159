"""The log of requests: how HAProxy writes it into its memory, and what its lines mean."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import msgspec
from msgspec import Struct

from .refusals import REFUSALS

#: HAProxy's ring buffers and their bytes.  Errors are also in one of their own, which successes do not overwrite.
RINGS = {"requests": 4 << 20, "errors": 1 << 20}
#: The most requests in an answer, and the logged characters of a host name, a path or a method.
REQUESTS_MAX = 1000
CHARS_MAX = 256
#: The status of a held request that was dropped because its client had left.
ABANDONED = 499
#: A status such as 404, or a class such as 5xx; 0 stands for no response.
STATUS_PATTERN = r"^([1-5](\d\d|xx)|0)?\Z"
_LINE_BYTES_MAX = 4096
SECTIONS = "\n".join(
    f"ring {name}\n  format raw\n  maxlen {_LINE_BYTES_MAX}\n  size {size}\n" for name, size in RINGS.items()
)

#: By HAProxy's termination state: who ended the request, and in which phase.
_ENDINGS = {
    "SC": "the instance refused the connection, or cannot be reached",
    "sC": "the instance did not accept the connection in time",
    "SH": "the instance closed the connection without a response",
    "sH": "the instance did not respond in time",
    "PH": "the instance's response is not valid HTTP, or its headers exceed 32 KiB",
    "PR": "the request is not valid HTTP, or its headers exceed 32 KiB",
    "cR": "the client did not send its request in time",
    "S": "the instance closed the connection during the response",
    "s": "the instance was silent for too long",
    "C": "the client closed the connection",
    "c": "the client was silent for too long",
    "K": "the ingress closed the connection, because the instance stops or is lost",
    "P": "the body is not valid HTTP",
    "R": "HAProxy ran out of memory, sockets or ports",
}
_LOCAL = {"unrouted": "no route has this host name and path", "challenges": "not a token of ACME"}
_NO_SERVER = "<NOSRV>"


class Request(Struct):
    """A request that has ended."""

    time: float  # seconds since 1970
    client: str
    method: str
    host: str
    path: str
    route: str  # empty if it had none, or that has been removed
    status: int  # 0 without a response
    seconds: float
    response_bytes: int
    instance: str  # its address; empty if the request reached none, or was held
    reason: str  # of an error; empty if the instance has sent it
    machine: str = ""


@dataclass(frozen=True, slots=True)
class Search:
    """Asks for the last ``limit`` requests that ended after ``since``."""

    limit: int = 100
    route: str = ""  # or a host name
    status: str = ""  # see STATUS_PATTERN
    since: float = 0.0


class _Line(Struct, array_like=True):
    microseconds: int
    status: int
    backend: str
    host: str
    path: str
    method: str
    client: str
    milliseconds: int
    response_bytes: int
    server: str
    address: str
    ending: str
    refusal: str
    connection_error: str


def rules(client: str = "%ci") -> str:
    """The lines of a frontend that log a :class:`_Line`.  What follows a semicolon in a path may be a session's id."""
    start = '[%[date(0,us)],%ST,"%b","%[var(txn.log_host),json]"'
    path = f"%[var(txn.path),field(1,;#),bytes(0,{CHARS_MAX}),json]"
    method = f"%[capture.req.method,bytes(0,{CHARS_MAX}),json]"  # "method" is empty for those of WebDAV
    line = f'{start},"{path}","{method}","{client}",%Ta,%B,"%s","%si:%sp","%ts","%[var(txn.reason)]"'
    return f"""\
  log ring@requests len {_LINE_BYTES_MAX} format raw local0 info
  log ring@errors len {_LINE_BYTES_MAX} format raw local0 err
  option dontlognull
  option log-separate-errors
  log-format '{line},""]'
  error-log-format '{line},"%[fc_err_str]"]'
  http-request set-var(txn.log_host) req.hdr(host),field(-1,@),field(1,:/?),bytes(0,{CHARS_MAX}),rtrim(.),lower"""


def find(logs: list[str], search: Search, routes: Mapping[str, str]) -> list[Request]:
    """The matching requests in the texts of the rings, oldest first.  ``routes``: by the names of their backends."""
    found: dict[str, Request] = {}  # by line: an error is in both rings
    for text in logs:
        found.update(_latest(text, search, routes))
    return sorted(found.values(), key=lambda request: request.time)[-search.limit :]


def _latest(text: str, search: Search, routes: Mapping[str, str]) -> Iterator[tuple[str, Request]]:
    status = "(0|-1)" if search.status == "0" else search.status.replace("x", r"\d") or r"-?\d+"
    backends = "".join(f'|{re.escape(name)}"' for name, route in routes.items() if route == search.route)
    place = f'([^"]*","{re.escape(search.route)}"{backends})' if search.route else ""
    is_wanted = re.compile(rf'\[\d+,{status},"(?!successor"){place}').match
    left = search.limit
    for written in reversed(text.split("\n")):
        if is_wanted(written) and (request := _request(written, routes)) and request.time > search.since:
            yield written, request
            if not (left := left - 1):
                return


def _request(written: str, routes: Mapping[str, str]) -> Request | None:
    try:
        line = msgspec.json.decode(written, type=_Line)
    except msgspec.DecodeError:  # it was cut off
        return None
    return Request(
        time=line.microseconds / 1e6,
        client=line.client,
        method=_printable(line.method),
        host=_printable(line.host),
        path=_printable(line.path),
        route=routes.get(line.backend, ""),
        status=max(line.status, 0),
        seconds=max(line.milliseconds, 0) / 1000,
        response_bytes=line.response_bytes,
        instance="" if line.server in (_NO_SERVER, "hold") or line.address.startswith("-") else line.address,
        reason=_reason(line),
    )


def _printable(text: str) -> str:
    """A visitor's text must not control the operator's terminal.  HAProxy writes a hyphen for nothing."""
    return "" if text == "-" else re.sub(r"[^!-~]", lambda found: f"%{ord(found[0]) & 0xFF:02X}", text)


def _reason(line: _Line) -> str:
    if line.connection_error not in ("", "-", "Success"):
        return f"the connection failed: {line.connection_error}"
    if line.refusal != "-":
        return REFUSALS[line.refusal].for_log if line.refusal in REFUSALS else line.refusal
    if line.server == "hold" and line.status == ABANDONED:
        return "the request was held, and dropped because its client had left"
    if line.ending == "SC" and line.server == _NO_SERVER:
        return "the route has no healthy instance"
    if line.ending.startswith("L"):
        return _LOCAL.get(line.backend, "the route's options refuse it") if line.status >= 400 else ""
    if line.ending == "--":
        has_failed = line.server == "hold" and line.status in (502, 503, 504)
        return "the request was held, and no instance served it" if has_failed else ""
    return _ENDINGS.get(line.ending) or _ENDINGS.get(line.ending[:1], f"HAProxy ended it in the state {line.ending}")
