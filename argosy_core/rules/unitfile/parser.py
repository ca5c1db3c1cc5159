"""Unit files: systemd's service, fleet's placement, and Argosy's own keys.

:func:`load` returns a checked :class:`UnitSpec`, or raises every problem at once.  The store keeps
the text; each machine derives the spec from it, with its own values of the specifiers.

:func:`check` and :func:`verify` are for files that are submitted, and read them in the current dialect.  The ``load``
functions are for stored texts, and read each in its own: pass ``dialect.marked(text)`` for the current one.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from . import additions, dropins, instances, names, resets, rules, secrets, syntax
from .cache import Cache
from .container import companions, compose_starts, reading
from .container import legacy as legacy_container
from .container import section as container
from .container.service import REFUSED_KEYS
from .dialect import Dialect, dialect_of, unmarked
from .directives import command_lines, limits, native
from .directives.keys import IGNORED, KEYS
from .directives.routes import password_secrets
from .draft import ANY_INSTANCE, LOCAL_SPECIFIERS, OTHER_MACHINE, Draft, MachineSpecifiers
from .dropins import Origins
from .spec import UnitSpec
from .syntax import Problem, Setting, UnitFileError
from .timers import timer
from .timers.timer import TimerSpec

__all__ = ["MachineSpecifiers", "check", "content_hash", "load", "load_timer", "secret_names", "verify"]

#: The size of the cache of template files, whose instances share a spec.
TEMPLATES_MAX = 1_024
#: Files from this length on are parsed once, however often commands ask for them; and the size of that cache.
LARGE_CHARS = 4_096
LARGE_MAX = 256
#: The size of the cache of shorter files: a deployment asks for each of its files dozens of times.
_SMALL_MAX = 1_024
#: The entries that each application of a cluster adds to that cache, and to the cache of templates.
_APPLICATION_FILES = 6
#: What may make the instances of a template differ in more than their names. A share depends on the machine's size.
_DIFFERING = re.compile(rf"[%‰‱]|(?<!Network)Alias|@\.(volume|network)|\.pod|\[Pod]|{instances.SECTION}")
#: How the default name of a container begins. A file may give that of one instance to all of them.
_DEFAULT_NAME = re.compile("systemd-", re.IGNORECASE)
#: An instance and a machine that differ in every respect from those with which a template is read.
_OTHER_INSTANCE = "other"
_OTHER_HOST = replace(OTHER_MACHINE, id="1" * 32, name="other", boot_id="1" * 32, memory=2**30, tasks=2**20)
#: The most warnings, and the most remarks, that are reported of one file.
WARNINGS_MAX = 200
#: The most characters of a section's name that are compared and shown.
_SECTION_CHARS_MAX = 100
#: How the refusal of a specifier that only the machine knows begins.
_NOT_LOCAL = "must not depend on"
#: Why a key that begins with X- has no effect.
_FOREIGN = "Argosy does not use this key"
#: Warnings about keys that only systemd implements.
_NATIVE = 'accepted, and without effect: only systemd sets it up (supervisor = "systemd" on its machine)'
_NEEDED = 'the unit starts only where systemd runs the units (supervisor = "systemd")'


def content_hash(text: str) -> str:
    """The hash that identifies a version of a unit."""
    return hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest()


def load(unit: str, text: str, machine: MachineSpecifiers | None = None, file: str = "") -> tuple[UnitSpec, list[str]]:
    """Read a service's stored text; returns (spec, warnings).

    Raises :class:`UnitFileError` with every problem, or ``names.NameError_``.
    """
    reader = _read_stored(unit, text, machine, file)
    if reader.problems or not isinstance(reader.draft.spec, UnitSpec):
        raise UnitFileError(reader.problems or [Problem(file or unit, 0, "", "is not a service")])
    return reader.draft.spec, reader.warnings


def load_shared(unit: str, text: str, machine: MachineSpecifiers | None = None) -> UnitSpec:
    """As :func:`load`, for callers that keep the specs of many units and modify none.

    A template without specifiers and its instances share everything but their names.  Other files are parsed
    once, however often they are asked for in a row.
    """
    name = names.parse(unit)
    template = name.full if name.is_template else name.template
    shared = of_instances(template, text) if template else None
    if shared is not None:
        return shared.renamed(name)
    return (_of_large if len(text) >= LARGE_CHARS else _of_small)(unit, text, machine)[0]


_of_large = lru_cache(LARGE_MAX)(load)
_of_small = Cache(load, _SMALL_MAX)


def of_instances(template: str, text: str) -> UnitSpec | None:
    """The spec that gives that of any instance when it is renamed; None if each instance must be parsed."""
    return _of_templates(template, text)


def _read_template(template: str, text: str) -> UnitSpec | None:
    if _DIFFERING.search(text.replace("%%", "")):
        return None
    try:
        reader = _read_stored(template.replace("@", f"@{ANY_INSTANCE}", 1), text, None, "")
        spec = reader.draft.spec
        if reader.problems or not isinstance(spec, UnitSpec):
            return None
        if not reader.draft.specifiers and _DEFAULT_NAME.search(text) is None:
            return spec  # Nothing has asked for the instance or the machine.
        other = load(template.replace("@", f"@{_OTHER_INSTANCE}", 1), text, _OTHER_HOST)[0]
    except ValueError:
        return None  # the errors must name the instance
    return spec if spec.renamed(other.name) == other else None


_of_templates = Cache(_read_template, TEMPLATES_MAX)


def make_room(applications: int) -> None:
    """Size the caches for a cluster. A voter's actors then share one spec of each file, and do not each parse it."""
    _of_small.capacity = _SMALL_MAX + _APPLICATION_FILES * applications
    _of_templates.capacity = TEMPLATES_MAX + _APPLICATION_FILES * applications


