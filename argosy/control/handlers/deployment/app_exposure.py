"""Gives a release the choices and protections that must outlive a rollback, a restore or a removal."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from actors.operator.verbs.apps.app import DeployArguments
from actors.operator.verbs.apps.choice import Waiting, WaitingArguments
from actors.pace import Pace
from argosy_core.rules.apps import choices, identity, parts
from argosy_core.rules.apps.choices import Choice
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.exposure import carrying
from argosy_core.rules.apps.exposure.files import ServiceFile, Services, link
from argosy_core.rules.apps.exposure.transfer import Occasion, Transfer
from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.apps.remembered import Remembered
from argosy_core.rules.apps.restart_with import stamped
from argosy_core.rules.ingress.claims import MARK
from argosy_core.rules.ingress.records import CONFIG
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile import parser

from ...call import Call
from ...state.app_records import catch_up, contents, remembered_of
from ...state.route_claims import claims_of_others
from ...state.units import is_timer

_OLD_ROUTES = "note: --old-routes brings the routes and ports back exactly as they were"


class Carried(NamedTuple):
    """A release with what was carried into it, and the notes and warnings for its plan."""

    contents: Contents
    notes: list[str]


async def for_rollback(call: Call, name: str, earlier: Contents, old_routes: bool) -> Carried:
    """Return an earlier release with the present protections, unless ``old_routes`` is set."""
    return await _returning(call, name, Occasion.ROLLBACK, earlier, _live(call, name), old_routes)


async def for_restore(call: Call, name: str, saved: Contents, old_routes: bool) -> Carried:
    """Return a backup's release with the present or remembered choices and protections."""
    present, _, remembered = await _waiting(call, name)
    if remembered is not None and remembered.is_attempt:  # What was never live does not overrule a backup.
        present = _live(call, name)
    return await _returning(call, name, Occasion.RESTORE, saved, present, old_routes)


async def _returning(
    call: Call, name: str, occasion: Occasion, earlier: Contents, present: Contents, old_routes: bool
) -> Carried:
    if key_of(CLONES, name) in call.fleet.items(CLONES):
        return Carried(earlier, [])
    may_reopen = present.parts and any("PublishPort" in text for text in earlier.texts())
    if not may_reopen and not any(MARK in text or choices.KEY in text for text in (*earlier.texts(), *present.texts())):
        return Carried(earlier, [])
    source = Contents() if old_routes else present
    chosen = choices.read(source.texts()) if occasion is Occasion.RESTORE else []
    new, notes = await _carry(call, await _transfer(call, name, occasion, earlier, source, chosen), earlier)
    if present.parts:
        notes = [*carrying.differences(name, present, new), *notes]
    return Carried(new, [*notes, _OLD_ROUTES] if new != earlier and source.parts else notes)


async def for_deployment(call: Call, args: DeployArguments, new: Contents) -> Carried:
    """Add the remembered and suspended choices that a release lacks, and suspend those that do not fit it."""
    name = args.name
    if args.rehearsal or (_live(call, name).parts and args.checkout is None):  # It is derived from a checked release.
        return Carried(new, [])
    present, waiting, remembered = await _waiting(call, name)
    own = {choice.key: choice for choice in choices.read(new.texts())} if waiting else {}
    waiting = [one for one in waiting if one.key not in args.dropped_choices and own.get(one.key, one) == one]
    if not waiting:
        return Carried(new, [])
    listed = choices.listed(waiting)
    is_attempt = remembered is not None and remembered.is_attempt
    if _is_other_project(WaitingArguments(name, list(new.parts), args.is_named, args.checkout), remembered):
        other = f"the {'failed' if is_attempt else 'removed'} {name}"
        return Carried(new, [f"warning: {other} seems to be another project, so this one lacks {listed}"])
    since = "its first attempt" if is_attempt else "its removal"
    notes = [f"note: {name} has remembered {listed} since {since}"] if remembered is not None else []
    transfer = await _transfer(call, name, Occasion.DEPLOYMENT, new, present, waiting)
    if call.keeps_rights:
        transfer.refusal = "only an administrator's deployment can add a route"
        transfer.may_record = remembered is None
    elif not await call.read(lambda store: CONFIG in store.live):
        transfer.refusal = "the ingress is not enabled"
    carried = await _carry(call, transfer, new)
    return Carried(carried.contents, notes + carried.notes)


async def show_waiting(call: Call, args: WaitingArguments) -> Waiting:
    """Tell a client which remembered and suspended choices it should try to make in its translation."""
    await catch_up(call, args.name)
    _, waiting, remembered = await _waiting(call, args.name)
    is_clone = key_of(CLONES, args.name) in call.fleet.items(CLONES)
    return Waiting(waiting, applies=not (call.keeps_rights or is_clone or _is_other_project(args, remembered)))


async def _waiting(call: Call, name: str) -> tuple[Contents, list[Choice], Remembered | None]:
    """Return the choices that wait for a deployment, after the release that has them, and its record if removed."""
    live = _live(call, name)
    remembered = await remembered_of(call, name)
    if remembered is not None and remembered.contents.parts and not Remembered(live).has_decisions:
        return remembered.contents, remembered.choices, remembered
    return live, [choice for choice in choices.suspended(live.texts()) if choice.kind != choices.FILE_ROUTE], None


def _is_other_project(args: WaitingArguments, remembered: Remembered | None) -> bool:
    if remembered is None or args.is_named:
        return False
    return not identity.may_continue(args.checkout, remembered.checkout, args.units, remembered.contents.parts)


def _live(call: Call, name: str) -> Contents:
    record = call.fleet.find(AppRecord, APPS, name)
    return contents(call.fleet, name, record.current if record is not None else 0)


async def _services(call: Call, name: str, release: Contents) -> Services:
    pace = Pace(call.actor)
    files = []
    for unit, text in release.by_name().items():
        if not is_timer(unit):
            files.append(ServiceFile(name, unit, text))
            await pace.spend(2 * len(text))
    return link(files)


async def _transfer(
    call: Call, name: str, occasion: Occasion, target: Contents, present: Contents, chosen: Collection[Choice]
) -> Transfer:
    services = await _services(call, name, present)
    versions = {version for file in services.values() for version in file.spec.secret_versions.values()}
    lost = await call.read(lambda store: {needed for needed in versions if key_of(SECRETS, needed) not in store.live})
    return Transfer(
        application=name,
        occasion=occasion,
        target=await _services(call, name, target),
        replicas=target.replicas(),
        present=services,
        chosen=set(chosen),
        foreign=await claims_of_others(call, name),
        present_replicas=present.replicas(),
        scheduled={started for unit, part in target.parts.items() if is_timer(unit) for started in part.after},
        lost_versions=lost,
    )


async def _carry(call: Call, transfer: Transfer, release: Contents) -> Carried:
    """Edit the files, and make a release of them.  One that needs no edit stays exactly as it is."""
    carrying.carry(transfer)
    notes = list(dict.fromkeys(transfer.notes))
    if transfer.replicas == release.replicas() and not any(file.is_edited for file in transfer.target.values()):
        return Carried(release, notes)
    texts = {unit: text for unit, text in release.by_name().items() if is_timer(unit)}
    timers = {unit: parser.load_timer(unit, text) for unit, text in texts.items()}
    specs = {}
    pace = Pace(call.actor)
    for file in transfer.target.values():
        texts[file.unit] = file.content
        specs[file.unit] = parser.load_shared(file.unit, file.content)
        await pace.spend(len(file.text))
    return Carried(parts.contents_of(texts | stamped(texts, specs), specs, timers, transfer.replicas), notes)
