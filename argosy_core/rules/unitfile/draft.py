"""A unit file while it is parsed: the spec that the key handlers fill in, and the values of specifiers."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

from . import legacy, names, quoting, syntax
from .dialect import Dialect
from .quoting import Backslash

#: The instance name for which a template itself is checked: valid as a word, a number and a part of a path.
ANY_INSTANCE = "1"


@dataclass(frozen=True, slots=True)
class MachineSpecifiers:
    """The values of specifiers that depend on the machine; placeholders while a file is only checked."""

    id: str = "0" * 32
    name: str = "machine"
    boot_id: str = "0" * 32
    kernel: str = "0.0"
    architecture: str = "x86-64"
    #: the bytes of memory and the number of tasks that percentages refer to; 0 is unknown, and no limit
    memory: int = 0
    tasks: int = 0
    #: the fields of os-release(5)
    release: tuple[tuple[str, str], ...] = ()


@dataclass(slots=True)
class Draft[S]:
    """An incomplete spec, and further results of the key handlers."""

    spec: S
    name: names.UnitName
    file: str  # for messages
    machine: MachineSpecifiers
    dialect: Dialect = Dialect.CURRENT
    notes: list[str] = field(default_factory=list)  # remarks that only ``unit verify`` shows
    warnings: list[str] = field(default_factory=list)  # about the assignment at hand; the parser adds its position
    health: dict[str, Any] = field(default_factory=dict)  # the settings of the health check
    has_start_timeout: bool = False
    specifiers: set[str] = field(default_factory=set)  # the letters of those that were replaced
    #: for Asserts (True) and Conditions: how many of both were in the spec when an empty value cleared that kind
    cleared_conditions: dict[bool, int] = field(default_factory=dict)
    secret_targets: set[tuple[bool, str]] = field(default_factory=set)  # whether it is a variable, and its name
    route_names: set[str] = field(default_factory=set)

    @property
    def is_legacy(self) -> bool:
        """Whether the file must mean what it meant to 0.2.0."""
        return self.dialect is Dialect.LEGACY

    def expand(self, text: str) -> str:
        """A value with its specifiers replaced."""
        if self.is_legacy:
            legacy.check_percent_signs(text)
        return syntax.specifiers(text, self._specifier)

    def words(self, text: str, backslash: Backslash = Backslash.ESCAPE) -> list[str]:
        """Split a value into words, then replace specifiers in each, so that their values are never split."""
        words = legacy.split_words(text) if self.is_legacy else quoting.split(text, backslash)
        return [self.expand(word) for word in words]

    def _specifier(self, letter: str) -> str | None:
        name = self.name
        machine = self.machine
        self.specifiers.add(letter)
        if letter in _RELEASE:
            return dict(machine.release).get(_RELEASE[letter], "") if machine.release else _ANY_RELEASE
        if letter in "yY":
            raise ValueError(
                f"%{letter} stands for the path of the unit's file, but Argosy keeps unit files in its store"
            )
        if letter == "d":
            self.warnings.append(_CREDENTIALS)
        instance = name.instance or (ANY_INSTANCE if name.is_template else "")
        table = _FIXED | {
            "n": name.full,
            "N": name.stem,
            "p": name.prefix,
            "P": _unescaped(name.prefix),
            "i": instance,
            "I": _unescaped(instance),
            "j": name.prefix.rsplit("-", 1)[-1],
            "J": _unescaped(name.prefix.rsplit("-", 1)[-1]),
            "d": f"/run/credentials/{name.full}",
            "H": machine.name,
            "q": machine.name.split(".")[0],
            "l": machine.name.split(".")[0],
            "m": machine.id,
            "b": machine.boot_id,
            "v": "0" if self.is_legacy else machine.kernel,
            "a": "x86-64" if self.is_legacy else machine.architecture,
            "f": f"/{_unescaped(instance or name.prefix)}",
        }
        return table.get(letter)


#: Specifiers that stand for fields of os-release(5), and their value while a file is only checked.
_RELEASE = {"o": "ID", "w": "VERSION_ID", "W": "VARIANT_ID", "B": "BUILD_ID", "M": "IMAGE_ID", "A": "IMAGE_VERSION"}
_ANY_RELEASE = "linux"
#: Specifiers whose values the voters do not have when they check what a unit or its machine may access.
LOCAL_SPECIFIERS = frozenset(("a", "v", *_RELEASE))
#: A machine on which each of them differs from its placeholder.
OTHER_MACHINE = MachineSpecifiers(
    kernel="1.1", architecture="arm64", release=tuple((name, "other") for name in _RELEASE.values())
)
_CREDENTIALS = (
    "%d is right only for the credentials that systemd gives to ExecStart=; $CREDENTIALS_DIRECTORY always is. "
    "%% is a percent sign"
)
#: Specifiers that are the same for all units and machines (systemd.unit(5)).
_FIXED = {
    "t": "/run",
    "S": "/var/lib",
    "C": "/var/cache",
    "L": "/var/log",
    "D": "/usr/share",
    "E": "/etc",
    "T": "/tmp",  # noqa: S108 - what the specifier stands for
    "V": "/var/tmp",  # noqa: S108 - what the specifier stands for
    "u": "root",
    "U": "0",
    "g": "root",
    "G": "0",
    "h": "/root",
    "s": "/bin/sh",
}


@lru_cache(16)  # asked again for each specifier
def _unescaped(text: str) -> str:
    """Reverse systemd-escape(1): - is a slash, \\xNN a byte."""
    out = bytearray()
    at = 0
    while at < len(text):
        if text[at] == "-":
            out += b"/"
        elif text[at : at + 2] == "\\x" and all(c in "0123456789abcdefABCDEF" for c in text[at + 2 : at + 4].ljust(2)):
            out.append(int(text[at + 2 : at + 4], 16))
            at += 3
        else:
            out += text[at].encode()
        at += 1
    return out.decode("utf-8", "replace")
