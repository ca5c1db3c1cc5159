"""Finds the versions of files and secrets that the text of a unit names, without parsing the rest of it."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field

from . import instances, resets, syntax
from .dialect import unmarked
from .directives import files
from .directives.files import FILE_VERSION_KEY, SECRET_VERSION_KEY

_KEYS = {"X-Argosy": dict.fromkeys(("File", FILE_VERSION_KEY, SECRET_VERSION_KEY))}
_MENTION = re.compile(rf"\bFile\b|{SECRET_VERSION_KEY}")


@dataclass(slots=True)
class Pins:
    """What a unit's text names."""

    files: dict[str, str] = field(default_factory=dict)  # sources by version
    secrets: dict[str, str] = field(default_factory=dict)  # names by version
    unshipped: list[str] = field(default_factory=list)  # sources without a version


def may_have(text: str) -> bool:
    """False if a text certainly names no file, and no version of a secret."""
    return "X-Argosy" in text and _MENTION.search(text) is not None


def of_unit(text: str) -> Pins:
    """The pins of a unit; of a template, also those of the instances that have their own drop-ins."""
    found = Pins()
    whole = unmarked(text)
    for one in (whole, *instances.own_texts(whole).values()):
        settings = _settings(one)
        for source, version in _sources(settings).items():
            if version:
                found.files[version] = source
            else:
                found.unshipped.append(source)
        fixed: dict[str, str] = {}
        for setting in settings:
            with suppress(ValueError):
                fixed.update([files.parse_secret_version(setting.value)] if setting.key == SECRET_VERSION_KEY else [])
        found.secrets |= {version: name for name, version in fixed.items()}
    return found


def sources(text: str) -> dict[str, str]:
    """The sources of ``File=`` in one text, each with its version if it has one.  Invalid lines are passed over."""
    return _sources(_settings(text)) if may_have(text) else {}


def synced_sources(text: str) -> set[str]:
    """Those of the sources that have ``mount=sync``."""
    settings = _settings(text) if may_have(text) else []
    return {*_sources([one for one in settings if files.mount_of(one.value) == files.SYNCED])}


def _settings(text: str) -> list[syntax.Setting]:
    own = [one for one in syntax.read("", text).settings if one.key in _KEYS.get(one.section, ())]
    return resets.apply(own, _KEYS)


def _sources(settings: list[syntax.Setting]) -> dict[str, str]:
    named: list[str] = []
    versions: dict[str, str] = {}
    for setting in settings:
        with suppress(ValueError):
            if setting.key == "File":
                named.append(files.source_of(setting.value))
            elif setting.key == FILE_VERSION_KEY:
                versions.update([files.parse_file_version(setting.value)])
    return {source: versions.get(source, "") for source in named}
