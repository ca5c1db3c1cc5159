"""Reads applications for the commands about them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache

from msgspec.structs import replace

from actors.leader.deployment.app_units import UnitStates, Verdicts
from argosy_core.rules.apps import one_off, replicas
from argosy_core.rules.apps.clones.preview_routes import split_clone_name
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.project import ProjectError, check_name
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, Part, Phase, owner_of, release_key
from argosy_core.rules.apps.rehearsals.records import REHEARSALS, Rehearsals, Run, Verdict
from argosy_core.rules.apps.remembered import REMEMBERED, Remembered
from argosy_core.rules.records import key_of, name_in
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ..call import Call
from ..fleet_mirror import FleetMirror

_contents = lru_cache(16)(Contents.load)


async def catch_up(call: Call, name: str) -> None:
    """Check an application's name, and make sure that the mirrors have every change that was committed."""
    try:
        check_name(name)
    except ProjectError as error:
        raise BadRequest(str(error)) from None
    await call.read(lambda store: None)
    await call.actor.events_taken()


def find_app(fleet: FleetMirror, name: str) -> AppRecord:
    """The record of an application that must exist."""
    record = fleet.find(AppRecord, APPS, name)
    if record is None and (clone := fleet.find(CloneRecord, CLONES, name)) is not None:
        raise Missing(clone.unavailable(name))
    if record is None:
        refuse_unknown_preview(fleet, name)
        raise Missing(f"unknown application {name[:80]}; 'argosy app list' shows them")
    return record


def refuse_unknown_preview(fleet: FleetMirror, name: str) -> None:
    """Raise :class:`Missing` with an application's previews, if an unknown name has the form of theirs."""
    source, preview = split_clone_name(name)
    if not source or key_of(APPS, source) not in fleet.items(APPS):
        return
    clones = (CloneRecord.load(item.value) for item in fleet.items(CLONES).values())
    live = sorted(one.preview.name for one in clones if one.source == source and one.preview and one.is_live)
    if preview in live:
        raise Missing(f"the preview {preview} of {source} is still being made; see 'argosy app previews {source}'")
    raise Missing(f"{source} has no preview {preview[:80]}; it has {', '.join(live) or 'none'}")


def contents(fleet: FleetMirror, name: str, number: int) -> Contents:
    """The contents of a release; empty if they are not kept."""
    item = fleet.items(RELEASES).get(release_key(name, number))
    return _contents(item.value) if item is not None else Contents()


async def remembered_of(call: Call, name: str) -> Remembered | None:
    """What is kept of an application since its removal, or for its rebuild."""
    item = await call.read(lambda store: store.live.get(key_of(REMEMBERED, name)))
    return Remembered.load(item.value) if item is not None else None


def held_snapshots(fleet: FleetMirror, volume: str) -> dict[str, str]:
    """The snapshots of a volume from before a failed migration, each with the application whose window holds it."""
    found = {}
    for key, item in fleet.items(APPS).items():
        held = AppRecord.load(item.value).held_snapshots if b'"window"' in item.value else {}
        if volume in held:
            found[held[volume]] = name_in(APPS, key)
    return found


def returning_files(fleet: FleetMirror, applications: Iterable[str]) -> list[tuple[str, str]]:
    """The units and files of live releases.  The leader returns to them when a release fails."""
    records = ((name, fleet.find(AppRecord, APPS, name)) for name in sorted(applications))
    return [
        (unit, part.content)
        for name, record in records
        if record is not None and (record.deployment is None or record.deployment.phase is not Phase.REMOVING)
        for unit, part in contents(fleet, name, record.current).parts.items()
    ]


class _KeptVerdicts:
    """The verdicts that all commands of this host share."""

    def __init__(self, fleet: FleetMirror) -> None:
        self.verdicts = Verdicts()

    def reset(self) -> None:
        self.verdicts = Verdicts()

    def changed(self, prefix: bytes, key: bytes) -> None:
        self.verdicts.note(key)


def unit_states(fleet: FleetMirror) -> UnitStates:
    """The units as this host's mirrors have them; use the result at once."""
    kept = fleet.index(_KeptVerdicts).verdicts
    return UnitStates(
        fleet.stored_units(),
        fleet.items,
        fleet.states_of,
        fleet.placements_of,
        verdicts=kept.runs,
        instances=kept.instances,
    )


def with_extras(fleet: FleetMirror, name: str, parts: Mapping[str, Part]) -> dict[str, Part]:
    """The parts of a release, and the extra templates of ``app scale`` as if they were parts."""
    found = dict(parts)
    for template in replicas.extra_templates(parts):
        if template not in parts and (record := fleet.unit(template)) is not None and owner_of(record) == name:
            units = tuple(fleet.instances(template))
            first = parts[template.replace("@", "")]
            found[template] = replace(first, content=record.content, hash=record.hash, units=units)
    return found


def one_offs(fleet: FleetMirror, name: str, parts: Iterable[str]) -> list[str]:
    """The one-off containers of some parts."""
    stored = {unit: fleet.unit(unit) for part in parts for unit in one_off.unit_names(part)}
    own = {unit: record for unit, record in stored.items() if record is not None and owner_of(record) == name}
    return [unit for unit, record in own.items() if one_off.spec_of(unit, record.content)]


def unchanged(fleet: FleetMirror, prefix: bytes, name: str) -> commands.Compare:
    """The condition that an application's record is still as the mirror has it, or still absent."""
    item = fleet.items(prefix).get(key := key_of(prefix, name))
    return commands.modified_at(key, item.mod if item is not None else 0)


def rehearsals_of(fleet: FleetMirror, name: str) -> Rehearsals:
    """An application's rehearsals and their schedules."""
    return fleet.find(Rehearsals, REHEARSALS, name) or Rehearsals()


def passed_rehearsal(call: Call, name: str, number: int, app: AppRecord | None) -> Run:
    """The caller's run that may now begin its release; raises :class:`Failed` if it was canceled or overtaken."""
    run = rehearsals_of(call.fleet, name).active
    if run is None or (run.number, run.verdict, run.sponsor.name) != (number, Verdict.PASSED, call.caller):
        raise Failed(f"rehearsal {number} of {name} has not passed, or was canceled")
    if app is None or app.releases[-1].number != run.after:
        raise Failed(f"{name} was deployed during its rehearsal")
    return run