def load_timer(unit: str, text: str) -> TimerSpec:
    """Read a timer's stored text; raises as :func:`load` does."""
    reader = _read_stored(unit, text, None, "")
    if reader.problems or not isinstance(reader.draft.spec, TimerSpec):
        raise UnitFileError(reader.problems or [Problem(unit, 0, "", "is not a timer")])
    return reader.draft.spec


def load_as(unit: str, text: str, dialect: Dialect) -> UnitSpec | TimerSpec:
    """Read a file of any kind in a dialect, whatever its marker says; raises as :func:`load` does."""
    reader = _read(unit, text, dialect, None, "")
    if reader.problems:
        raise UnitFileError(reader.problems)
    spec: UnitSpec | TimerSpec = reader.draft.spec
    return spec


def check(unit: str, text: str, file: str = "", origins: Origins | None = None, has_systemd: bool = False) -> list[str]:
    """Check a file of any kind and return its warnings; raises as :func:`load` does.

    ``origins``: the files that the text was merged from, for the positions of problems.  ``has_systemd``: it runs
    the units, so its own keys have their effect.
    """
    problems, warnings, _ = _read_submitted(unit, text, file, origins or Origins(), has_systemd)
    if problems:
        raise UnitFileError(problems)
    return warnings


def verify(
    unit: str, text: str, file: str = "", origins: Origins | None = None, has_systemd: bool = False
) -> tuple[list[Problem], list[str]]:
    """All problems of a file, and all warnings and remarks; see :func:`check`."""
    try:
        problems, warnings, notes = _read_submitted(unit, text, file, origins or Origins(), has_systemd)
    except names.NameError_ as error:
        return [Problem(file or unit, 0, "", str(error))], []
    return problems, warnings + notes


def secret_names(spec: UnitSpec) -> list[str]:
    """The stored names of the secrets, or of their fixed versions, and of the logins that a unit needs to start."""
    needed = container.secret_names(spec.container) if spec.container else [one.name for one in spec.secrets]
    return [spec.secret_versions.get(name, name) for name in dict.fromkeys(needed)]


def used_secrets(spec: UnitSpec) -> list[str]:
    """The names in a unit's ``Secret=``, and those of its routes, which only the ingress reads."""
    passwords = password_secrets(spec)
    return list(dict.fromkeys([*(secret.name for secret in (spec.container or spec).secrets), *passwords]))


