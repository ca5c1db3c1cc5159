"""Files of environment variables, as EnvironmentFile= reads them (systemd.exec(5))."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from kernel.util.text import encoding_of

from . import legacy
from .variables import NAME

#: The most warnings about one file.
WARNINGS_MAX = 10

#: A comment, or the name at the start of a line with the sign that follows it.
_START = re.compile(r"[ \t\n]*+(?:[#;].*|(?P<name>.[^=\n]*)(?P<equals>=?))")
#: Quotes have a meaning at the start of a value and after another quoted piece; the end of the file closes them.
_QUOTED = re.compile(r"""[ \t]*+(?:'(?P<single>[^']*)'?|"(?P<double>(?:[^"\\]+|\\.?)*)"?)""", re.DOTALL)
#: The rest of a value, without the blanks around it.
_BARE = re.compile(r"[ \t]*+((?:[ \t]*(?:[^ \t\n\\]+|\\.?))*)", re.DOTALL)
_ESCAPE = re.compile(r"\\(?:\n|\Z|(.))")
#: Inside double quotes, a backslash escapes only what it does in a shell.
_ESCAPE_IN_QUOTES = re.compile(r'\\(?:\n|\Z|(["\\`$]))')
#: What ``surrogateescape`` makes of bytes that are not UTF-8.
_UNDECODED = re.compile("[\udc80-\udcff]")


class Variables(NamedTuple):
    """What an environment file sets, and warnings about its lines.  They never quote a line, which may be a secret."""

    values: dict[str, str]
    warnings: list[str]


#: Reads an environment file; raises ``ValueError`` with a message that follows the file's name.
Reader = Callable[[bytes], Variables]


def read(data: bytes) -> Variables:
    """Read a file as systemd does, but also with a byte order mark and with the line ends of other systems."""
    encoding = encoding_of(data)
    if encoding != "UTF-8":
        raise ValueError(f"is encoded in {encoding}; save the file as UTF-8")
    if b"\0" in data:
        raise ValueError("has a NUL byte, so it is not plain text; save the file as UTF-8")
    text = data.decode("utf-8-sig", "surrogateescape")  # comments may be in any encoding
    return _scan(text.replace("\r\n", "\n").replace("\r", "\n"))


def read_legacy(data: bytes) -> Variables:
    """Read a file for a unit of the legacy dialect."""
    return Variables(legacy.environment_file(data.decode("utf-8", "replace")), [])


def parse(text: str) -> dict[str, str]:
    """The variables that a text sets; see :func:`read`."""
    return read(text.encode()).values


def _scan(text: str) -> Variables:
    found = Variables({}, [])
    at = 0
    line = 1
    counted = 0
    while start := _START.match(text, at):
        at = start.end()
        if start["name"] is None:
            continue
        line = line + text.count("\n", counted, at)
        counted = at
        name = start["name"].rstrip(" \t")
        warning = "is ignored: it is not NAME=value"
        if start["equals"]:
            value, at, warning = _value(text, at)
            if _UNDECODED.search(name + value):
                raise ValueError(f"line {line} is not UTF-8; save the file as UTF-8")
            if NAME.fullmatch(name):
                found.values[name] = value
            elif name.startswith(("export ", "export\t")):
                warning = "is ignored, as in systemd: remove 'export'"
            else:
                warning = "is ignored: a name has only letters, digits and _, and does not begin with a digit"
        if warning and len(found.warnings) < WARNINGS_MAX:
            found.warnings.append(f"line {line} {warning}")
    return found


def _value(text: str, at: int) -> tuple[str, int, str]:
    """The value that begins at a position, where it ends, and a warning if it may not be what its author meant."""
    pieces: list[str] = []
    warning = ""
    while quoted := _QUOTED.match(text, at):
        kind = "single" if quoted["single"] is not None else "double"
        pieces.append(quoted[kind] if kind == "single" else _ESCAPE_IN_QUOTES.sub(r"\1", quoted[kind]))
        at = quoted.end()
        if at == quoted.end(kind):
            warning = "has a quote that is not closed, so the rest of the file is a part of its value"
    bare = _BARE.match(text, at)
    assert bare is not None  # it may be empty
    if re.search(r"[ \t]#", bare[0]):
        warning = "has a # that is a part of the value, as in systemd: a comment needs a line of its own"
    return "".join([*pieces, _ESCAPE.sub(r"\1", bare[1])]), bare.end(), warning
