"""Finds the version of Argosy that a unit file needs, from the declarations of ``since.py``.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cache

from ..records import MachineRecord
from ..version import Feature, Scope, is_older, lacking, refusal
from . import instances, quoting, syntax
from .container import companion_keys, podman_args, pods, words
from .container import keys as container_keys
from .dialect import unmarked
from .directives import keys, native
from .ingress import route_options, routes
from .since import Name
from .syntax import Problem, Setting, UnitFileError
from .timers import timer


def needs(settings: Iterable[Setting]) -> Iterator[tuple[str, Setting]]:
    """The assignments of a valid file that some version refuses, each with a version that it needs."""
    for setting in settings:
        for name, value in _parts(setting):
            yield from ((version, setting) for version in name.versions(value))


def needs_of_file(unit: str, text: str) -> Iterator[tuple[str, Setting]]:
    """The same for a file, with the drop-ins of its instances."""
    for whole in (unmarked(text), *instances.own_texts(unmarked(text)).values()):
        yield from needs(syntax.read(unit, whole).settings)


def require(unit: str, text: str, machines: Iterable[MachineRecord]) -> None:
    """Raise :class:`UnitFileError` if one of these machines could not read a valid file."""
    listed = list(machines)
    newest = None
    for version, setting in needs_of_file(unit, text) if listed else ():
        if newest is None or is_older(newest[0], version):
            newest = version, setting
    if newest is not None and (older := lacking(feature := Feature(newest[0], Scope.ALL, "this setting"), listed)):
        raise UnitFileError([Problem(unit, 0, newest[1].key, refusal(feature, older))])


def newer_route_options(setting: Setting, argosy: str) -> set[str]:
    """Return the options of a ``Route=`` that this version cannot read, unless it cannot read the route itself."""
    newer = {name for name, value in _parts(setting) if any(is_older(argosy, one) for one in name.versions(value))}
    return set(newer) if setting.key == "Route" and newer.isdisjoint(("", "Route")) else set()


def _parts(setting: Setting) -> Iterator[tuple[Name, str]]:
    """The declared names that an assignment uses, each with its value."""
    for table, key, value in names_in(setting):
        yield from ((name, value) for name in _declared().get((table, key), ()))


def names_in(setting: Setting) -> list[tuple[str, str, str]]:
    """The keys and options that an assignment uses, each after its table and before its value."""
    section = setting.section.partition(" ")[0]  # [Volume data.volume]
    used = [(section, setting.key, setting.value)]
    if (section, setting.key) == ("X-Argosy", "Route"):
        for route in quoting.split(setting.value, quoting.Backslash.ESCAPE):
            used += (("Route=", *part) for part in routes.parts_of(route))
    elif setting.key == "PodmanArgs":
        findings = words.Findings()
        given = words.of_section([setting], findings)
        used += (("PodmanArgs=", *word.text.partition("=")[::2]) for word in given)
        used += ((section, word.key, word.text) for word in podman_args.translated(given, findings))
    return used


def _tables() -> Iterator[Mapping[str, Iterable[str]]]:
    """The accepted names, by section."""
    yield from (keys.KEYS, keys.IGNORED, timer.KEYS, timer.IGNORED, companion_keys.KEYS, companion_keys.IGNORED)
    yield {"Service": native.KEYS, "Pod": (*pods.KEYS, *pods.IGNORED)}
    yield {"Container": (*container_keys.KEYS, *container_keys.TRANSLATED, *container_keys.IGNORED)}
    yield {"Route=": (*routes.NAMES, *route_options.KEYS), "PodmanArgs=": podman_args.FLAGS}


@cache
def _declared() -> dict[tuple[str, str], list[Name]]:
    found: dict[tuple[str, str], list[Name]] = {}
    for table in _tables():
        for section, listed in table.items():
            for name in listed:
                if isinstance(name, Name):
                    found.setdefault((section, name), []).append(name)
    return found
