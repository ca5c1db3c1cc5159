"""The commands that create, renew and remove previews.

A new preview first starts production's release, without routes. Its migrations then count as done, and the URL never
shows production's code.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs.apps import preview as verbs
from actors.operator.verbs.apps.app import RemoveArguments
from actors.operator.verbs.apps.clone import Clone, CloneArguments
from argosy_core.rules.apps.clones import preview_routes
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase, CloneRecord, Preview
from argosy_core.rules.conflicts import Conflict, Kind, Request
from argosy_core.rules.unitfile.ingress import routes
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.admission import admit
from ...state.app_records import catch_up
from ...state.clones import find_clone
from ..app.app_sites import origin_of, public_ports
from ..app.apps import WAIT_S_MAX
from . import api, branch_checks
from . import preview_plans as plans
from .records import as_host, begin_removal, update

#: Seconds for which a command waits for the removal of a preview that is in its way.
_REMOVAL_S = 20.0
#: The operations of production that a new preview waits for.  The others that refuse a clone do not end by themselves.
_AWAITED = frozenset(
    {Kind.DEPLOYMENT, Kind.MONITORED_ROLLBACK, Kind.FAILED_RELEASE, Kind.DATA_ROLLBACK, Kind.RESTORE}
    | {Kind.VOLUME_RESTORE, Kind.VOLUME_MOVE}
)


async def open_preview(call: Call, args: verbs.OpenArguments) -> verbs.Opened:
    """Renew the lifetime of a preview, or record its clone if there is none."""
    source = args.name
    name = await _clone_name(call, args)
    settings = await plans.settings_of(call, source)
    if settings is None:
        raise Failed(
            f"{source} has no previews; an administrator turns them on with "
            f"'argosy app previews {source} --route SERVICE=*.DOMAIN,PROTECTION'"
        )
    record = _find(call, source, name)
    if record is not None and record.is_live:
        if why := await plans.why_outdated(call, name, record):
            await begin_removal(as_host(call), Clone(name, record), why)
        else:
            record = await _renew(call, Clone(name, record), settings.ttl)
            return await _opened(call, name, record, is_new=False)
    if record is not None and not await _await_end(call, name):
        earlier = find_clone(call.fleet, name).record
        if earlier.problem:
            raise Failed(earlier.unavailable(name))
        return verbs.Opened(name, awaited=f"the removal of the earlier {name}")
    preview, notes = await plans.plan(call, source, args.preview, settings)
    if args.branch is not None:
        await branch_checks.check(call, source, settings, args.branch)
    try:
        clone = await api.record_clone(call, CloneArguments(source, name, settings.ttl), preview, notes)
    except Conflict as conflict:
        if conflict.claim is None or conflict.claim.kind not in _AWAITED:
            raise
        running = conflict.claim
    else:
        return await _opened(call, name, clone.record, is_new=True)
    await _await_turn(call, Request(Kind.CLONE, (source,), running.volumes), args.within)
    return verbs.Opened(name, awaited=running.name)


async def _await_turn(call: Call, request: Request, seconds: float) -> None:
    def is_admitted() -> bool | None:
        try:
            admit(call, request)
        except Conflict:
            return None
        return True

    if seconds > 0:
        await call.until(is_admitted, min(seconds, WAIT_S_MAX))


async def _renew(call: Call, clone: Clone, ttl: float) -> CloneRecord:
    expires = round(call.wall() + ttl, 3)
    if clone.record.phase is ClonePhase.READY:  # A copy changes the phase, and its lifetime has only just begun.
        await update(call, clone, lambda record: replace(record, expires=expires))
    return find_clone(call.fleet, clone.name).record


async def _opened(call: Call, name: str, record: CloneRecord, is_new: bool) -> verbs.Opened:
    assert record.preview is not None
    return verbs.Opened(name, url_of(record.preview, await public_ports(call)), record, is_new)


def url_of(preview: Preview, ports: tuple[int, int]) -> str:
    """Return the URL of a preview, given the ingress's ports for HTTP and HTTPS."""
    return origin_of(preview.host, routes.parse(preview.texts[0]).tls, ports)


async def remove(call: Call, args: verbs.RemoveArguments) -> bool:
    """Remove a preview.  It is no error if there is none, because it may have expired."""
    name = await _clone_name(call, args)
    record = _find(call, args.name, name)
    if record is None or record.phase is ClonePhase.ENDED:
        return False
    await api.remove(call, RemoveArguments(name, args.within, args.no_block))
    return True


async def evict(call: Call, args: verbs.EvictArguments) -> bool:
    """Remove a preview that is in the way of a rehearsal, or wait for it if it is leaving anyway."""
    await catch_up(call, args.clone)
    record = call.fleet.find(CloneRecord, CLONES, args.clone)
    if record is not None and record.preview is not None and record.is_live:
        reason = f"it was evicted, because a rehearsal of {args.name} needed the room"
        await begin_removal(call, Clone(args.clone, record), reason)
    return await _await_end(call, args.clone)


async def _clone_name(call: Call, args: verbs.PreviewArguments) -> str:
    await catch_up(call, args.name)
    try:
        return preview_routes.clone_name(args.name, args.preview)
    except ValueError as error:
        raise BadRequest(str(error)) from None


def _find(call: Call, source: str, name: str) -> CloneRecord | None:
    """Return the record of a preview.  Any other clone that has its name does not count."""
    record = call.fleet.find(CloneRecord, CLONES, name)
    return record if record is not None and record.preview is not None and record.source == source else None


async def _await_end(call: Call, name: str) -> bool:
    def has_ended() -> bool | None:
        record = call.fleet.find(CloneRecord, CLONES, name)
        return record is None or record.phase is ClonePhase.ENDED or None

    return bool(await call.until(has_ended, _REMOVAL_S))
