"""Reads the records of images, and the texts that name them, from the store; and deletes records."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

from argosy_core.rules.apps.records import APPS, RELEASES, RELEASES_KEPT, AppRecord, Contents, owner_of
from argosy_core.rules.apps.rehearsals.records import CANDIDATES, Candidate
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.backups.kept_images import BACKUP_IMAGES, KeptImages
from argosy_core.rules.cluster.failure_domains import Location, domains_of
from argosy_core.rules.images import copies
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord, TagRecord
from argosy_core.rules.images.usage import Usage
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    ORDERS,
    PLACES,
    UNITS,
    VERSIONS,
    MachineRecord,
    Orders,
    PlaceRecord,
    UnitRecord,
    dump_list,
    key_of,
    load_versions,
    name_in,
    names_in,
)
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item, Store, prefix_end
from kernel.turns import Turns

from ..pace import Pace
from ..replica.messages import ReplicaStatus
from ..replica.parts import Read, in_parts

#: The maximum number of images that one transaction deletes.
DELETIONS_MAX = 50


def _of_unit(value: bytes) -> list[str]:
    record = UnitRecord.load(value)
    return [record.content, record.next.content] if record.next else [record.content]


#: The records that keep images in use, each with what reads its unit files.  They are read in this order, in which
#: a file passes from one to the next.
_USERS: dict[bytes, Callable[[bytes], list[str]]] = {
    CANDIDATES: lambda value: list(Candidate.load(value).texts.values()),
    RELEASES: lambda value: Contents.load(value).texts(),
    VERSIONS: lambda value: [version.content for version in load_versions(value)],
    UNITS: _of_unit,
    PLACES: lambda value: [PlaceRecord.load(value).content],
}


def _items(store: Store, prefix: bytes) -> dict[str, Item]:
    return {name_in(prefix, key): item for key, item in store.range(prefix, prefix_end(prefix))}


def keepers(store: Store, status: ReplicaStatus) -> list[str]:
    """The machines that may keep images now."""
    alive = {machine for machine in (*status.voters, *status.learners) if key_of(ALIVE, machine) in store.live}
    voters = alive.intersection(status.voters)
    return copies.keepers(voters, alive - voters, {machine for machine in voters if _is_drained(store, machine)})


def domains(store: Store, machines: Iterable[str]) -> copies.Domains:
    """Return the sites and the providers of some machines, if they have several."""
    locations = {}
    for machine in machines:
        item = store.live.get(key_of(MACHINES, machine))
        labels = MachineRecord.load(item.value).metadata if item is not None else {}
        locations[machine] = Location.of(_orders(store, machine).merged(labels))
    return [domain.machines for domain in domains_of(locations)]


def _orders(store: Store, machine: str) -> Orders:
    item = store.live.get(key_of(ORDERS, machine))
    return Orders.load(item.value) if item is not None else Orders()


def _is_drained(store: Store, machine: str) -> bool:
    """Whether an operator has drained a machine, perhaps to remove it.  After an update it returns by itself."""
    drain = _orders(store, machine).drain
    return drain is not None and drain.by is None


@dataclass(frozen=True, slots=True)
class StoredImages:
    """All images and tags at one revision."""

    revision: int
    images: dict[str, ImageRecord]  # by digest
    tags: dict[str, list[str]]  # by digest

    @classmethod
    def read(cls, store: Store) -> StoredImages:
        """The records as they are now."""
        tags: dict[str, list[str]] = {}
        for name, item in _items(store, TAGS).items():
            tags.setdefault(TagRecord.load(item.value).digest, []).append(name)
        images = {digest: ImageRecord.load(item.value) for digest, item in _items(store, IMAGES).items()}
        return cls(store.revision, images, tags)

    def unused(self, usage: Usage) -> dict[str, ImageRecord]:
        """The images that no text names, by digest or by tag.  ``usage`` must not have been read before this."""
        return {
            digest: image
            for digest, image in self.images.items()
            if not usage.has_digest(digest) and not any(map(usage.has_name, self.tags.get(digest, ())))
        }

    def deletion(self, digests: Iterable[str]) -> tuple[list[Compare], list[Operation]]:
        """A transaction that deletes images with their tags, unless something has been pushed or stored since."""
        guards = [
            commands.compare_range(prefix, prefix_end(prefix), "mod", "<", self.revision + 1)
            for prefix in (IMAGES, TAGS, *_USERS.keys() - {PLACES})
        ]
        steps = []
        for digest in digests:
            steps.append(commands.delete(key_of(IMAGES, digest)))
            steps += [commands.delete(key_of(TAGS, tag)) for tag in self.tags.get(digest, ())]
        return sorted(guards), steps


def _with_images(store: Store, low: bytes, high: bytes) -> list[bytes]:
    return [value for value in store.live.distinct_values(low, high) if b"Image" in value]


def _kept_images(is_short: bool, store: Store, low: bytes, high: bytes) -> list[tuple[bytes, int]]:
    """Return the records of backups' images, each with the one release that counts, or with 0 if all do."""
    if not is_short:
        return [(item.value, 0) for _, item in store.range(low, high)]
    found = []
    for key, item in store.range(low, high):
        request = store.live.get(key_of(RESTORES, name_in(BACKUP_IMAGES, key)))
        if request is not None:
            found.append((item.value, RestoreRecord.load(request.value).release))
    return found


