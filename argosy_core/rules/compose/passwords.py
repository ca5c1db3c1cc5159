"""Finds passwords in the values of a Compose file: by the names of variables and options, and by their own text.

A value that is taken for a password by mistake only becomes a secret, and still reaches the container unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from .model import Model

#: Shorter passwords are not searched for in other values; from the second length on, also inside words.
_SEARCHED_CHARS_MIN = 4
_DISTINCT_CHARS_MIN = 8
#: The most passwords that are searched for.
_SEARCHED_MAX = 1000
_WORD = (
    r"[a-z]*(?:pass(?:w(?:or)?d|phrase)?|pwd|secret|token|credential|(?:api|access|private|master|app|auth)key)s?"
    r"|pw|psk|keys?|salt|pepper|dsn"
)
_IN_NAME = re.compile(rf"(?:^|_)(?:{_WORD})\d*(?:_|$)")
_ENDS_NAME = re.compile(
    rf"(?:^|_)(?:{_WORD}|jwt|auth|masterauth|cookie|authorization|webhook(?:_url)?|basicauth_users)_?\d*$"
)
#: Last words of names whose values only describe a password.
_ABOUT = re.compile(r"_(?:file|path|dir|name|type|method|algorithm|length|size|expiry|ttl|timeout|lifetime|enabled?)$")
_FILE = re.compile(r"/run/secrets/[\w.-]+|/[\w./-]+\.(?:pem|key|crt|json|txt)")
_PUBLIC_NAME = re.compile(r"(?:user|name|db|database|host)$")
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "0", "1", "null", "none", "bearer", "basic")
_VALUE = r"""(?:"(?P<double>[^"]+)"|'(?P<single>[^']+)'|(?P<bare>[^\s"';&]+))"""
_URL = re.compile(r"""(?:://[^\s/:@]*|^[\w.-]+(?=:\S*@(?:tcp|unix)\()):(?P<bare>[^\s"']{1,1000})@""")
#: What precedes the value in ``NAME=VALUE``, ``"NAME": "VALUE"`` and ``--NAME VALUE``.
_ASSIGNMENT = re.compile(
    r"""(?<![\w.-])(?P<name>[\w.-]{1,100})(?P<sign>["']?\]?[ \t]*(?:=>?|:)[ \t]*|["'], *|[ \t]+)"""
)
_ASSIGNED = re.compile(_VALUE)
#: Programs whose short options take a password.
_SHORT_OPTIONS = {
    r"mysql\w*|mariadb[\w-]*": "-p",
    r"(?:redis|valkey|keydb)-cli": "-a",
    r"mongo\w*|sshpass|docker login": "-p",
    r"sqlcmd|mosquitto_[ps]ub": "-P",
    r"curl": "-u",
}
_SHORT = [
    (re.compile(rf"\b(?:{programs})\b"), re.compile(rf"(?<!\S){option} ?{_VALUE}"))
    for programs, option in _SHORT_OPTIONS.items()
]
_HEADER = re.compile(r"""\b(?:Bearer|Basic) (?P<bare>[\w.~+/=-]{8,})""")
_PRIVATE_KEY = re.compile(r"(?s)(?P<bare>-----BEGIN [A-Z ]*PRIVATE KEY-----.*)")

Span = tuple[int, int]


def _normal(name: str) -> str:
    return re.sub(r"[^a-z0-9]+", "_", re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()).strip("_")


def is_password(name: str, value: str) -> bool:
    """Whether a variable, a label or an option with this name holds a password."""
    name = _normal(name)
    if value.lower() in _SWITCHES or _FILE.fullmatch(value) or name == "pwd":
        return False
    if _ENDS_NAME.search(name):
        return True
    return bool(_IN_NAME.search(name)) and not _ABOUT.search(name) and not value.isdigit()


