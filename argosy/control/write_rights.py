"""Authorizes the state that an operator's command would leave.

``Call.change`` passes every change of the store by a caller who is no administrator through :func:`authorize`.  The
decision rests on the records that are written, whichever command has made them.  A key without a rule is refused.

An operator can make a release fail, which brings back the live one. So the live release's routes and privileged
containers count even while their units are replaced. A transaction that relies on other routes requires that none has
changed since the check. Otherwise two commands could each remove one of the last two protected units.

See docs/decisions/security.md#writes-are-authorized-in-one-place.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from actors.pace import Pace
from actors.stored_units import unit_record
from actors.stored_versions import StoredVersions
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, Phase, owner_of
from argosy_core.rules.apps.rehearsals.records import CANDIDATES, REHEARSALS, Purpose, Rehearsals
from argosy_core.rules.apps.remembered import REMEMBERED
from argosy_core.rules.backups import tasks
from argosy_core.rules.deploy.restart import RESTARTS
from argosy_core.rules.files import records as files
from argosy_core.rules.images import names as image_names
from argosy_core.rules.images.records import IMAGES, TAGS
from argosy_core.rules.ingress.records import LAST_CLAIM
from argosy_core.rules.records import (
    ROLLOUTS,
    SECRETS,
    UNITS,
    VERSIONS,
    VOLUMES,
    RolloutPhase,
    RolloutRecord,
    key_of,
    load_versions,
    name_in,
    names_in,
)
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.unitfile import names, secrets
from argosy_core.store import commands
from argosy_core.store.commands import Command, Operation

from . import app_rights, rights, route_rights
from .access import Forbidden
from .call import Call
from .clone_guard import includes
from .state.app_records import rehearsals_of
from .state.units import read_stored


@dataclass(slots=True)
class _Change:
    """A transaction while it is checked."""

    call: Call
    #: the file that each unit will have, now or once a rollout or a release has ended; None if it will be gone
    texts: dict[str, str | None] = field(default_factory=dict)
    #: the applications whose units all get their files from ``texts``
    replaced: set[str] = field(default_factory=set)
    #: the applications that it removes, whose backups end with them
    removed: set[str] = field(default_factory=set)
    _versions: StoredVersions | None = None

    async def versions(self) -> StoredVersions:
        if self._versions is None:
            self._versions = await read_stored(self.call)
        return self._versions

    def require_application(self, name: str) -> None:
        if name not in self.call.applications:
            raise Forbidden(f"{name[:80]} is not your application")

    def is_own(self, unit: str) -> bool:
        access = self.call.access
        known = self.call.fleet.stored_units()
        return any(rights.is_own(access, one, known) for one in (unit, names.parse(unit).template) if one)

    def require_unit(self, unit: str) -> None:
        if not self.is_own(unit):
            raise Forbidden(f"{unit} is not one of your units")


#: Checks one write: it gets the key, and the new value or None for a deletion.
_Rule = Callable[[_Change, bytes, bytes | None], Awaitable[None]]


async def authorize(call: Call, command: Command) -> Command:
    """The command to propose, which may have a further condition; raises :class:`Forbidden`."""
    if commands.name_of(command) == commands.LEASE_GRANT:  # for a one-off container; no key has it yet
        return command
    is_txn = commands.name_of(command) == commands.TXN
    txn = commands.TxnView(command if is_txn else commands.txn([], [Operation(command)]))
    change = _Change(call)
    pace = Pace(call.actor)
    await call.fleet.wait_until_ready()
    for step in (*txn.success, *txn.failure):
        key, value = _written(step)
        await _rule_for(key)(change, key, value)
        await pace.spend(3 * len(value or key))
    reservation = await route_rights.check_protections(call, change.texts, change.replaced)
    if reservation is None or not is_txn:
        return command
    steps = txn.success if reservation.step in txn.success else [*txn.success, reservation.step]
    return commands.txn([*txn.compares, reservation.guard], steps, txn.failure)


def _written(step: Operation) -> tuple[bytes, bytes | None]:
    if commands.name_of(step) == commands.PUT and (put := commands.PutView(step)).value is not None:
        return put.key, put.value
    if commands.name_of(step) == commands.DELETE and (delete := commands.DeleteView(step)).end is None:
        return delete.key, None
    raise Forbidden("only administrators can make this kind of change to the store")


def _rule_for(key: bytes) -> _Rule:
    for prefix, rule in _RULES.items():
        if key.startswith(prefix):
            return rule
    raise Forbidden(f"only administrators can write {key.decode(errors='replace')[:80]}")


# -- units and their rollouts ---------------------------------------------------------------------------


async def _unit(change: _Change, key: bytes, value: bytes | None) -> None:
    call = change.call
    unit = name_in(UNITS, key)
    known = change.call.fleet.stored_units()
    if value is None:
        if not any(tasks.is_unit_of(name, unit) for name in change.removed):
            change.require_unit(unit)
        change.texts[unit] = None
        return
    record = unit_record(value)
    source = known.source(unit)
    if not source:
        if owner_of(record) not in call.applications:
            raise Forbidden(f"{unit} is new: an administrator must submit its first file")
        await app_rights.check_copy(call, owner_of(record), unit, record.content)
        change.texts[unit] = record.content
        return
    old = known[source].record
    if record.set not in (old.set, None if source != unit else old.set) or record.next not in (old.next, None):
        raise Forbidden(f"only administrators can give {unit} another owner, or a file for some of its machines")
    if record.content != old.content:
        await _new_text(change, unit, record.content)
    elif source != unit and change.is_own(unit):  # an administrator's Wants= has chosen the name of any other
        await app_rights.check_instance(call, unit, record.content)


async def _new_text(change: _Change, unit: str, text: str) -> None:
    change.require_unit(unit)
    stored = await change.versions()
    template = names.parse(unit).template
    if unit not in stored.units:
        raise Forbidden(f"{unit} is new: an administrator must submit its first file")
    if text not in (change.texts.get(unit), change.texts.get(template), stored.wanted(unit)):
        kept = (one.content for owner in (unit, template) if owner for one in stored.versions_of(owner))
        await app_rights.check_text(change.call, unit, text, stored.wanted(unit), was_stored=text in kept)
    change.texts[unit] = text


async def _versions(change: _Change, key: bytes, value: bytes | None) -> None:
    """A rollout takes its files from here, and the last version is the one that it brings."""
    unit = name_in(VERSIONS, key)
    change.require_unit(unit)
    if value is not None:
        stored = await change.versions()
        (*earlier, newest) = load_versions(value)
        await _new_text(change, unit, newest.content)
        had = {stored.units[unit].record.content, *(one.content for one in stored.versions_of(unit))}
        if not had.issuperset(one.content for one in earlier):
            raise Forbidden(f"only administrators can change the earlier versions of {unit}")


async def _rollout(change: _Change, key: bytes, value: bytes | None) -> None:
    unit = name_in(ROLLOUTS, key)
    change.require_unit(unit)
    if value is not None and (record := RolloutRecord.load(value)).phase is RolloutPhase.ROLLING_BACK:
        await _new_text(change, unit, (await change.versions()).content(unit, record.old))


async def _restart(change: _Change, key: bytes, value: bytes | None) -> None:
    """The record has the name of a template even if the caller has only some of its instances."""
    name = name_in(RESTARTS, key)
    if not change.is_own(name) and not any(map(change.is_own, change.call.fleet.stored_units().instances(name))):
        raise Forbidden(f"{name} is not one of your units")


# -- applications ---------------------------------------------------------------------------------------


async def _application(change: _Change, key: bytes, value: bytes | None) -> None:
    change.require_application(name := name_in(APPS, key))
    if _is_removed(value):
        change.replaced.add(name)
        change.removed.add(name)


def _is_removed(record: bytes | None) -> bool:
    """Return whether the application with this stored record is gone, or being removed."""
    if record is None:
        return True
    deployment = AppRecord.load(record).deployment
    return deployment is not None and deployment.phase is Phase.REMOVING


async def _release(change: _Change, key: bytes, value: bytes | None) -> None:
    change.require_application(name := names_in(RELEASES, key)[0])
    if value is not None:
        new = Contents.load(value)
        await app_rights.check_parts(change.call, name, new, list(new.parts))
        change.replaced.add(name)
        change.texts |= {unit: part.content for unit, part in new.parts.items()}


async def _remembered(change: _Change, key: bytes, value: bytes | None) -> None:
    """An administrator's next deployment acts on this record, so only a removal writes it, from the live release."""
    if name_in(REMEMBERED, key) not in change.removed:
        raise Forbidden("only administrators can change what is remembered of a removed application")