def _read_submitted(
    unit: str, text: str, file: str, origins: Origins, has_systemd: bool
) -> tuple[list[Problem], list[str], list[str]]:
    """The problems, warnings and remarks of a file; of a template, also those of instances with their own drop-ins."""
    name = names.parse(unit)
    own = instances.own_texts(unmarked(text)) if name.is_template else {}
    if len(own) > dropins.INSTANCES_MAX:
        return dropins.too_many_instances(file or name.full).problems, [], []
    units = [name.full, *(name.full.replace("@", f"@{instance}") for instance in own)]
    readers = [_read(one, text, Dialect.CURRENT, None, file, origins, has_systemd) for one in units]
    for reader in readers:
        reader.problems += _local_rights(reader, text)
    if warnings := _legacy_warnings(readers[0], text):
        return [], warnings, []
    return (
        list(dict.fromkeys(problem for reader in readers for problem in reader.problems)),
        limits.shortened([warning for reader in readers for warning in reader.warnings], WARNINGS_MAX),
        limits.shortened([note for reader in readers for note in reader.draft.notes], WARNINGS_MAX),
    )


def needs_legacy(unit: str, text: str) -> bool:
    """Whether a submitted file is accepted only because 0.2.0 accepted it, and must be stored in that dialect."""
    reader = _read(unit, text, Dialect.CURRENT, None, "")
    reader.problems += _local_rights(reader, text)
    return bool(_legacy_warnings(reader, text))


def _legacy_warnings(reader: _Reader, text: str) -> list[str]:
    """The warnings of a file that 0.2.0 accepted, if all its problems are harmless in that dialect; otherwise none."""
    draft = reader.draft
    text = unmarked(text)
    effects = [_legacy_effect(problem) for problem in reader.problems]
    if not effects or not all(effects) or draft.specifiers & LOCAL_SPECIFIERS - {"a", "v"} or instances.own_texts(text):
        return []
    old = _read(draft.name.full, text, Dialect.LEGACY, None, draft.file)
    if old.problems or additions.first(draft.name.full, syntax.read(draft.file, text, Dialect.LEGACY).settings):
        return []
    found = [
        f"{problem}. Until that is changed, the whole file is read as in Argosy 0.2.0, where {effect}"
        for problem, effect in zip(reader.problems, effects, strict=True)
    ]
    return limits.shortened(found + old.warnings, WARNINGS_MAX)


def _legacy_effect(problem: Problem) -> str:
    """What the legacy dialect makes of a refused assignment; empty if it stays refused."""
    if problem.text == REFUSED_KEYS.get(problem.key):
        return "this key is without effect"
    if problem.key == "Environment" and problem.text.startswith("entries_max"):
        return "this key has no limit"
    return "%a is x86-64 and %v is 0 on every machine" if problem.text.startswith(_NOT_LOCAL) else ""


def _local_rights(reader: _Reader, text: str) -> list[Problem]:
    """Problems of a service whose access to the store depends on what only its machine knows."""
    draft = reader.draft
    letters = ", ".join(f"%{letter}" for letter in sorted(draft.specifiers & LOCAL_SPECIFIERS))
    if not letters or reader.problems or not isinstance(draft.spec, UnitSpec):
        return []
    other = _read(draft.name.full, text, Dialect.CURRENT, OTHER_MACHINE, draft.file)
    if other.problems:
        return []
    here = _rights(draft.spec)
    there = _rights(other.draft.spec)
    reason = f"{_NOT_LOCAL} {letters}: access is checked on other machines; write the value, or use %H or %i"
    return [Problem(draft.file, 0, key, reason) for key in here if here[key] != there[key]]


def _rights(spec: UnitSpec) -> dict[str, object]:
    """What a unit accesses in the store, by the key that names it."""
    needed = secret_names(spec)
    return {
        "Keys": spec.keys,
        "Announce": spec.announce,
        "Secret": [name for name in needed if not secrets.is_login(name)],
        "Image": [name for name in needed if secrets.is_login(name)],
    }


def _read_stored(unit: str, text: str, machine: MachineSpecifiers | None, file: str) -> _Reader:
    """Read a text in its dialect.  One that 0.2.0 cannot have stored has no earlier meaning to keep."""
    if dialect_of(text) is Dialect.LEGACY:
        reader = _read(unit, text, Dialect.LEGACY, machine, file)
        if not reader.problems or _is_legacy_file(unit, text):
            return reader
    return _read(unit, text, Dialect.CURRENT, machine, file)


def _is_legacy_file(unit: str, text: str) -> bool:
    """Whether the legacy dialect accepts a text when it is submitted, for this unit or for its template.

    Neither the name of an instance nor a machine may choose the dialect: rights were checked in this one.
    """
    submitted = filter(None, (unit, names.parse(unit).template))
    return any(not _read(name, text, Dialect.LEGACY, None, "").problems for name in submitted)


