"""What an operator of an application may deploy: confined containers, and the changes that ``rights.py`` allows.

It also sets the application's secrets and pushes its images, except for those that a unit beyond its rights uses.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from fnmatch import fnmatchcase

from fleet.apps import confinement
from fleet.apps.project import scoped
from fleet.apps.records import APPS, Contents
from fleet.container.section import named_volumes
from fleet.images import names as image_names
from fleet.ingress.claims import MARK, Claim, claims_of, family, unprotected
from fleet.records import UNITS, key_of, name_in
from fleet.unitfile import names, parser
from fleet.unitfile.dialect import marked
from fleet.unitfile.spec import UnitSpec

from ..pace import Pace
from ..replica.window import scan_items
from ..stored_units import unit_record
from . import rights
from .access import Forbidden
from .arguments import UnitFile
from .call import Call


async def check_release(call: Call, application: str, new: Contents, changed: list[str]) -> None:
    """Raise :class:`Forbidden` unless an operator may give these units their files, and start their instances."""
    fleet, pace = call.fleet, Pace(call.actor)
    own = {unit for name, part in new.parts.items() for unit in (name, *_units(name, part.replicas))}
    trusted = await _volumes_of_root(call, application)
    await _check_protections(call, application, new)
    for name in changed:
        part, known = new.parts[name], fleet.stored_units()
        stored = known[name].record.content if name in known else ""
        if not stored and (other := _longer_owner(call, application, name)):
            raise Forbidden(f"{name} has a name of the application {other}: an administrator deploys it")
        template = names.parse(name).template
        if not stored and template in known and not rights.belongs_to(application, template, known):
            raise Forbidden(f"{name} is an instance of {template}, which does not belong to {application}")
        if stored != part.content and (problem := confinement.problem(application, name, part.content, stored, own)):
            if not stored:
                raise Forbidden(f"{name}: {problem}")
            try:
                rights.check_file(UnitFile(name, part.content), known)
            except Forbidden as refusal:
                raise Forbidden(f"{name}: {problem} ({str(refusal).removeprefix(name).lstrip(': ')})") from None
        if trusted:
            _check_volumes(name, part.content, stored, trusted)
        rights.check_scale(name, part.replicas or 0, known)
        await pace.spend(8 * len(part.content))


async def _check_protections(call: Call, application: str, new: Contents) -> None:
    """An operator writes no route, but leaving one out would hand its requests to a shorter one."""
    before, after, pace = list[Claim](), list[Claim](), Pace(call.actor)
    for unit, spec in await _specs(call, lambda text: MARK in text and application in text):
        if spec.application == application and (stored := call.fleet.unit(unit)) is not None:
            part = new.parts.get(unit) or new.parts.get(family(unit))
            before += claims_of(unit, stored.content)
            after += claims_of(unit, part.content) if part is not None else []
            await pace.spend(2 * len(stored.content))
    if lost := unprotected(before, after):
        raise Forbidden(f"{lost.unit}: only administrators change or remove the protection of Route={lost.route}")


def check_confined(call: Call, unit: str, action: str) -> None:
    """Raise :class:`Forbidden` unless the caller could write the unit's whole file, and so run it as any user."""
    if not call.keeps_rights:
        return
    known = call.fleet.stored_units()
    application = next((one for one in call.applications if rights.belongs_to(one, unit, known)), "")
    if not application or unit not in known:
        raise Forbidden(f"only administrators and the operators of its application {action} {unit}")
    text = _without_own_keys(known[unit].record.content)
    if problem := confinement.problem(application, unit, text, text, ()):
        raise Forbidden(f"only administrators {action} {unit}, which is not confined: {problem}")


async def check_one_off(call: Call, application: str, unit: str, text: str, basic: str) -> None:
    """Raise :class:`Forbidden` unless an operator could deploy the keys that the options of ``app run`` stand for.

    ``basic``: the file with only the command and the variables.
    """
    if problem := rights.root_problem(parser.load_shared(unit, text)):
        raise Forbidden(f"{unit} {problem}")
    if text != basic:
        if problem := confinement.problem(application, unit, _without_own_keys(text), basic, ()):
            raise Forbidden(f"{unit}: {problem}")
        _check_volumes(unit, text, basic, await _volumes_of_root(call, application))


def _without_own_keys(text: str) -> str:
    """Without the keys of a one-off container that no operator writes."""
    return marked(re.sub(r"(?m)^OneOff=\w+\n(RemoveAfter=\w+\n)?", "", text)) if "\nOneOff=" in text else text


async def _volumes_of_root(call: Call, application: str) -> dict[str, str]:
    """The volumes of the containers that have root's rights on their machines, each with one of those units."""
    return {
        volume: unit
        for unit, spec in await _specs(call, lambda text: scoped(application, "") in text)
        if spec.container is not None and rights.root_problem(spec)
        for volume in named_volumes(spec.container)
    }


def _check_volumes(unit: str, text: str, stored: str, trusted: Mapping[str, str]) -> None:
    edited = {volume for volume, _ in confinement.synced_volumes(unit, text) - confinement.synced_volumes(unit, stored)}
    written = confinement.written_volumes(unit, text) | edited
    for pattern in sorted(written - confinement.written_volumes(unit, stored)):
        for volume in (volume for volume in trusted if fnmatchcase(volume, pattern)):
            raise Forbidden(
                f"{unit}: only administrators let it change the volume {volume}: {trusted[volume]} uses it, and has "
                "root's rights on its machine"
            )


async def check_secret(call: Call, application: str, name: str) -> None:
    """Raise :class:`Forbidden` unless an operator may give one of its application's secrets another value."""
    for unit, spec in await _specs(call, lambda text: "ecret" in text and any(one in text for one in (name, "%", "$"))):
        if name in parser.used_secrets(spec):
            is_own = rights.belongs_to(application, unit, call.fleet.stored_units())
            if not is_own or rights.root_problem(spec):
                why = "has root's rights on its machine" if is_own else f"does not belong to {application}"
                raise Forbidden(f"only administrators change the secret {name}: {unit} uses it, and {why}")


async def check_tag(call: Call, tag: str) -> None:
    """Raise :class:`Forbidden` unless an operator may move a tag: an administrator's next deployment follows it."""
    pinned = image_names.pinned(tag, "")
    for unit, spec in await _specs(call, lambda text: pinned in text):
        if rights.root_problem(spec):
            raise Forbidden(f"only administrators push {tag}: {unit} runs it, and has root's rights on its machine")


async def _specs(call: Call, may_matter: Callable[[str], bool]) -> list[tuple[str, UnitSpec]]:
    """The stored services and templates whose texts pass a test."""
    await call.fleet.wait_until_ready()
    pace, found = Pace(call.actor), []
    for key, item in scan_items(call.fleet.items(UNITS)):
        await pace.count()
        known, unit = call.fleet.stored_units(), name_in(UNITS, key)
        if may_matter(unit_record(item.value).content) and unit in known and (spec := known.spec(unit)) is not None:
            found.append((unit, spec))
            await pace.spend(len(item.value))
    return found


def _units(name: str, replicas: int | None) -> list[str]:
    if not names.parse(name).is_template:
        return [name]
    return [name.replace("@", f"@{number}") for number in range(1, (replicas or 0) + 1)]


def _longer_owner(call: Call, application: str, unit: str) -> str:
    """Another application whose units' names begin as this one does: ``shop-admin`` for ``shop-admin-db``."""
    prefixes = (unit[:at] for at, char in enumerate(unit) if char == "-" and at > len(application))
    return next((name for name in prefixes if key_of(APPS, name) in call.fleet.items(APPS)), "")
