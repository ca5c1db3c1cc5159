"""Tells a dump from the output of a command that has failed, where the exit status does not.  Pure.

A shell reports only the last program of a pipe, and the ``sh`` of many images has no ``pipefail``.  So a command is
rewritten just before it runs, which needs no change of its unit.
"""

from __future__ import annotations

import importlib
import io
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

#: An empty stream is shorter than this in every compressed format.
HEAD_BYTES = 512
_PIPE = re.compile(r"(?<!\|)\|(?!\|)")
#: A command that goes on if its shell lacks the option.
_OPTIONAL_PIPEFAIL = re.compile(r"pipefail[ )]*(2>|\|\|)")
#: The quoted script of an inner shell, which does not inherit ``pipefail``, unless its own options set it.
_INNER_SCRIPT = re.compile(r"""(?<!pipefail) (?:-[a-z]*c|--command)[ =]+('[^']*'|"(?:\\.|[^"\\])*")""", re.DOTALL)
_SHELL = re.compile(r"(\S*/)?(a|ba|da)?sh -[a-z]*c")
#: A command without control structures, in which no quoted ``|`` could be the pipe of another shell.
_EXPANSION = r"""\$\([^()|'"`\\]*\)|\$\{[^{}|'"`\\]*\}|\$(?![({'])"""
_SIMPLE = (
    r"(?!\s*(?:!|\[\[|if|for|while|until|case|time|trap)\s)"
    rf"""(?:'[^'|]*'|"(?:\\[^|]|{_EXPANSION}|[^"\\`|$])*+"|\\[^|]|{_EXPANSION}"""
    r"""|[<>]&|<(?!<)|>(?!\|)|[^'"\\`|&;(){}#<>$\n])++"""
)
_STEP = re.compile(rf"({_SIMPLE})(\|(?!\|)|&&|;|\n|\Z)\s*")
_ON_FAILURE = "trap 'echo a program of the pipe has failed >&2; exit 1' USR1\n"
_TRY_PIPEFAIL = "(set -o pipefail) 2>/dev/null && set -o pipefail\n"
#: The modules that read compressed formats, by the first bytes of those.
_FORMATS = {b"\x1f\x8b": "gzip", b"BZh": "bz2", b"\xfd7zXZ": "lzma", b"\x28\xb5\x2f\xfd": "compression.zstd"}
#: A frame of LZ4 whose header is followed by its end mark, and perhaps by the checksum of nothing.
_EMPTY_LZ4 = re.compile(rb"\x04\x22\x4d\x18.{3}(\0{8})?\0{4}(\x05\x5d\xcc\x02)?", re.DOTALL)


class Checked(NamedTuple):
    """A dump command as it is run."""

    words: tuple[str, ...]
    is_reliable: bool  # It fails if any program of its pipes does.


def has_pipe(words: Sequence[str]) -> bool:
    """Whether a command may have a pipe, and does not see to ``pipefail`` itself."""
    text = " ".join(words)
    if any(has_pipe([script[1:-1]]) for script in _INNER_SCRIPT.findall(text)):
        return True
    return bool(_PIPE.search(text)) and ("pipefail" not in text or bool(_OPTIONAL_PIPEFAIL.search(text)))


def checked(words: Sequence[str]) -> Checked:
    """Return a command with the same output, which fails if a program of a pipe does, as far as that is possible."""
    if not has_pipe(words):
        return Checked(tuple(words), True)
    if len(words) < 3 or not _SHELL.fullmatch(" ".join(words[:2])):
        return Checked(tuple(words), False)
    script = _guarded(words[2].strip())
    is_reliable = bool(script) and not has_pipe(words[3:])
    return Checked((*words[:2], script or _TRY_PIPEFAIL + words[2], *words[3:]), is_reliable)


def _guarded(script: str) -> str:
    """Make each program of a pipe signal its failure to the shell.  Empty unless all commands are simple."""
    steps = []
    position = 0
    joint = ""
    while position < len(script):
        if (step := _STEP.match(script, position)) is None:
            return ""
        steps.append(f"{{ ( {step[1]} ) || kill -USR1 $$; }} {step[2]} " if "|" in (joint, step[2]) else step[0])
        joint = step[2]
        position = step.end()
    return f"{_ON_FAILURE}{''.join(steps)}\nexit $?"


def is_empty(head: bytes) -> bool:
    """Whether a dump has no content, compressed or not.  ``head``: its first :data:`HEAD_BYTES`."""
    for magic, module in _FORMATS.items():
        if head.startswith(magic) and len(head) < HEAD_BYTES:
            # Each module has errors of its own, and Python may have been built without it.
            with suppress(Exception), importlib.import_module(module).open(io.BytesIO(head)) as content:
                return not content.read(1)
    return not head or bool(_EMPTY_LZ4.fullmatch(head))