async def _clone(change: _Change, key: bytes, value: bytes | None) -> None:
    """The record gives the operators of the source the clone, unless that is restricted."""
    record = CloneRecord.load(value) if value is not None else None
    if record is None or not includes(change.call.access, record):
        change.require_application(name_in(CLONES, key))


async def _rehearsals(change: _Change, key: bytes, value: bytes | None) -> None:
    """The leader acts for the sponsors in this record, so nobody adds work in the name of another."""
    change.require_application(name := name_in(REHEARSALS, key))
    old = rehearsals_of(change.call.fleet, name)
    new = Rehearsals.load(value or b"{}")
    added = new.requests - old.requests
    removed = old.schedules.keys() - new.schedules.keys()
    if Purpose.DRILL in removed or any(one is Purpose.DRILL or who != change.call.sponsor for one, who, _ in added):
        raise Forbidden("only administrators can verify backups, or schedule work on behalf of another user")


async def _candidate(change: _Change, key: bytes, value: bytes | None) -> None:
    """Its files are authorized when they are deployed."""
    change.require_application(name_in(CANDIDATES, key))


async def _new_volume(change: _Change, key: bytes, value: bytes | None) -> None:
    """A release says where its new volumes belong; its files were checked for their names."""
    if value is None or await change.call.read(lambda store: key in store.live, linearizable=False):
        volume = name_in(REPLICATED, key) if key.startswith(REPLICATED) else names_in(VOLUMES, key)[1]
        if value is None or not volume.startswith(tuple(scoped(name, "") for name in change.call.applications)):
            raise Forbidden(f"only administrators can change the record of the volume {volume}")


