"""Finds where unset variables have left gaps in a project, for the cluster to compare with the live release."""

from __future__ import annotations

import glob
import re
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase

from ..apps.unset_use import ENVIRONMENT, KEYS, USER, UnsetUse
from .context import Context, Unit
from .passwords import is_password
from .widened_keys import widened_entries
from .written import WrittenService

_COMPOSE_WARNING = re.compile(r'The "(\w+)" variable is not set')
#: An escaped dollar sign, or a variable.  The groups have the name of one without a default.
_VARIABLE = re.compile(r"\$\$|\$\{(\w+)\}|\$(\w+)")
#: A variable with a default that is neither empty nor another variable.  The groups have its name and its default.
_WITH_DEFAULT = re.compile(r"(?<!\$)\$\{(\w+):?-([^${}]+)\}")
_ANY_VARIABLE = re.compile(r"\$\{[^}]*\}+|\$\w*")
#: The keys besides ``environment`` whose passwords become secrets.
_WITH_PASSWORDS = ("command", "entrypoint", "healthcheck", "labels", "post_start", "pre_stop")


def uses_in(context: Context) -> tuple[UnsetUse, ...]:
    """Return the gaps in all services."""
    unset = {name for warning in context.source.warnings for name in _COMPOSE_WARNING.findall(warning)}
    services = context.source.written_services or {}
    found: list[UnsetUse] = []
    for unit in context.units.values():
        written = services.get(unit.name, WrittenService())
        found += _in_environment(unit, written, unset)
        for key in _WITH_PASSWORDS:
            if names := _variables_in(written.texts.get(key, ()), among=unset):
                found.append(UnsetUse(unit.stem, key, names))
        found += _in_keys(context, unit)
        user = written.texts.get(USER, [""])[-1]
        if user and not unit.service.user.partition(":")[0]:
            found.append(UnsetUse(unit.stem, USER, _variables_in([user])))
    return tuple(found)


def _in_environment(unit: Unit, written: WrittenService, unset: Collection[str]) -> Iterator[UnsetUse]:
    for entry, value in unit.service.environment.items():
        text = written.environment.get(entry, written.from_env_files.get(entry)) or ""
        if value is None:  # It is only named, and Compose has no such variable.
            yield UnsetUse(unit.stem, ENVIRONMENT, (entry,), entry)
        elif names := _variables_in([text], among=unset):
            yield UnsetUse(unit.stem, ENVIRONMENT, names, entry, any(_is_password_in(text, name) for name in names))
        elif names := tuple(_default_passwords(entry, text, value)):
            yield UnsetUse(unit.stem, ENVIRONMENT, names, entry, is_password=True, has_default=True)
    if written.missing_env_files:
        yield UnsetUse(unit.stem, ENVIRONMENT, tuple(written.missing_env_files))


def _default_passwords(entry: str, text: str, value: str) -> Iterator[str]:
    """Yield the variables whose default has become a password. Compose does not tell, so the value must show it."""
    for found in _WITH_DEFAULT.finditer(text):
        name, default = found.groups()
        before = text[: found.start()]
        after = text[found.end() :]
        is_whole = not before and not after
        if _is_password_in(f"{before}${{{name}}}{after}", name) or (is_whole and is_password(entry, value)):
            pattern = _ANY_VARIABLE.sub("*", glob.escape(before + default + after))
            if fnmatchcase(value, pattern):
                yield name


def _is_password_in(text: str, variable: str) -> bool:
    """Return whether a variable has the name of a password, or stands where ``USER:PASSWORD`` or a header has one."""
    place = rf"(?::|Bearer |Basic )\$\{{?{variable}\}}?(?:@|$)"
    return is_password(variable, "a value") or re.search(place, text) is not None


def _in_keys(context: Context, unit: Unit) -> Iterator[UnsetUse]:
    entries = unit.service.extension.keys
    resolved = [entries] if isinstance(entries, str) else entries
    widened = widened_entries(context.source.uninterpolated_keys.get(unit.name, ()), resolved)
    keys = [entry.split()[0] for written, _ in widened for entry in written.split(",") if entry.strip()]
    if names := _variables_in(key[key.rfind("$") :] for key in keys if "$" in key):
        yield UnsetUse(unit.stem, KEYS, names)


def _variables_in(texts: Iterable[str], among: Collection[str] | None = None) -> tuple[str, ...]:
    """Return the variables that have no default in these texts."""
    names = (braced or bare for text in texts for braced, bare in _VARIABLE.findall(text))
    return tuple(dict.fromkeys(name for name in names if name and (among is None or name in among)))
