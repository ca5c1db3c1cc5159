"""Checks that the store has the shipped files and the versions of secrets that unit files name."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from actors.pace import Pace
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.files.records import ARCHIVES, UNIT_BYTES_MAX, ArchiveRecord, owner_of, piece_key
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile import pins
from argosy_core.rules.wording import format_size
from argosy_core.store.store import Store
from kernel.errors import BadRequest, Failed

from ..access import Forbidden
from ..call import Call


def missing_pieces(store: Store, version: str, record: ArchiveRecord) -> list[int]:
    """Return the numbers of the pieces of an archive that are not stored."""
    return [number for number in range(len(record.hashes)) if piece_key(version, number) not in store.live]


async def check_versions(call: Call, texts: Mapping[str, str], is_plan: bool) -> None:
    """Refuse unit files whose ``File=`` have no content, or the content of somebody else."""
    pace = Pace(call.actor)
    pinned = []
    for unit, text in texts.items():
        if not pins.may_have(text):
            continue
        found = pins.of_unit(text)
        await pace.spend(len(text))
        if found.unshipped:
            raise BadRequest(
                f"{unit}: the content of File={found.unshipped[0]} was not sent; submit the unit with the command line"
            )
        if call.keeps_rights and not is_plan:
            _check_own(call, unit, found)
        pinned.append(text)
    if not is_plan:
        await require_stored(call, pinned)


def _check_own(call: Call, unit: str, wanted: pins.Pins) -> None:
    """Raise :class:`Forbidden` if a unit newly names the files or the secrets of somebody else."""
    known = call.fleet.stored_units()
    source = known.source(unit)
    given = pins.of_unit(known[source].record.content) if source else pins.Pins()
    for version, name in wanted.files.items():
        if owner_of(version) not in (unit, *call.applications) and version not in given.files:
            raise Forbidden(f"{unit}: the content of File={name} belongs to {owner_of(version)}; ship your own")
    own = tuple(scoped(application, "") for application in call.applications)
    for version, name in wanted.secrets.items():
        if not name.startswith(own) and version not in given.secrets:
            raise Forbidden(f"{unit}: {name} is not a secret of your application, so you cannot choose its version")


async def require_stored(call: Call, texts: Iterable[str]) -> None:
    """Raise :class:`Failed` unless the store has the files and the versions of secrets that these unit files name."""
    pace = Pace(call.actor)
    wanted = []
    for text in filter(pins.may_have, dict.fromkeys(texts)):
        wanted.append(pins.of_unit(text))
        await pace.spend(len(text))
    if any(pinned.files or pinned.secrets for pinned in wanted):
        await call.read(lambda store: [_require(store, pinned) for pinned in wanted])


def _require(store: Store, wanted: pins.Pins) -> bool:
    total = 0
    for version, source in wanted.files.items():
        item = store.live.get(key_of(ARCHIVES, version))
        if item is None or missing_pieces(store, version, record := ArchiveRecord.load(item.value)):
            raise Failed(f"the content of File={source} is not kept in the cluster; repeat the command beside the file")
        total += record.size
    if total > UNIT_BYTES_MAX:
        listed = ", ".join(list(wanted.files.values())[:5])
        raise Failed(f"unit_bytes_max: the files of one unit ({listed}) have at most {format_size(UNIT_BYTES_MAX)}")
    for version, name in wanted.secrets.items():
        if key_of(SECRETS, version) not in store.live:
            raise Failed(f"the secret {name} was deleted, with its old versions; set it, and deploy the application")
    return True
