"""Limits of the lists in a unit file, and of the files in a command.

Lists are counted before any of their values is parsed, so a refusal costs no more than reading the lines.  Stored
texts of the legacy dialect have no such limits.
"""

from __future__ import annotations

from collections import Counter

from ...unit_identity import KEYS_MAX
from ...wording import first_lines
from ..syntax import Problem, Setting

#: The maximum number of assignments to one key, and of the entries in them.
ENTRIES_MAX = 1_000
#: The maximum number of words in all values of a file.
WORDS_MAX = 20_000
#: The maximum number of specifiers in a file: each may stand for 256 characters.
SPECIFIERS_MAX = 2_000
#: The maximum number of unit files in one command, and their size with drop-ins.
FILES_MAX = 10_000
COMMAND_BYTES_MAX = 8 * 1024 * 1024
#: The longest path of a file or drop-in, which each message about it repeats.
PATH_CHARS_MAX = 4_096
#: If variables add more than this to a unit's commands, both readings are taken to differ without a comparison.
COMPARED_CHARS_MAX = 64 * 1024
#: The refusal of too many entries in ``Keys=``, whose own limit is below ``ENTRIES_MAX``.
TOO_MANY_KEYS = f"keys_max: a unit has at most {KEYS_MAX} entries"
#: The beginnings of the keys that hold commands or free text, whose words are not entries of a list.
_TEXT = (
    "Exec",
    "Description",
    "Environment",
    "Entrypoint",
    "Health",
    "ReloadCmd",
    "PostStart",
    "PreStop",
    "Label",
    "Annotation",
    "Set",
    "Standard",
)


def of_command(files: int, size: int) -> str:
    """Which limit the files of a command exceed; empty if none."""
    if files > FILES_MAX:
        return f"files_max: a command takes at most {FILES_MAX} unit files; use several commands"
    if size > COMMAND_BYTES_MAX:
        return f"command_bytes_max: a command takes at most {COMMAND_BYTES_MAX} bytes of unit files; use several"
    return ""


def of_file(file: str, settings: list[Setting], uncounted: str = "") -> Problem | None:
    """The first assignment that exceeds a limit, if any; ``uncounted``: a key with any number of entries."""
    if sum([len(setting.value) + 1 for setting in settings]) <= min(ENTRIES_MAX, WORDS_MAX, SPECIFIERS_MAX):
        return None  # Whatever is counted takes at least a character.
    entries = Counter[tuple[str, str]]()
    words = specifiers = 0
    for setting in settings:
        key = setting.key
        value = setting.value
        count = len(value.split()) or 1
        words += count
        specifiers += value.replace("%%", "").count("%")
        if key != uncounted and not _is_foreign(setting):
            entries[setting.section, key] += 1 if key.startswith(_TEXT) else count + _alternatives(value)
        if entries[setting.section, key] > ENTRIES_MAX and (setting.section, key) == ("X-Argosy", "Keys"):
            excess = TOO_MANY_KEYS
        elif entries[setting.section, key] > ENTRIES_MAX:
            excess = f"entries_max: a key has at most {ENTRIES_MAX} entries in all its lines"
        elif words > WORDS_MAX:
            excess = f"words_max: the values of a file have at most {WORDS_MAX} words"
        elif specifiers > SPECIFIERS_MAX:
            excess = f"specifiers_max: a file has at most {SPECIFIERS_MAX} specifiers"
        else:
            continue
        return Problem(file, setting.line, key, excess, setting.column)
    return None


def shortened(messages: list[str], most: int) -> list[str]:
    """Each message once, and no more than ``most`` of them."""
    return first_lines(list(dict.fromkeys(messages)), most, "messages")


def _is_foreign(setting: Setting) -> bool:
    """Whether an assignment is in a section for other programs, or holds a line of an instance's file."""
    return setting.section.startswith("X-") and setting.section not in ("X-Fleet", "X-Argosy")


def _alternatives(value: str) -> int:
    """The further entries within the words of a value, as in ``zone~=a*|b*`` and ``ro,z``."""
    return value.count("|") + value.count(",")
