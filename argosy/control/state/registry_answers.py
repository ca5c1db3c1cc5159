"""Asks registries about the images of a release, and remembers their answers, because registries limit requests."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import NamedTuple

import msgspec

from actors.operator.verbs import image as image_verbs
from actors.pace import Pace
from argosy_core.rules.apps.records import Contents
from argosy_core.rules.images import names
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.images.records import IMAGES, ImageRecord
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.scheduling.platforms import family_of
from argosy_core.rules.unitfile import parser, secrets
from argosy_core.store.store import Item, Store
from kernel.actor import AskTimeout

from ..call import Call
from ..fleet_mirror import FleetMirror

#: Seconds to wait for registries, and for which an answer with and without the image is remembered.
_ANSWER_S = 5.0
_FOUND_S = 1800.0
_FAILED_S = 60.0
#: The most images that one command asks about, the most answers that a host remembers, and platforms of one image.
_ASKED_MAX = 20
_REMEMBERED_MAX = 1000
_PLATFORMS_MAX = 20
#: The most machines whose engines are asked for an image.
ENGINES_MAX = 16


class RegistryAnswer(NamedTuple):
    """What a registry has said about an image."""

    platforms: tuple[str, ...] = ()
    error: str = ""
    is_late: bool = False  # it has said nothing in time, so nothing is known


class _Answers:
    """By image and revision of its login: an answer, and until when it counts."""

    def __init__(self, _: FleetMirror) -> None:
        self.kept: dict[tuple[str, int], tuple[RegistryAnswer, float]] = {}

    def changed(self, prefix: bytes, key: bytes) -> None:
        """No mirrored record concerns the answers."""

    def reset(self) -> None:
        """They outlast the mirrors."""


async def login_revision(call: Call, image: str) -> int:
    """When the login for an image's registry was last changed; 0 if the cluster has none."""
    key = key_of(SECRETS, secrets.login_of(secrets.registry_of(image)))
    item = await call.read(partial(_item, key), linearizable=False)
    return item.mod if item is not None else 0


async def ask_registries(call: Call, images: Collection[str]) -> dict[str, RegistryAnswer]:
    """The answers, as a voter's engine gets them with the cluster's logins; none if no voter has an engine."""
    fleet = call.fleet
    kept = call.fleet.index(_Answers).kept
    engines = (
        machine for machine, record in fleet.machines().items() if record.engine_version and record.role != "agent"
    )
    voter = min(filter(fleet.is_alive, engines), default="")
    keys = [(image, await login_revision(call, image)) for image in sorted(images)[:_ASKED_MAX]] if voter else []
    now = call.actor.now()
    found = {key[0]: kept[key][0] for key in keys if key in kept and now < kept[key][1]}
    due = [key for key in keys if key[0] not in found]
    requests = [(voter, image_verbs.FIND_HERE(image, in_registry=True)) for image, _ in due]
    for key, reply in zip(due, await call.on_all(requests, _ANSWER_S), strict=True):
        if len(kept) >= _REMEMBERED_MAX:
            kept.clear()
        answer = found[key[0]] = _answer_in(reply)
        kept[key] = answer, now + (_FAILED_S if answer.error else _FOUND_S)
    return found


def _answer_in(reply: object) -> RegistryAnswer:
    if isinstance(reply, AskTimeout):
        return RegistryAnswer(error="it has not answered in time", is_late=True)
    try:
        return RegistryAnswer(msgspec.convert(reply, LocalImage).platforms[:_PLATFORMS_MAX])
    except msgspec.ValidationError:
        return RegistryAnswer(error=names.shortened(str(reply))[:300])


async def _images_of(call: Call, release: Contents) -> set[str]:
    """The images that a release has fixed by digest."""
    found = set[str]()
    pace = Pace(call.actor)
    for part in release.parts.values():
        if part.has_image and part.units and (container := parser.load_shared(part.units[0], part.content).container):
            found.add(container.image)
            await pace.spend(len(part.content))
    return {image for image in found if "@sha256:" in image}


async def platforms_of(
    call: Call, releases: Iterable[Contents], known: Mapping[str, tuple[str, ...]]
) -> dict[str, tuple[str, ...]]:
    """The platforms of the images of releases, as far as they can be found.  A digest keeps those that are ``known``.

    Only a cluster with machines of several architectures asks registries.
    """
    images = {image for release in releases for image in await _images_of(call, release)}
    found = {image: known[image] for image in images & known.keys()}
    pushed = {
        image: key_of(IMAGES, digest) for image in images - found.keys() if (digest := names.pushed_digest(image))
    }
    for image, key in sorted(pushed.items()):
        if item := await call.read(partial(_item, key), linearizable=False):
            found[image] = (ImageRecord.load(item.value).platform,)
    if len({family_of(machine.architecture) for machine in call.fleet.machines().values()} - {""}) > 1:
        answers = await ask_registries(call, images - found.keys() - pushed.keys())
        found |= {image: answer.platforms for image, answer in answers.items() if answer.platforms}
    return dict(sorted(found.items()))


def _item(key: bytes, store: Store) -> Item | None:
    return store.live.get(key)
