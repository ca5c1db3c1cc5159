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
#: Seconds after its push during which an unused image stays: a unit may be about to name it.
NEW_S = 3600.0
#: The machines of each site and of each provider.
Domains = Sequence[frozenset[str]]


def keepers(voters: Collection[str], standbys: Collection[str], drained: Collection[str]) -> list[str]:
    """Those of the live machines that may keep images now: the voters that are not drained.

    If these are too few, drained ones fill up, and only then standbys, which agents do not reach.
    """
    found = sorted(machine for machine in voters if machine not in drained)
    found += sorted(machine for machine in voters if machine in drained)[: max(COPIES - len(found), 0)]
    return found if len(found) >= COPIES else found + sorted(standbys)


def holders(image: ImageRecord, able: Collection[str]) -> tuple[str, ...]:
    """The holders whose copies count; ``able``: the result of :func:`keepers`."""
    return tuple(machine for machine in image.holders if machine in able)


def lacks_copies(image: ImageRecord, able: Collection[str]) -> bool:
    """Whether another machine should keep an image."""
    return len(holders(image, able)) < min(COPIES, len(able))


def _exposure(machines: Collection[str], domains: Domains) -> int:
    """Return the number of domains whose loss would take all of these machines."""
    return sum(domain.issuperset(machines) for domain in domains)


def should_copy(machine: str, image: ImageRecord, able: Collection[str], domains: Domains) -> bool:
    """Return whether a machine should keep an image too: it lacks copies, or one site or provider has all of them."""
    kept = holders(image, able)
    is_safer = _exposure((*kept, machine), domains) < _exposure(kept, domains)
    return machine in able and (lacks_copies(image, able) or is_safer)


def is_kept_on(machine: str, image: ImageRecord, able: Collection[str]) -> bool:
    """Whether a machine must keep what it has of an image: while copies are missing, it may have the last one."""
    return machine in image.holders or len(holders(image, able)) < COPIES


def _ranked(machines: Collection[str], blobs: Mapping[str, int]) -> list[str]:
    """Machines in an order that is the same for all images with the same base layer (rendezvous hashing)."""
    base = min(blobs, key=lambda digest: (-blobs[digest], digest))
    return sorted(machines, key=lambda machine: hashlib.sha256(f"{machine} {base}".encode()).digest())


def delay_s(machine: str, image: ImageRecord, able: Collection[str], domains: Domains = ()) -> float:
    """How long a machine waits before it replaces a missing copy, so that usually only one does."""
    others = _ranked([one for one in able if one not in image.holders], image.blobs)
    others.sort(key=lambda other: _exposure((*holders(image, able), other), domains))
    return REPLACE_S * (1 + others.index(machine))


def missing_bytes(blobs: Mapping[str, int], survey: Survey) -> int:
    """What a machine lacks of an image."""
    return sum(blobs.values()) - sum(blobs[digest] for digest in set(survey.present))


def choose(
    blobs: Mapping[str, int], surveys: Mapping[str, Survey], voters: Collection[str], domains: Domains = ()
) -> list[str]:
    """Choose among the machines with room for a new image: voters, in different sites, that lack the least of it."""
    lacking = {machine: missing_bytes(blobs, survey) for machine, survey in surveys.items()}
    fitting = [machine for machine in _ranked(surveys, blobs) if lacking[machine] <= max(surveys[machine].room, 0)]
    fitting.sort(key=lambda machine: (machine not in voters, lacking[machine]))
    first = fitting[:1]
    others = sorted(fitting[1:], key=lambda machine: (machine not in voters, _exposure((*first, machine), domains)))
    return (first + others)[:COPIES]


def expired(unused: Mapping[str, ImageRecord], tagged: Collection[str], now: float, shortage: int) -> Sequence[str]:
    """The unused images to remove: old ones without a tag, and others until ``shortage`` bytes are free.

    Those without a tag go first, the oldest first.  A new image with a tag always stays.
    """
    found = []
    for digest in sorted(unused, key=lambda digest: (digest in tagged, unused[digest].pushed, digest)):
        is_old = now - unused[digest].pushed >= NEW_S
        is_short = shortage > 0
        if (is_old and is_short) if digest in tagged else (is_old or is_short):
            found.append(digest)
            shortage -= unused[digest].size
    return found
