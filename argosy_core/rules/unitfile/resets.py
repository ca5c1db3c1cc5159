"""Empty values that undo the earlier assignments of their key, so that a drop-in can return to the default.

Lists of systemd, such as ExecStart= and Environment=, are cleared by their own handlers.
"""

from __future__ import annotations

from collections.abc import Mapping

from .syntax import Setting

#: Sections in which an empty value resets any key.
_OWN_SECTIONS = ("X-Fleet", "X-Argosy")
#: Keys of [Service] with one value that systemd resets; for the others it takes an empty value for an error.
_SERVICE_KEYS = frozenset("CPUWeight KillMode Nice OOMScoreAdjust TimeoutAbortSec".split())


def apply(settings: list[Setting], known: Mapping[str, Mapping[str, object]]) -> list[Setting]:
    """The settings that no reset undoes, without the resets.  ``known``: the valid keys of each section."""
    kept: list[Setting] = []
    reset: set[tuple[str, str]] = set()
    for setting in reversed(settings):
        if setting.key in known.get(setting.section, ()) and _can_reset(setting):
            key = setting.section, setting.key.removeprefix("X-").removeprefix("Condition")  # fleet's old names
            if not setting.value:
                reset.add(key)
            if key in reset:
                continue
        kept.append(setting)
    return kept[::-1]


def _can_reset(setting: Setting) -> bool:
    return setting.section in _OWN_SECTIONS or (setting.section == "Service" and setting.key in _SERVICE_KEYS)
