"""Reads which images the standby of a cluster's only voter must have, so that a takeover needs no registry."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import NamedTuple

from argosy_core.rules.apps.records import owner_of
from argosy_core.rules.images.usage import varies_by_machine
from argosy_core.rules.records import UNITS, name_in
from argosy_core.rules.scheduling.image_facts import fixed_image
from argosy_core.rules.unitfile import parser
from argosy_core.store.store import Store
from kernel.turns import Turns

from ..pace import Pace
from ..replica.parts import Read, in_parts
from ..stored_units import unit_record

#: It is searched for in a record's JSON, in which a backslash ends the line.
_IMAGE_WITH_SPECIFIER = re.compile(rb"Image=[^\\]*%")


class ImageUse(NamedTuple):
    """An image, and a unit that runs it."""

    image: str
    unit: str
    content: str
    application: str
    #: The unit's ``Pull=``.
    pull: str


async def image_uses(turns: Turns, read: Read) -> list[ImageUse]:
    """Return the image of every stored unit, whether it runs or not.  One instance stands for those like it."""
    pace = Pace(turns)
    uses = []
    for name, value in await in_parts(turns, read, UNITS, _containers):
        record = unit_record(value)
        unit = name.replace("@.", "@1.")
        await pace.spend(len(record.content))
        with suppress(ValueError):  # Another version has accepted the file.
            spec = parser.load_shared(unit, record.content)
            image = "" if varies_by_machine(record.content) else fixed_image(spec)
            is_guess = unit != name and image not in record.content  # Its instances name their images.
            if image and spec.container is not None and not is_guess:
                uses.append(ImageUse(image, unit, record.content, owner_of(record), spec.container.pull))
    return uses


def _containers(store: Store, low: bytes, high: bytes) -> list[tuple[str, bytes]]:
    """Return one unit for each record of a container; a specifier may give each instance another image."""
    found: dict[bytes, tuple[str, bytes]] = {}
    for key, item in store.range(low, high):
        if b"[Container]" in item.value:
            is_own = _IMAGE_WITH_SPECIFIER.search(item.value)
            found.setdefault(key if is_own else item.value, (name_in(UNITS, key), item.value))
    return list(found.values())
