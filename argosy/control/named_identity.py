"""Finds templates in which the name of an instance chooses its user, as with ``User=%i``, network, service or route."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

from actors.stored_units import StoredUnits
from argosy_core.rules.unitfile import names, parser, syntax
from argosy_core.rules.unitfile.container import companions, podman_args, words
from argosy_core.rules.unitfile.dialect import dialect_of, unmarked

_IDENTITY_KEYS = frozenset(
    (
        "User",
        "Group",
        "SupplementaryGroups",
        "GroupAdd",
        "NetworkName",
        "Network",
        "NetworkAlias",
        "Pod",
        "Service",
        "Route",
    )
)
#: Keys that give a container a name in the networks of ``.network`` files, where it hides a service with that name.
_NAME_KEYS = frozenset(("ContainerName", "HostName", "PodName"))
#: A file whose network or pod is named after the instance.
_OF_INSTANCE = re.compile(r"@\.(network|pod)\b")
#: A specifier whose value has the instance in it.
_INSTANCE = re.compile(r"(?<!%)(?:%%)*%[iInNfd]")
#: A reference to a variable, which the keys of a container may have.
_VARIABLE = re.compile(r"\$\{?(\w+)")
#: Keys through which a unit starts, and so creates, others.
_STARTS = ("Wants", "Requires", "BindsTo", "Upholds", "OnFailure", "OnSuccess", "StartAfter", "StartRequires")


def named_identity(unit: str, known: StoredUnits) -> str:
    """The setting by which an instance's name chooses one of these, also of a unit that it starts."""
    instance = names.parse(unit).instance
    pending = [unit]
    seen = set[str]()
    while pending:
        name = pending.pop()
        template = names.parse(name).template
        if template in seen or template not in known:
            continue
        seen.add(template)
        text = known[template].record.content
        if setting := _identity_setting(text, instance.isdigit()):
            return f"{setting} in {template}"
        if "@" in text or "%" in text or name.endswith(".timer"):  # else it names no instance
            started = map(known.canonical, _started_by(name, text))
            pending += [other for other in started if instance in names.parse(other).instance]
    return ""


@lru_cache(256)
def _identity_setting(text: str, is_numbered: bool) -> str:
    """``is_numbered``: the instance is a number, as after ``unit scale``, which chooses nobody else's name."""
    settings = syntax.read("", unmarked(text), dialect_of(text)).settings if re.search(r"[%$]|@\.", text) else []
    keys = _IDENTITY_KEYS if is_numbered or ".network" not in text else _IDENTITY_KEYS | _NAME_KEYS
    arguments = (s for s in settings if s.section in companions.SECTIONS and s.key == "PodmanArgs")
    options = podman_args.translated(words.of_section(arguments, words.Findings()), words.Findings())
    found = [word.setting for word in options if word.key in keys and _INSTANCE.search(word.text)]
    found += (
        s
        for s in settings
        if (s.key in keys and _INSTANCE.search(s.value))
        or (s.key in ("Network", "Pod", "PodmanArgs") and _OF_INSTANCE.search(s.value))
    )
    found += _through_variables(settings, keys | {"PodmanArgs"})
    return next((f"{setting.key}={setting.value}" for setting in found), "")


def _through_variables(settings: Sequence[syntax.Setting], keys: frozenset[str]) -> list[syntax.Setting]:
    """The settings of a container with these keys that have a variable whose value may depend on the instance."""
    dependent = {"ARGOSY_UNIT"}
    is_any = False
    for source in (s for s in settings if s.section == "Service" and _INSTANCE.search(s.value)):
        if source.key == "Environment":
            dependent.update(re.findall(r"\b(\w+)=", source.value))
        elif source.key.endswith("Directory"):
            dependent.add(f"{source.key.removesuffix('Directory').upper()}_DIRECTORY")
        is_any |= source.key in ("EnvironmentFile", "PassEnvironment")
    return [
        s
        for s in settings
        if s.section in companions.SECTIONS
        and s.key in keys
        and any(is_any or name in dependent for name in _VARIABLE.findall(s.value))
    ]


def _started_by(unit: str, text: str) -> list[str]:
    try:
        if unit.endswith(".timer"):
            return [parser.load_timer(unit, text).unit]
        related = parser.load_shared(unit, text).related
    except ValueError:
        return []  # it cannot be started
    return [other for key in _STARTS for other in related.get(key, ())]