def _read(
    unit: str,
    text: str,
    dialect: Dialect,
    machine: MachineSpecifiers | None,
    file: str,
    origins: Origins | None = None,
    has_systemd: bool = False,
) -> _Reader:
    name = names.parse(unit)
    spec = TimerSpec(name) if name.suffix == ".timer" else UnitSpec(name)
    draft = Draft(spec, name, file or name.full, machine or MachineSpecifiers(), dialect)
    text = unmarked(text)
    origins = origins or Origins()
    if name.instance and not draft.is_legacy and name.instance in (own := instances.own_texts(text)):
        in_section = Origins([1], [f"{draft.file} [{instances.SECTION}{name.instance}]"])
        text = own[name.instance]
        origins = origins.instances.get(name.instance, in_section)
    reader = _Reader(draft, origins, has_systemd)
    reader.read(text)
    return reader


@lru_cache(64)  # asked again for each line of a section
def _is_misspelt(section: str, own: str) -> bool:
    return bool(syntax.nearest(section.removeprefix("X-"), [own.removeprefix("X-")]))


def _take_native(target: tuple[Draft[UnitSpec], str, bool], value: str) -> None:
    """Keep a key for systemd; as there, an empty value clears earlier assignments."""
    draft, key, has_effect = target
    text = value if key in native.PERCENTAGES and not draft.is_legacy else draft.expand(value)
    if has_effect and not draft.is_legacy:
        native.check(key, text)
    if key in native.SINCE:
        draft.warnings.append(f"systemd before {native.SINCE[key]} ignores this key")
    draft.spec.native.append((key, text))


