"""Fixes pushed images by digest, in every unit file that is stored."""

from __future__ import annotations

from functools import partial

from actors.images.pins import Named, named_images, with_pins
from actors.operator.arguments import UnitFile
from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.images import names
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord, TagRecord
from argosy_core.rules.images.usage import images_in
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile.container.powers import way_to_machine
from argosy_core.rules.unitfile.container.service import machine_commands
from argosy_core.store.store import Store, prefix_end
from kernel.errors import BadRequest

from ..access import Forbidden
from ..call import Call


def find_pushed(store: Store, image: str) -> tuple[str, ImageRecord] | None:
    """The digest and the record of the pushed image that a name stands for."""
    digest = names.split(image)[2]
    if not digest and (tag := store.live.get(key_of(TAGS, names.canonical(image)))) is not None:
        digest = TagRecord.load(tag.value).digest
    item = store.live.get(key_of(IMAGES, digest))
    return (digest, ImageRecord.load(item.value)) if item is not None else None


def stored_images(call: Call, unit: str) -> list[str]:
    """The images that a unit's stored file names."""
    known = call.fleet.stored_units()
    source = known.source(unit)
    return images_in(known[source].record.content) if source else []


async def pin_pushed(call: Call, files: list[UnitFile], warnings: list[str]) -> list[UnitFile]:
    """The files, in which the tags of pushed images are replaced by what they stand for now."""
    if call.host.ports.images is None or not any(_mentions(file, "[Container]") for file in files):
        return files
    has_images = await call.read(lambda store: any(store.range(IMAGES, prefix_end(IMAGES), 0, 1)))
    if not has_images and not any(_mentions(file, names.CLUSTER) for file in files):
        return files
    pace = Pace(call.actor)
    pinned = []
    for file in files:
        named = named_images(file)
        pins = {}
        for one in named.values():
            pins[one.unit] = await _pin(call, one, warnings)
        pinned.append(with_pins(file, named, partial(_pin_of, pins)))
        await pace.spend(file.size)
    return pinned


def _mentions(file: UnitFile, text: str) -> bool:
    return text in file.content or any(text in part.content for part in file.dropins)


def _pin_of(pins: dict[str, str], named: Named) -> str:
    return pins[named.unit]


async def _pin(call: Call, named: Named, warnings: list[str]) -> str:
    image = named.container.image
    if names.is_reserved(image) and not names.pushed_digest(named.image):
        raise BadRequest(f"{named.unit}: Image={named.written}: name a pushed image by the tag that it was pushed with")
    found = await call.read(lambda store: find_pushed(store, image), linearizable=False) if named.image else None
    if found is None:
        if call.keeps_rights and _may_be_id(named) and named.written not in stored_images(call, named.unit):
            raise Forbidden(f"{named.unit}: Image={named.written} may be the id of any image; write NAME:TAG")
        if names.is_reserved(image) and not _is_pushed_by_client(named):
            warnings.append(f"{named.unit}: the image {names.shortened(image)} is not in the cluster; push it again")
        return ""
    digest, record = found
    pin = names.pinned(image, digest) if not names.is_reserved(image) else image
    if call.keeps_rights and pin not in (before := stored_images(call, named.unit)):
        await _check_operator(call, named, record, before)
    return pin


def _is_pushed_by_client(named: Named) -> bool:
    """Whether the command itself pushes the image, so that it may be missing in a plan."""
    return any(setting.section.startswith("Build ") for setting in named.settings) or names.is_borrowed(named.image)


def _may_be_id(named: Named) -> bool:
    if named.image:
        return names.may_be_id(named.image)
    repository = named.written.partition(":")[0]
    return "/" not in repository and (repository == "sha256" or "%" in repository or "$" in repository)


async def _check_operator(call: Call, named: Named, image: ImageRecord, before: list[str]) -> None:
    """An operator may name the images of all, of the unit's application, and of one that an administrator chose."""
    if machine_commands(named.spec) or way_to_machine(named.container):  # even if only the tag has moved
        raise Forbidden(f"{named.unit} has root's rights on its machine: only administrators can change its image")
    stored = call.fleet.stored_units().spec(named.unit)
    own = {named.spec.application} & {*call.applications, stored.application if stored is not None else ""}
    if (clone := call.fleet.find(CloneRecord, CLONES, named.spec.application)) is not None:
        own |= {clone.source} & {*call.applications}
    fixed = [one for one in before if names.is_reserved(one)]  # a tag may have been written before it was pushed
    chosen = await call.read(lambda store: [find_pushed(store, one) for one in fixed], linearizable=False)
    allowed = {"", *own, *(application for found in chosen if found for application in found[1].applications)}
    if allowed.isdisjoint(image.applications):
        raise Forbidden(f"{named.unit}: Image={named.written} belongs to another application")
