"""Replaces variables in the arguments of a command, as systemd does (systemd.service(5), "Command lines")."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from . import quoting

#: A valid name of a variable.
NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
#: ``$$``, or ``${`` up to the brace that closes it.  A colon ends it too: the shell's ``${A:-b}`` is left as it is.
_REFERENCE = re.compile(r"\$\$|\$\{([^}:]*)([}:]?)")
_MENTION = re.compile(r"\$\{?([^\s${}:]+)")
#: The most characters that variables add to one command: ARG_MAX with the usual limit of the stack.
INSERTED_CHARS_MAX = 2 * 1024 * 1024


def expand(words: Iterable[str], environment: Mapping[str, str]) -> list[str]:
    """Arguments with ``$VAR`` (split into words), ``${VAR}`` (never split) and ``$$`` replaced."""

    def replace(match: re.Match[str]) -> str:
        if match[0] == "$$":
            return "$"
        return environment.get(match[1], "") if match[2] == "}" else match[0]

    out: list[str] = []
    for word in words:
        if is_split(word):
            out += quoting.split(environment.get(word[1:], ""), quoting.Backslash.QUOTE, lenient=True)
        else:
            out.append(_REFERENCE.sub(replace, word))
    return out


def inserted_size(words: Iterable[str], environment: Mapping[str, str]) -> int:
    """An upper bound of the characters that variables add to these words, found without replacing them."""
    return sum(len(environment.get(name, "")) for word in words for name in _MENTION.findall(word))


def check_size(words: Iterable[str], environment: Mapping[str, str]) -> None:
    """Raise ``ValueError`` if variables would make these words larger than Linux lets arguments be."""
    if inserted_size(words, environment) > INSERTED_CHARS_MAX:
        raise ValueError(f"its variables add more than {INSERTED_CHARS_MAX} characters to a command; use a file")


def is_split(word: str) -> bool:
    """Whether the whole word is a variable whose value is split into words."""
    return word.startswith("$") and not word.startswith(("${", "$$"))


def warnings(words: Iterable[str]) -> Iterator[str]:
    """Warnings about references that are always empty, because no variable can have their name."""
    for word in words:
        if is_split(word):
            if not NAME.fullmatch(word[1:]):
                yield (
                    f"the argument {word!r} is dropped, as in systemd: all of it is taken for the name of a variable; "
                    "write ${NAME} for a variable inside a word, or $$ for a dollar sign"
                )
            continue
        for match in _REFERENCE.finditer(word):
            if match[2] == "}" and not NAME.fullmatch(match[1]):
                yield f"{match[0]} expands to an empty string, as in systemd; write ${match[0]} to pass it to a shell"
