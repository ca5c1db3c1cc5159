"""How Quadlet turns the assignments of a section into words of Podman's command line.

Its rules are not systemd's, and they depend on the key: see :class:`Form`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, auto

from ..syntax import Setting


class Form(Enum):
    """How the values of a key are read.  For a list, an empty value removes the earlier ones."""

    #: the last value, without double quotes around it; an empty one is the default
    TEXT = auto()
    #: the same, but an empty value counts
    TEXT_OR_EMPTY = auto()
    #: the last value, split into words with quotes and C escapes
    COMMAND = auto()
    #: a list of the values as they are written
    LINES = auto()
    #: a list of words with quotes; a backslash is an ordinary character
    NAMES = auto()
    #: a list of words with quotes and C escapes
    ARGUMENTS = auto()


_FORMS = {
    key: form
    for form, keys in {
        Form.TEXT_OR_EMPTY: "Entrypoint ReadOnlyTmpfs HttpProxy Copy",
        Form.COMMAND: "Exec ReloadCmd",
        Form.LINES: "AddHost ContainersConfModule DNS DNSOption DNSSearch ExposeHostPort GroupAdd Network NetworkAlias "
        "ImageTag PublishPort Tmpfs Ulimit Volume DeviceRule DeviceRequest PostStart PreStop PrivateKey",
        Form.NAMES: "AddCapability AddDevice DropCapability GIDMap LogOpt RemapGid RemapUid Sysctl UIDMap "
        "HostNamespace",
        Form.ARGUMENTS: "Annotation BuildArg Environment EnvironmentFile GlobalArgs Label Mask Mount PodmanArgs "
        "CopySecret Inline Secret Unmask",
    }.items()
    for key in keys.split()
}
_ESCAPES = dict(zip("abfnrtv\\\"'s", "\a\b\f\n\r\t\v\\\"' ", strict=True))
_ESCAPE = r"\\(?:x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2}|.?)"
_PIECES = re.compile(rf"""{_ESCAPE}|[ \t\r\n]+|["']|[^\\"' \t\r\n]+""", re.DOTALL)
_PLAIN_PIECES = re.compile(r"""[ \t\r\n]+|["']|[^"' \t\r\n]+""")


@dataclass(frozen=True, slots=True)
class Word:
    """A word of a key, and the assignment that it comes from."""

    key: str
    text: str
    setting: Setting


@dataclass(slots=True)
class Findings:
    """What is to be said about the assignments of a file; each text is said once for each assignment."""

    problems: dict[tuple[Setting, str], None] = field(default_factory=dict)
    warnings: dict[tuple[Setting, str], None] = field(default_factory=dict)
    #: remarks that only ``unit verify`` shows
    notes: dict[tuple[Setting, str], None] = field(default_factory=dict)

    def refuse(self, setting: Setting, text: str) -> None:
        """Record a problem."""
        self.problems[setting, text] = None

    def warn(self, setting: Setting, text: str) -> None:
        """Record a warning."""
        self.warnings[setting, text] = None

    def note(self, setting: Setting, text: str) -> None:
        """Record a remark."""
        self.notes[setting, text] = None


def of_section(settings: Iterable[Setting], findings: Findings) -> list[Word]:
    """The words of the assignments that count, key by key."""
    counted: dict[str, list[Setting]] = {}
    for setting in settings:
        form = _FORMS.get(setting.key, Form.TEXT)
        if not setting.value or form in (Form.TEXT, Form.TEXT_OR_EMPTY, Form.COMMAND):
            counted[setting.key] = []
        counted.setdefault(setting.key, []).append(setting)
    return [Word(s.key, text, s) for of_key in counted.values() for s in of_key for text in _words(s, findings)]


def _words(setting: Setting, findings: Findings) -> list[str]:
    form = _FORMS.get(setting.key, Form.TEXT)
    value = setting.value
    if form is Form.LINES:
        return [value] if value else []
    if form in (Form.TEXT, Form.TEXT_OR_EMPTY):
        text = value[1:-1] if len(value) > 1 and value[0] == value[-1] == '"' else value
        return [text] if text or form is Form.TEXT_OR_EMPTY else []
    words = _split(setting, form is not Form.NAMES, findings)
    if "" in words:
        findings.note(setting, "Quadlet 5.8 drops an empty word and those after it; here they count")
    return words if form is Form.COMMAND else [word for word in words if word]


def _split(setting: Setting, has_escapes: bool, findings: Findings) -> list[str]:
    words: list[list[str]] = []
    quote = ""
    is_inside = False
    for piece in (_PIECES if has_escapes else _PLAIN_PIECES).findall(setting.value):
        if not quote and piece[0] in " \t\r\n":
            is_inside = False
            continue
        if not is_inside:
            words.append([])
            is_inside = True
        if piece == quote or (not quote and piece in "\"'"):
            quote = "" if quote else piece
        elif has_escapes and piece[0] == "\\":
            char = _unescaped(piece[1:])
            if not char:
                findings.warn(setting, f"{piece} is no escape sequence: it is kept, but Quadlet would ignore the line")
            words[-1].append(char or piece)
        else:
            words[-1].append(piece)
    if quote and has_escapes:
        findings.warn(setting, f"a {quote} is not closed; as in Quadlet, the word ends with the line")
    elif quote:
        findings.refuse(setting, f"a {quote} is not closed")
    return ["".join(word) for word in words]


def _unescaped(sequence: str) -> str:
    """The character of an escape sequence without its backslash; empty if it is invalid.

    Unlike systemd, Quadlet takes ``\\xe9`` for a character, not for a byte.
    """
    if len(sequence) <= 1:
        return _ESCAPES.get(sequence, "")
    code = int(sequence, 8) if sequence[0].isdigit() else int(sequence[1:], 16)
    return chr(code) if 0 < code <= 0x10FFFF and not 0xD800 <= code <= 0xDFFF else ""
