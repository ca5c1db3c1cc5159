"""What a flag is, and the values that were given, in Go's notations."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from argosy.host.membership import HostError

_BOOLEANS = dict.fromkeys("1 t T TRUE true True".split(), True) | dict.fromkeys(
    "0 f F FALSE false False".split(), False
)
_UNITS_S = {"ns": 1e-9, "us": 1e-6, "\N{MICRO SIGN}s": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION_PART = re.compile(rf"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)({'|'.join(_UNITS_S)})")
#: Go's durations and integers have 64 bits.
_WHOLE_MAX = 2**63 - 1


class Kind(Enum):
    """The type of a flag's value; a boolean flag needs none."""

    TEXT = "text"
    LIST = "a list with commas"
    BOOLEAN = "true or false"
    NUMBER = "a whole number"
    DURATION = "a duration like 500ms, 90s or 1h30m"


@dataclass(frozen=True, slots=True)
class Flag:
    """A flag of etcd.  ``meaning`` says what it does here, or why it does nothing, or why it is refused."""

    name: str
    kind: Kind
    default: str
    meaning: str


def parse_duration(text: str) -> float:
    """The seconds of a duration as Go's ``time.ParseDuration`` reads it; raises ``ValueError``."""
    body = text[1:] if text.startswith(("+", "-")) else text
    seconds = 0.0
    at = 0
    while part := _DURATION_PART.match(body, at):
        seconds += float(part[1]) * _UNITS_S[part[2]]
        at = part.end()
    if (body != "0" and (not body or at < len(body))) or seconds * 1e9 > _WHOLE_MAX:
        raise ValueError(text)
    return -seconds if text.startswith("-") else seconds


def parse_number(text: str) -> int:
    """A decimal or hexadecimal integer; raises ``ValueError``."""
    number = int(text, 16 if text.lower().startswith("0x") else 10)
    if abs(number) > 2 * _WHOLE_MAX + 1:
        raise ValueError(text)
    return number


class Flags:
    """The values of all flags.  A getter raises :class:`HostError` for a value of another kind."""

    def __init__(self, known: Mapping[str, Flag], given: Mapping[str, str]) -> None:
        self._known = known
        #: the flags that were set, by their present names
        self.given = dict(given)
        #: warnings for the log, which is opened only when the flags have been read
        self.warnings: list[str] = []

    def text(self, name: str) -> str:
        """The value, or else the default."""
        return self.given.get(name) or self._known[name].default

    def words(self, name: str) -> list[str]:
        """The items of a list."""
        return [word for part in self.text(name).split(",") if (word := part.strip())]

    def is_on(self, name: str) -> bool:
        """The value of a boolean flag; false without one."""
        value = _BOOLEANS.get(self.text(name) or "false")
        if value is None:
            raise self.invalid(name, Kind.BOOLEAN.value)
        return value

    def number(self, name: str, least: int = 0) -> int:
        """A whole number; 0 without one."""
        try:
            number = parse_number(self.text(name) or "0")
        except ValueError:
            raise self.invalid(name, Kind.NUMBER.value) from None
        if number < least:
            raise self.invalid(name, f"{least} or more")
        return number

    def seconds(self, name: str) -> float:
        """A duration; 0 without one."""
        try:
            seconds = parse_duration(self.text(name) or "0")
        except ValueError:
            raise self.invalid(name, Kind.DURATION.value) from None
        if seconds < 0:
            raise self.invalid(name, "0 or more")
        return seconds

    def invalid(self, name: str, wanted: str) -> HostError:
        """The error for a value that is not what is ``wanted``."""
        return HostError(f"--{name}: {self.text(name)!r} is not {wanted}")
