"""What each role may do with the fleet; the table of commands says which right each one requires.

An operator decides what its units run and when; as whom they run, where, and what they are given stays as an
administrator wrote it, so that nobody becomes root through a unit.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace

from actors.operator.arguments import Arguments, FilesArguments, UnitFile
from actors.operator.verbs.deploy import ScaleArguments
from actors.stored_units import StoredUnits
from argosy_core.rules.apps.differences import service_of
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import set_of
from argosy_core.rules.records import Access, Role, StateRecord
from argosy_core.rules.unitfile import instances, names, parser, protected, readings, syntax
from argosy_core.rules.unitfile.container import private_values
from argosy_core.rules.unitfile.container.powers import way_to_machine
from argosy_core.rules.unitfile.container.service import machine_commands
from argosy_core.rules.unitfile.dialect import Dialect, dialect_of, marked, unmarked
from argosy_core.rules.unitfile.directives.files import FILE_VERSION_KEY, SECRET_VERSION_KEY
from argosy_core.rules.unitfile.spec import UnitSpec

from .access import Forbidden, matches
from .call import Right
from .named_identity import named_identity
from .state.units import UNITS_MAX, numbered, refuse_many_units

__all__ = [
    "Forbidden",
    "belongs_to",
    "check",
    "check_change",
    "check_file",
    "check_new_instance",
    "check_scale",
    "is_own",
    "matches",
    "root_problem",
]

#: What an operator may change in the file of a unit that runs as a process, and in that of a container.
_PROCESS_KEYS = frozenset(
    {
        ("Unit", "Description"),
        ("Service", "Environment"),
        *(
            ("Service", f"Exec{when}")
            for when in ("Condition", "Start", "StartPre", "StartPost", "Reload", "Stop", "StopPost")
        ),
    }
)
_CONTAINER_KEYS = frozenset(
    {("Unit", "Description"), ("Container", "Environment"), ("Container", "Exec"), ("Container", "Image")}
)
#: It may change these too; ``state/shipped_files.py`` checks whose versions they name.
_VERSION_KEYS = frozenset({("X-Argosy", FILE_VERSION_KEY), ("X-Argosy", SECRET_VERSION_KEY)})

#: Characters that are a line break or white space to only some readers of unit files, and control characters.
_AMBIGUOUS = re.compile(r"[^\S \t]|[\x00-\x08\x0a-\x1f\x7f-\x9f\ufeff]")


def check(
    access: Access,
    verb: str,
    right: Right,
    arguments: Arguments,
    stored: Callable[[], StoredUnits],
    states_of: Callable[[str], Mapping[str, StateRecord]],
) -> None:
    """Raise :class:`Forbidden` unless this access allows a command that requires ``right``.

    ``stored`` gives the units, ``states_of`` the states of one by machine; only operators' commands need them.
    """
    if access.role is Role.ADMINISTRATOR or right is Right.LOOK:
        return
    if right is Right.READ and access.role is Role.READER:
        return
    if right is Right.ADMINISTER or access.role is Role.READER:
        raise Forbidden(f"{verb} needs {right.value}; your role is {access.role}")
    scopes = [f"those of the application {name}" for name in access.applications]
    scopes += [f"those of the previews of {name}" for name in access.previews]
    yours = ", ".join([*access.units, *scopes])
    if application := arguments.named_application():  # the command checks its files
        has_previews = arguments.concerns_only_previews and application in access.previews
        if application not in access.applications and not has_previews:
            raise Forbidden(f"{application[:80]} is not your application; your units are {yours}")
        return
    known = stored()
    units = _units(arguments, known)
    if not units:
        raise Forbidden(f"{verb}: an operator must name the units; yours are {yours}")
    for unit in units:
        if not is_own(access, unit, known):
            raise Forbidden(f"{unit} is not one of your units, which are {yours}")
        if "\\" in unit and unit not in known:  # %I in a command is the text itself, which a shell may run
            raise Forbidden(f"{unit} is new and has escaped characters: an administrator must start it first")
        if unit not in known and not _is_pattern(unit) and _leaves_its_directory(names.parse(unit).instance):
            raise Forbidden(
                f"{unit} is new, and its name would point a path at another directory: an administrator must "
                "start it first"
            )
        if right is Right.OPERATE and unit not in known and not _is_pattern(unit):
            check_new_instance(unit, known)
    if right is Right.OPERATE and isinstance(arguments, FilesArguments):
        if arguments.size > syntax.FILE_BYTES_MAX:  # they are compared in one turn
            raise Forbidden(
                f"{verb}: an operator can send at most {syntax.FILE_BYTES_MAX} bytes of files in one command"
            )
        for file in arguments.files:
            check_file(file, known)
    elif isinstance(arguments, ScaleArguments):
        for unit in units:
            check_scale(unit, arguments.count, known)
    elif right is Right.ENTER:
        for unit in units:
            _check_session(unit, known, states_of(unit))


def _units(arguments: Arguments, known: StoredUnits) -> list[str]:
    """The units that a command names, with aliases resolved; patterns as they are."""
    units = []
    named = 0
    for text in arguments.named_units():
        if _is_pattern(text):
            units.append(text)
            continue
        found = [known.canonical(names.parse_name_or_path(name).full) for name in names.expand(text)]
        units += found
        named += len(found)
        refuse_many_units(named)
        if arguments.acts_on_template:
            units += [template for unit in found if (template := names.parse(unit).template) in known]
    return units


def is_own(access: Access, unit: str, known: StoredUnits) -> bool:
    """Whether an operator's access includes a unit, or all that match a pattern."""
    if _is_pattern(unit):
        return unit in access.units
    return matches(access.units, unit) or any(belongs_to(one, unit, known) for one in access.applications)