class _Reader:
    """Fills a spec from the assignments of a file and collects problems."""

    def __init__(self, draft: Draft[Any], origins: Origins, has_systemd: bool) -> None:
        self._is_timer = isinstance(draft.spec, TimerSpec)
        self._is_container = False
        self.draft = draft
        self._origins = origins
        self._has_systemd = has_systemd
        self._keys: Mapping[str, Mapping[str, Any]] = timer.KEYS if self._is_timer else KEYS
        self._ignored = timer.IGNORED if self._is_timer else IGNORED
        self._lines: dict[str, int] = {}  # the line of each key
        self.problems: list[Problem] = []
        self.warnings: list[str] = []

    def read(self, text: str) -> None:
        """Apply the assignments of a file, and complete the spec."""
        parsed = syntax.read(self.draft.file, text, self.draft.dialect)
        if not self.draft.is_legacy and (excess := limits.of_file(self.draft.file, parsed.settings)):
            if other := limits.of_file(self.draft.file, parsed.settings, uncounted="Environment"):
                self.problems.append(self._origins.place(other))
                return
            self.problems.append(excess)
        self.problems += parsed.problems
        self.warnings += [f"{self._position(line)}: {warning}" for line, warning in parsed.warnings]
        settings = parsed.settings if self.draft.is_legacy else resets.apply(parsed.settings, self._keys)
        sections = ("Container",) if self.draft.is_legacy else companions.SECTIONS
        self._is_container = not self._is_timer and any(setting.section in sections for setting in settings)
        for setting in settings:
            if len(self.problems) >= syntax.PROBLEMS_MAX:
                break
            self.take(setting)
            self.warnings += [f"{self._at(setting)}: {setting.key}: {warning}" for warning in self.draft.warnings]
            self.draft.warnings.clear()
        if self._is_container:
            self._read_container(settings)
        self.finish()
        if self.draft.is_legacy and not self._is_timer:
            self.draft.spec.legacy_environment_files = bool(self.draft.spec.environment_files)
            self.draft.spec.legacy_architecture = "a" in self.draft.specifiers
            command_lines.keep_legacy_variables(self.draft.spec)

    def take(self, setting: Setting) -> None:
        """Apply one assignment."""
        section = setting.section
        key = setting.key
        if self._is_container and reading.is_own(setting):
            return
        if section == "Quadlet" and not self._is_timer:
            self.draft.notes.append(f"{self._at(setting)}: [Quadlet] is for podman's generator")
        elif section not in self._keys and section.startswith("X-"):
            self._take_extension(setting)
        elif section not in self._keys:
            self._complain(setting, f"unknown section [{section}]{syntax.nearest(section, tuple(self._keys))}")
        elif key in self._keys[section]:
            self._set(setting, self._keys[section][key], self.draft, setting.value)
        else:
            self._take_unknown(setting)

    def _set(self, setting: Setting, handler: Any, target: Any, value: str) -> None:
        self._lines.setdefault(setting.key, setting.line)
        try:
            handler(target, value)
        except ValueError as error:
            self._complain(setting, str(error))

    def _take_extension(self, setting: Setting) -> None:
        """Pass over a section of another program, unless it is one of ours that is misspelt."""
        if instances.line_of(setting) is not None:
            return
        section = setting.section[:_SECTION_CHARS_MAX]
        own = [name for name, keys in self._keys.items() if name.startswith("X-") and setting.key in keys]
        meant = [name for name in own if _is_misspelt(section, name)]
        if meant and not self.draft.is_legacy:
            self._complain(setting, f"unknown section [{section}] (did you mean {meant[0]}?)")
        else:
            self.warnings.append(f"{self._at(setting)}: [{section}] is not used here")

    def _read_container(self, settings: list[Setting]) -> None:
        """Read [Container], which depends on the variables, ports and limits of the other sections."""
        findings = (legacy_container.read if self.draft.is_legacy else reading.read)(self.draft, settings)
        for setting in settings:
            if setting.section in companions.SECTIONS:
                self._lines.setdefault(setting.key, setting.line)
        for setting, text in findings.problems:
            self._complain(setting, text)
        self.warnings += [f"{self._at(setting)}: {setting.key}: {text}" for setting, text in findings.warnings]
        self.draft.notes += [f"{self._at(setting)}: {setting.key}: {text}" for setting, text in findings.notes]
        spec = self.draft.spec
        if spec.application and spec.container is not None and spec.type != "oneshot":
            spec.is_compose_service = compose_starts.is_translated(spec.container, settings)

    def _take_unknown(self, setting: Setting) -> None:
        section = setting.section
        key = setting.key
        if section == "Service" and key in native.KEYS and not self._is_timer:
            self._set(setting, _take_native, (self.draft, key, not self._is_container), setting.value)
            if not self._has_systemd and not self._is_container:
                self.warnings.append(f"{self._at(setting)}: {key}: {_NEEDED if key in native.NEEDED else _NATIVE}")
            return
        reason = self._ignored.get(section, {}).get(key)
        if reason is not None or (key.startswith("X-") and section != "X-Fleet"):
            note = f"{self._at(setting)}: {key}: accepted, and without effect: {reason or _FOREIGN}"
            is_harmless = section == "Install" or key == "Documentation"
            (self.draft.notes if is_harmless else self.warnings).append(note)
            return
        others = [f"[{other}]" for other, keys in self._keys.items() if key in keys]
        if others:
            self._complain(setting, f"belongs to {' or '.join(others)}, not to [{section}]")
            return
        known = {*self._keys[section], *self._ignored.get(section, ()), *(native.KEYS if section == "Service" else ())}
        hint = syntax.nearest(key, known)
        if section == "Unit" and self._is_container and not hint and not self.draft.is_legacy:  # Quadlet accepts it
            self.warnings.append(f"{self._at(setting)}: {key}: accepted, and without effect: unknown key in [Unit]")
        else:
            self._complain(setting, f"unknown key in [{section}]{hint}")

    def _at(self, setting: Setting) -> str:
        """Where a setting is, as ``FILE:LINE``."""
        return self._position(setting.line)

    def _position(self, merged_line: int) -> str:
        file, line = self._origins.of(merged_line)
        return f"{file or self.draft.file}:{line}"

    def _complain(self, setting: Setting, text: str) -> None:
        self.problems.append(Problem(self.draft.file, setting.line, setting.key, text, setting.column))

    def finish(self) -> None:
        """Check the rules between keys, and sort the problems by position."""
        if not self._is_timer:
            found = rules.finish(self.draft, self._lines.keys(), not self.problems)
        else:
            found = timer.finish(self.draft.spec) if not self.problems else []
        self.problems += [Problem(self.draft.file, self._lines.get(key, 0), key, text) for key, text in found]
        self.problems.sort(key=lambda problem: (problem.line, problem.column))
        self.problems = [self._origins.place(problem) for problem in self.problems]