# -- what unit files name -------------------------------------------------------------------------------


async def _archive(change: _Change, key: bytes, value: bytes | None) -> None:
    owner = files.owner_of(files.version_in(key) or name_in(files.ARCHIVES, key))
    (change.require_unit if "." in owner else change.require_application)(owner)


async def _secret(change: _Change, key: bytes, value: bytes | None) -> None:
    name = name_in(SECRETS if key.startswith(SECRETS) else files.SECRET_VERSIONS, key)
    change.require_application(application := name.partition(".")[0])
    if value is None:
        item = await change.call.read(lambda store: store.live.get(key_of(APPS, application)))
        if secrets.is_version(name) or not _is_removed(item.value if item is not None else None):
            raise Forbidden("only administrators can delete secrets, except with their application")
    if not secrets.is_version(name):
        await app_rights.check_secret(change.call, application, name)


async def _tag(change: _Change, key: bytes, value: bytes | None) -> None:
    change.require_application(image_names.application_of(tag := name_in(TAGS, key)) or tag)
    await app_rights.check_tag(change.call, tag)


async def _harmless(change: _Change, key: bytes, value: bytes | None) -> None:
    """Keys that only order concurrent commands, and images, whose names are the digests of their content."""
    if value is None:
        raise Forbidden(f"only administrators can delete {key.decode(errors='replace')[:80]}")


#: What an operator's commands may write, by the prefix of the key.
_RULES: dict[bytes, _Rule] = {
    UNITS: _unit,
    VERSIONS: _versions,
    ROLLOUTS: _rollout,
    RESTARTS: _restart,
    APPS: _application,
    RELEASES: _release,
    REMEMBERED: _remembered,
    CLONES: _clone,
    REHEARSALS: _rehearsals,
    CANDIDATES: _candidate,
    VOLUMES: _new_volume,
    REPLICATED: _new_volume,
    files.ARCHIVES: _archive,
    files.PIECES: _archive,
    SECRETS: _secret,
    files.SECRET_VERSIONS: _secret,
    TAGS: _tag,
    IMAGES: _harmless,
    LAST_CLAIM: _harmless,
    files.LAST_OFFER: _harmless,
}