class Passwords:
    """Knows the passwords of a project, and finds them and others in any text."""

    def __init__(self, model: Model, of_secrets: Iterable[str]) -> None:
        variables = [pair for service in model.services.values() for pair in service.environment.items()]
        known = {value.strip() for value in of_secrets}
        public = {*model.services, *(word for s in model.services.values() for word in re.split("[/:]", s.image))}
        for name, value in ((name, value) for name, value in variables if value):
            if not is_password(name, value):
                known.update(value[slice(*_span(match))] for match in _URL.finditer(value))
                public.update([value] if _PUBLIC_NAME.search(name.lower()) else ())
            elif _ENDS_NAME.search(_normal(name)) or len(value) >= _DISTINCT_CHARS_MIN:
                known.add(value)
        # hiding a user's name because it equals a password would only point that out
        searched = sorted(
            (one for one in known - public if len(one) >= _SEARCHED_CHARS_MIN), key=lambda x: (-len(x), x)
        )
        self._searched = searched[:_SEARCHED_MAX]

    def spans(self, text: str) -> list[Span]:
        """Where a text has passwords, in order and without overlap."""
        return _merged([*self._known(text), *_by_form(text)])

    def spans_of_words(self, words: list[str]) -> list[list[Span]]:
        """The same for each word of a command, in which an option may also announce the next word."""
        command = " ".join(words)
        short = [option for programs, option in _SHORT_OPTIONS.items() if re.search(rf"\b(?:{programs})\b", command)]
        found = []
        for before, word in zip(["", *words], words, strict=False):
            name, equals, _ = word.partition("=")
            spans = self.spans(word)
            if re.fullmatch(r"--?[\w.-]+", before) and not word.startswith("-"):
                spans += [(0, len(word))] if before in short or is_password(before, word) else []
            if equals and re.fullmatch(r"-[\w.-]+", name) and is_password(name, word[len(name) + 1 :]):
                spans.append((len(name) + 1, len(word)))
            elif word[:2] in short and not word.startswith("--"):
                spans.append((2, len(word)))
            found.append(_merged(spans))
        return found

    def _known(self, text: str) -> Iterator[Span]:
        for password in (one for one in self._searched if one in text):
            pattern = re.escape(password)
            if len(password) < _DISTINCT_CHARS_MIN:
                pattern = rf"(?:(?<![A-Za-z0-9])|(?<=-[A-Za-z])){pattern}(?![A-Za-z0-9])"
            yield from (match.span() for match in re.finditer(pattern, text))


def _by_form(text: str) -> Iterator[Span]:
    """Passwords that their surroundings give away; ``$NAME`` and ``$(...)`` are left to the shell."""
    matches = [match for pattern in (_URL, _HEADER, _PRIVATE_KEY) for match in pattern.finditer(text)]
    for program, option in _SHORT:
        if start := program.search(text):
            matches += option.finditer(text, start.end())
    for match in _ASSIGNMENT.finditer(text):
        name = match["name"]
        normal = _normal(match["name"])
        if (_IN_NAME.search(normal) or _ENDS_NAME.search(normal)) and (assigned := _ASSIGNED.match(text, match.end())):
            value = text[slice(*_span(assigned))]
            is_option = name.startswith("-") or normal in ("requirepass", "masterauth", "password")
            if (match["sign"].strip() or (is_option and value[0] != "-")) and is_password(name, value):
                matches.append(assigned)
    for match in matches:
        start_at, end_at = _span(match)
        if not re.fullmatch(r"\$(?:[A-Z_][A-Z0-9_]*|\{\w+\}|\(.*)", text[start_at:end_at]):
            yield start_at, end_at


def _span(match: re.Match[str]) -> Span:
    groups = match.groupdict()
    return next(match.span(name) for name in ("double", "single", "bare") if groups.get(name))


def _merged(spans: list[Span]) -> list[Span]:
    merged: list[Span] = []
    for start, end in sorted(span for span in spans if span[0] < span[1]):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((start, end))
    return merged
