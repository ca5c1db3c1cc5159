"""What an operator of an application may deploy: confined containers, and the changes that ``rights.py`` allows."""

from __future__ import annotations

from fleet.apps import confinement
from fleet.apps.records import APPS, Contents
from fleet.records import key_of
from fleet.unitfile import names

from . import rights
from .access import Forbidden
from .arguments import UnitFile
from .call import Call
from .pace import Pace


async def check_release(call: Call, application: str, new: Contents, changed: list[str]) -> None:
    """Raise :class:`Forbidden` unless an operator may give these units their files, and start their instances."""
    fleet, pace = call.fleet, Pace(call.actor)
    own = {unit for name, part in new.parts.items() for unit in _units(name, part.replicas)}
    for name in changed:
        part, known = new.parts[name], fleet.stored_units()
        stored = known[name].record.content if name in known else ""
        if not stored and (other := _longer_owner(call, application, name)):
            raise Forbidden(f"{name} has a name of the application {other}: an administrator deploys it")
        if stored != part.content and (problem := confinement.problem(application, name, part.content, stored, own)):
            if not stored:
                raise Forbidden(f"{name}: {problem}")
            try:
                rights.check_file(UnitFile(name, part.content), known)
            except Forbidden as refusal:
                raise Forbidden(f"{name}: {problem} ({str(refusal).removeprefix(name).lstrip(': ')})") from None
        rights.check_scale(name, part.replicas or 0, known)
        await pace.spend(8 * len(part.content))


def _units(name: str, replicas: int | None) -> list[str]:
    if not names.parse(name).is_template:
        return [name]
    return [name.replace("@", f"@{number}") for number in range(1, (replicas or 0) + 1)]


def _longer_owner(call: Call, application: str, unit: str) -> str:
    """Another application whose units' names begin as this one does: ``shop-admin`` for ``shop-admin-db``."""
    prefixes = (unit[:at] for at, char in enumerate(unit) if char == "-" and at > len(application))
    return next((name for name in prefixes if key_of(APPS, name) in call.fleet.items(APPS)), "")
