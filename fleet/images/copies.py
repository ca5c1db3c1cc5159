"""Which machines keep the copies of a pushed image, and when an image is removed."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence

from .port import Survey
from .records import ImageRecord

#: The number of machines that keep an image.
COPIES = 2
#: Seconds for which a copy may be missing before the first machine replaces it, and until each further one tries.
REPLACE_S = 10.0
#: Seconds after its push during which only ``image prune`` removes an image: a unit may be about to name it.
NEW_S = 3600.0


def keepers(voters: Collection[str], standbys: Collection[str], alive: Collection[str]) -> list[str]:
    """The machines that may keep images now.  Agents reach only voters, so standbys count only if those are too few."""
    found = sorted(machine for machine in voters if machine in alive)
    return found if len(found) >= COPIES else found + sorted(machine for machine in standbys if machine in alive)


def holders(image: ImageRecord, able: Collection[str]) -> tuple[str, ...]:
    """The holders whose copies count; ``able``: the result of :func:`keepers`."""
    return tuple(machine for machine in image.holders if machine in able)


def lacks_copies(image: ImageRecord, able: Collection[str]) -> bool:
    """Whether another machine should keep an image."""
    return len(holders(image, able)) < min(COPIES, len(able))


def is_kept_on(machine: str, image: ImageRecord, able: Collection[str]) -> bool:
    """Whether a machine must keep what it has of an image: while copies are missing, it may have the last one."""
    return machine in image.holders or len(holders(image, able)) < COPIES


def _ranked(machines: Collection[str], blobs: Mapping[str, int]) -> list[str]:
    """Machines in an order that is the same for all images with the same base layer (rendezvous hashing)."""
    base = min(blobs, key=lambda digest: (-blobs[digest], digest))
    return sorted(machines, key=lambda machine: hashlib.sha256(f"{machine} {base}".encode()).digest())


def delay_s(machine: str, image: ImageRecord, able: Collection[str]) -> float:
    """How long a machine waits before it replaces a missing copy, so that usually only one does."""
    others = _ranked([one for one in able if one not in image.holders], image.blobs)
    return REPLACE_S * (1 + others.index(machine))


def missing_bytes(blobs: Mapping[str, int], survey: Survey) -> int:
    """What a machine lacks of an image."""
    return sum(blobs.values()) - sum(blobs[digest] for digest in set(survey.present))


def choose(blobs: Mapping[str, int], surveys: Mapping[str, Survey], voters: Collection[str]) -> list[str]:
    """The machines for a new image: of those that have room, voters, and then those that lack the least."""
    lacking = {machine: missing_bytes(blobs, survey) for machine, survey in surveys.items()}
    fitting = [machine for machine in _ranked(surveys, blobs) if lacking[machine] <= max(surveys[machine].room, 0)]
    return sorted(fitting, key=lambda machine: (machine not in voters, lacking[machine]))[:COPIES]


def expired(unused: Mapping[str, ImageRecord], tagged: Collection[str], now: float, shortage: int) -> Sequence[str]:
    """The unused images to remove: those without a tag, and the oldest others until ``shortage`` bytes are free."""
    old = sorted((image.pushed, digest) for digest, image in unused.items() if now - image.pushed >= NEW_S)
    found = [digest for _, digest in old if digest not in tagged]
    shortage -= sum(unused[digest].size for digest in found)
    for _, digest in old:
        if digest in tagged and shortage > 0:
            found.append(digest)
            shortage -= unused[digest].size
    return found