def belongs_to(application: str, unit: str, known: StoredUnits) -> bool:
    """Whether a unit is an application's.  Of an instance the template decides, because its rollouts replace it."""
    template = names.parse(unit).template
    source = template if template in known else unit
    return source in known and known[source].record.set == set_of(application)


def _is_pattern(text: str) -> bool:
    return any(char in text for char in "*?[")


def _leaves_its_directory(instance: str) -> bool:
    """Whether /srv/%i or /srv/%I, in which a dash is a slash, may be something else than a directory below /srv."""
    parts = set(instance.split("-")) if instance else set()
    return parts == {""} or not parts.isdisjoint((".", ".."))


def check_new_instance(unit: str, known: StoredUnits) -> None:
    """Raise :class:`Forbidden` if the name of an instance chooses a user or the like, as with ``User=%i``."""
    if setting := named_identity(unit, known):
        raise Forbidden(
            f"{unit} is new, and its name chooses a user, group, network, service or route ({setting}): an "
            "administrator must start it first"
        )
    spec = known.spec(unit)
    template = known.spec(names.parse(unit).template) if "@" in unit else None
    if spec is not None and template is not None and not root_problem(template):  # as with Volume=/var/lib/%i
        _refuse_root(unit, spec)


def check_scale(template: str, count: int, known: StoredUnits) -> None:
    """Raise :class:`Forbidden` if the number of a new instance would be the id of its user or group."""
    if template not in known:
        return
    wanted = numbered(template, min(count, UNITS_MAX))
    if new := next((unit for unit in wanted if unit not in known), ""):
        check_new_instance(new, known)


def check_file(file: UnitFile, known: StoredUnits) -> None:
    """Raise :class:`Forbidden` if an operator's file changes more than what the unit runs."""
    unit = names.parse(file.name).full
    content, _ = file.merged()
    source = known.source(unit)
    if not source:
        raise Forbidden(f"{unit} is new: an administrator must submit its first file")
    stored = known[source].record.content
    if marked(content) == stored:
        return
    text = readings.to_store(unit, content)
    _check_text(unit, stored, text)
    _check_specs(unit, stored, text)
    if text != stored and unit.endswith(".service"):
        # only an administrator can have written a stored file that runs as root
        is_approved = unmarked(text) == stored and root_problem(parser.load(unit, stored)[0])
        if not is_approved:
            for name in (*_samples(unit, text), *_named_instances(unit, text, known)):
                if (spec := _spec(name, text)) is not None:
                    _refuse_root(name, spec)
    _check_characters(unit, stored, content)


def _check_characters(unit: str, stored: str, content: str) -> None:
    """Raise :class:`Forbidden` if a new line of a file may look different to different readers."""
    old, new = (re.split(r"\r?\n", text.removeprefix("\ufeff")) for text in (stored, content))
    approved = set(old)
    for number, line in enumerate(new, 1):
        if line not in approved and (found := _AMBIGUOUS.search(line)):
            raise Forbidden(
                f"{unit}:{number}: only administrators can write the character U+{ord(found[0]):04X}, which may be "
                "taken for a line break or a space; remove it, or use a plain space or an escape sequence"
            )


def check_change(unit: str, stored: str, content: str) -> None:
    """Raise :class:`Forbidden` if a file differs from another one in more than what an operator may change."""
    _check_text(unit, stored, content)
    _check_specs(unit, stored, content)


def _check_specs(unit: str, stored: str, content: str) -> None:
    """Compare what the parser makes of two stored texts: equal lines may mean something else in another dialect."""
    for name in _samples(unit, content) if unit.endswith(".service") else ():
        old = _spec(name, stored)
        new = _spec(name, content)
        if old is None or new is None:
            continue
        if changed := protected.differences(old, new):
            raise Forbidden(
                f"{unit}: this file would change the unit's {', '.join(changed)}, perhaps because Argosy 0.2.0 read "
                "it differently: an administrator must submit it"
            )
        if not root_problem(old):
            _refuse_root(name, new)