def _limits(store: Store, low: bytes, high: bytes) -> list[tuple[str, int]]:
    """The applications that keep fewer releases than units keep versions, each with its number."""
    found = ((key, AppRecord.load(item.value).keep) for key, item in store.range(low, high) if b'"keep"' in item.value)
    return [(name_in(APPS, key), keep) for key, keep in found if keep < RELEASES_KEPT]


def _newest_versions(limits: dict[str, int], recent: int, store: Store, low: bytes, high: bytes) -> list[bytes]:
    found = []
    for key, item in store.range(low, high):
        if b"Image" in item.value:
            unit = store.live.get(key_of(UNITS, name_in(VERSIONS, key)))
            count = recent or (limits.get(owner_of(UnitRecord.load(unit.value)), 0) if unit is not None else 0)
            found.append(dump_list(load_versions(item.value)[-count:]) if count else item.value)
    return found


def _newest_releases(recent: int, store: Store, low: bytes, high: bytes) -> list[bytes]:
    """Always with the live release, to which a deployment may return."""
    found = []
    numbers = dict[str, set[int]]()
    for key, item in store.range(low, high):
        name, number = names_in(RELEASES, key)
        if name not in numbers and (app := store.live.get(key_of(APPS, name))) is not None:
            record = AppRecord.load(app.value)
            numbers[name] = {record.current, *sorted(record.kept)[-recent:]}
        if name not in numbers or int(number) in numbers[name]:
            found.append(item.value)
    return found


async def usage_of(turns: Turns, read: Read, recent: int = 0) -> Usage:
    """The images that the stored records name; they are read in short turns.

    With ``recent``, only so many of each application's newest releases count, and of each unit's newest versions.
    Of the kept backups, only those that are being restored count then.
    """
    usage = Usage()
    pace = Pace(turns)
    seen = set[str]()
    finders: dict[bytes, Callable[[Store, bytes, bytes], list[bytes]]] = {}
    if (limits := dict(await in_parts(turns, read, APPS, _limits))) or recent:
        finders[VERSIONS] = partial(_newest_versions, limits, recent)
    if recent:
        finders[RELEASES] = partial(_newest_releases, recent)
    for prefix, texts_of in _USERS.items():
        for value in await in_parts(turns, read, prefix, finders.get(prefix, _with_images)):
            await pace.count()
            for text in texts_of(value):
                if text not in seen:
                    seen.add(text)
                    usage.add(text)
                    await pace.spend(len(text))
    for value, release in await in_parts(turns, read, BACKUP_IMAGES, partial(_kept_images, bool(recent))):
        await pace.spend(len(value))
        for entry in KeptImages.load(value).entries:
            if release in (0, entry.release):
                usage.add_name(entry.image)
    return usage
