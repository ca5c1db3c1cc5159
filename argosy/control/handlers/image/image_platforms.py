"""Finds out which images of an index the cluster's machines would run."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from actors.operator.verbs import image as image_verbs
from argosy_core.rules.images import manifest, names, platforms
from argosy_core.rules.images.platforms import Runnable
from argosy_core.rules.unitfile import secrets
from kernel.errors import Failed

from ...call import Call
from .image_hosts import STEP_S

#: The number of indexes that are read at once.
_AT_ONCE = 4


async def runnable_images(call: Call, images: Iterable[str], platform: str = "") -> Mapping[str, Runnable]:
    """What the machines would run of each image, or those of the ``platform`` that a unit's file demands.

    Raises :class:`Failed` if a registry or the voter that asks it cannot answer at the moment.
    """
    machines = {key: record for key, record in call.fleet.machines().items() if record.engine or record.engine_version}
    voters = [
        key
        for key, record in machines.items()
        if record.engine_version and record.role != "agent" and call.fleet.is_alive(key)
    ]
    architectures = {manifest.architecture_of(platform)} if platform else {m.architecture for m in machines.values()}
    found = dict.fromkeys(images, Runnable())
    asked = [image for image in found if voters and _is_in_registry(image)]
    for first in range(0, len(asked), _AT_ONCE):
        some = asked[first : first + _AT_ONCE]
        answers = await call.on_all([(min(voters), image_verbs.PLATFORMS_HERE(image)) for image in some], STEP_S)
        for image, answer in zip(some, answers, strict=True):
            if isinstance(answer, BaseException):
                raise Failed(f"its platforms cannot be compared: {str(answer) or 'there was no answer'}")
            found[image] = platforms.runnable(msgspec.convert(answer, dict[str, str]), architectures)
    return found


def _is_in_registry(image: str) -> bool:
    return "@" in image and not names.is_reserved(image) and secrets.registry_of(image) != "localhost"
