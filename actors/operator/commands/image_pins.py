"""Fixes the images of units by digest: pushed ones in every file that is stored, those of registries on request."""

from __future__ import annotations

from functools import partial

from brain.store import Store, prefix_end
from fleet.container.engine_keys import way_to_machine
from fleet.container.service import machine_commands
from fleet.images import names
from fleet.images.records import IMAGES, TAGS, ImageRecord, TagRecord
from fleet.images.usage import images_in
from fleet.records import key_of
from fleet.unitfile import secrets
from kernel.errors import BadRequest

from ...images.pins import Named, named_images, with_pins
from ..access import Forbidden
from ..arguments import UnitFile
from ..call import Call
from ..pace import Pace
from ..verbs import image as image_verbs
from ..verbs.image import ResolveArguments, Resolved, Wanted
from .image_hosts import STEP_S

#: The most machines whose engines are asked for an image.
ENGINES_MAX = 16


def _find(store: Store, image: str) -> tuple[str, ImageRecord] | None:
    """The digest and the record of the pushed image that a name stands for."""
    digest = names.split(image)[2]
    if not digest and (tag := store.live.get(key_of(TAGS, names.canonical(image)))) is not None:
        digest = TagRecord.load(tag.value).digest
    item = store.live.get(key_of(IMAGES, digest))
    return (digest, ImageRecord.load(item.value)) if item is not None else None


def _stored_images(call: Call, unit: str) -> list[str]:
    known = call.fleet.stored_units()
    source = known.source(unit)
    return images_in(known[source].record.content) if source else []


# -- pushed images --------------------------------------------------------------------------------------


async def pin_pushed(call: Call, files: list[UnitFile], warnings: list[str]) -> list[UnitFile]:
    """The files, in which the tags of pushed images are replaced by what they stand for now."""
    if call.host.ports.images is None or not any(_mentions(file, "[Container]") for file in files):
        return files
    has_images = await call.read(lambda store: any(store.range(IMAGES, prefix_end(IMAGES), 0, 1)))
    if not has_images and not any(_mentions(file, names.CLUSTER) for file in files):
        return files
    pace, pinned = Pace(call.actor), []
    for file in files:
        named, pins = named_images(file), {}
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
    found = await call.read(lambda store: _find(store, image), linearizable=False) if named.image else None
    if found is None:
        if names.is_reserved(image) and not any(s.section.startswith("Build ") for s in named.settings):
            warnings.append(f"{named.unit}: the image {names.shortened(image)} is not in the cluster; push it again")
        return ""
    digest, record = found
    pin = names.pinned(image, digest) if not names.is_reserved(image) else image
    if call.keeps_rights and pin not in (before := _stored_images(call, named.unit)):
        await _check_operator(call, named, record, before)
    return pin


async def _check_operator(call: Call, named: Named, image: ImageRecord, before: list[str]) -> None:
    """An operator may name the images of all, of the unit's application, and of one that an administrator chose."""
    if machine_commands(named.spec) or way_to_machine(named.container):  # even if only the tag has moved
        raise Forbidden(f"{named.unit} has root's rights on its machine: only administrators change its image")
    own = [s.value for s in named.settings if (s.section, s.key) == ("X-Argosy", "Application")][-1:]
    chosen = await call.read(lambda store: [_find(store, one) for one in before], linearizable=False)
    allowed = {"", *own, *(application for found in chosen if found for application in found[1].applications)}
    if allowed.isdisjoint(image.applications):
        raise Forbidden(f"{named.unit}: Image={named.written} belongs to another application")


# -- all images of an application -----------------------------------------------------------------------


async def resolve(call: Call, args: ResolveArguments) -> list[Resolved]:
    """Each image with its digest, as far as that can be found."""
    found: dict[tuple[str, bool], Resolved] = {}
    answers = []
    pushed = await call.read(lambda store: {one.image: _find(store, one.image) for one in args.wanted})
    for wanted in args.wanted:
        if (image := pushed[wanted.image]) is not None:
            if call.keeps_rights and {"", args.application}.isdisjoint(image[1].applications):
                raise Forbidden(f"{wanted.unit}: Image={wanted.image} belongs to another application")
            answers.append(Resolved(names.pinned(wanted.image, image[0])))
        elif kept := _kept(call, wanted):
            answers.append(Resolved(kept))
        else:
            if (key := (wanted.image, wanted.is_fresh)) not in found:
                found[key] = await _look_up(call, wanted)
            answers.append(found[key])
        if answers[-1].reason and (kept := _kept(call, Wanted(wanted.unit, wanted.image))):
            answers[-1] = Resolved(kept, answers[-1].reason)
    return answers


def _kept(call: Call, wanted: Wanted) -> str:
    """The image as the stored unit has it, with a digest or without: deploying the same files changes nothing."""
    if wanted.is_fresh or names.is_reserved(wanted.image):  # the unit may be another application's
        return ""
    same = [one for one in _stored_images(call, wanted.unit) if one.partition("@")[0] == wanted.image]
    return same[0] if same else ""


async def _look_up(call: Call, wanted: Wanted) -> Resolved:
    """The digest that the machines' engines have; if none has the image, the one in its registry."""
    image, machines = wanted.image, call.fleet.machines()
    alive = (machine for machine, record in machines.items() if record.engine_version and call.fleet.is_alive(machine))
    engines = sorted(alive, key=lambda machine: (machines[machine].role == "agent", machine))[:ENGINES_MAX]
    is_local = secrets.registry_of(image) == "localhost"
    if is_local or not wanted.is_fresh:
        answers = await call.on_all([(machine, image_verbs.FIND_HERE(image)) for machine in engines], STEP_S)
        having = {one: answer for one, answer in zip(engines, answers, strict=True) if isinstance(answer, str)}
        if having or is_local:
            digests = set(having.values())
            is_trusted = any(machines[machine].role != "agent" for machine in having)
            if is_trusted and len(digests) == 1 and names.DIGEST.fullmatch(digest := digests.pop()):
                return Resolved(f"{image}@{digest}")
            cause = "the machines' engines know no single digest for it" if having else "no machine has it"
            return Resolved(image, f"{cause}; 'argosy image push {image}' gives it to all")
    if not engines or machines[engines[0]].role == "agent":
        return Resolved(image, "no voter has an engine that could ask its registry")
    (answer,) = await call.on_all([(engines[0], image_verbs.FIND_HERE(image, in_registry=True))], STEP_S)
    if isinstance(answer, str) and names.DIGEST.fullmatch(answer):
        return Resolved(f"{image}@{answer}")
    return Resolved(image, f"its registry did not give one: {answer}")