def _samples(unit: str, text: str) -> list[str]:
    """The names under which a file is checked: of a template, also the instance that ``User=%i`` would make root."""
    return [unit, unit.replace("@", "@root")] if names.parse(unit).is_template and "%" in text else [unit]


def _named_instances(unit: str, text: str, known: StoredUnits) -> list[str]:
    """The instances of a container's template whose names may choose a path or a device; numbers choose none."""
    if "@." not in unit or "%" not in text or (spec := _spec(unit, text)) is None or spec.container is None:
        return []
    return [name for name in known.instances(unit) if not names.parse(name).instance.isdigit()]


def _spec(unit: str, text: str) -> UnitSpec | None:
    """The spec of a stored text; None if the unit cannot run with it."""
    try:
        return parser.load_shared(unit, text)
    except ValueError:
        return None


def _check_text(unit: str, stored: str, content: str) -> None:
    """Compare the assignments of two stored texts."""
    old, new = (syntax.read("", unmarked(text), dialect_of(text)).settings for text in (stored, content))
    if dialect_of(stored) is not dialect_of(content):  # they differ in the white space of continued lines
        old, new = ([replace(s, value=re.sub("[ \t]+", " ", s.value)) for s in settings] for settings in (old, new))
    _check_settings(unit, old, new)
    if dialect_of(content) is Dialect.LEGACY:  # a hidden line would count when the file is next submitted
        old, new = (syntax.read("", unmarked(text), Dialect.CURRENT).settings for text in (stored, content))
        _check_settings(unit, old, new)
    # these are found in the legacy dialect, even where the current one takes them for a part of another line
    before, after = (instances.own_texts(unmarked(text)) for text in (stored, content))
    if before != after or (after and dialect_of(stored) is Dialect.LEGACY):  # which ignores them
        raise Forbidden(
            f"{unit}: only administrators can change the drop-ins of instances, or a template that has some"
        )


def _check_settings(unit: str, old: list[syntax.Setting], new: list[syntax.Setting]) -> None:
    is_container = any(setting.section == "Container" for setting in old)
    open_keys = _CONTAINER_KEYS if is_container else _PROCESS_KEYS
    exempt = open_keys | _VERSION_KEYS
    own_values = ("Container", "Secret", _own_private_values(unit, old))
    lines = ([(s.section, s.key, s.value) for s in settings] for settings in (old, new))
    kept, given = ([line for line in own if line[:2] not in exempt and line != own_values] for own in lines)
    if kept != given:
        section, key, _ = min({*kept} ^ {*given} or given)
        accepted = ", ".join(sorted(f"{key}=" for _, key in open_keys))
        raise Forbidden(f"{unit}: only administrators can change {key}= in [{section}]; an operator changes {accepted}")


def _own_private_values(unit: str, stored: list[syntax.Setting]) -> str | None:
    """Return the ``Secret=`` with the private values of a service's variables, which counts as ``Environment=``."""
    applications = [one.value for one in stored if (one.section, one.key) == ("X-Argosy", "Application")]
    if not applications:
        return None
    secret = private_values.secret_name(service_of(applications[-1], unit))
    return private_values.setting(scoped(applications[-1], secret))


def _check_session(unit: str, known: StoredUnits, states: Mapping[str, StateRecord]) -> None:
    """Raise :class:`Forbidden` if a command inside a unit would run as root."""
    spec = known.spec(unit)
    if spec is None or unit not in known:
        raise Forbidden(f"unknown unit {unit}")
    if any(state.hash != known[unit].record.hash for state in states.values()):
        raise Forbidden(f"{unit} still runs with another file; restart it first")
    _refuse_root(unit, spec)


def _refuse_root(unit: str, spec: UnitSpec) -> None:
    if problem := root_problem(spec):
        raise Forbidden(f"{unit} {problem}")


def _is_root(user: str) -> bool:
    return user == "root" or not user.strip("0")


def root_problem(spec: UnitSpec) -> str:
    """Why a unit's commands are for administrators only; empty if none of them runs as root on the machine."""
    if spec.container is not None and (key := way_to_machine(spec.container)):
        return f"has {key}=, by which root in the container is root on the machine: only administrators can change it"
    if spec.container is not None:  # the commands may trust what the container has written
        problem = "has commands in [Service], which run as root on the machine: only administrators can change it"
        return problem if machine_commands(spec) else ""
    commands = (
        *spec.exec_condition,
        *spec.exec_start_pre,
        *spec.exec_start,
        *spec.exec_start_post,
        *spec.exec_reload,
        *spec.exec_stop,
        *spec.exec_stop_post,
    )
    if _is_root(spec.user):
        return "runs as root: only administrators can choose its commands, until one sets User="
    if any(command.privileged or command.prefix for command in commands):
        return "has commands with +, ! or PermissionsStartOnly=, which run as root: only administrators can change it"
    if dict(spec.native).get("PAMName"):  # the modules get the unit's variables
        return "has PAMName=, whose modules run as root: only administrators can change it"
    return ""
