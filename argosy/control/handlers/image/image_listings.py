"""Lists the images that the cluster keeps, and removes those that are not used."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from actors.images import stored
from actors.images.messages import Cleaned
from actors.images.stored import StoredImages
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import ApplicationArguments, NamesArguments, PruneArguments
from argosy_core.rules.images import copies, names
from argosy_core.rules.images.usage import Usage
from kernel.errors import Failed

from ...call import Call
from ...changes.edits import EDIT_TRIES, parts
from .image_hosts import CLEAN_S
from .image_pushes import keepers


class ImageRow(Struct, frozen=True):
    """A pushed image."""

    image: str  # a tag, or only the repository if it has none
    tags: list[str]
    digest: str
    platform: str
    size: int
    pushed: float
    machines: list[str]  # the live ones that keep it
    state: str  # ok, degraded (a copy is missing) or unavailable
    used: bool


class Pruned(Struct, frozen=True):
    """What ``image prune`` has removed."""

    images: list[ImageRow]  # from the cluster
    machines: dict[str, Cleaned]  # by name


async def _usage(call: Call) -> Usage:
    return await stored.usage_of(call.actor, call.read)


def _rows(call: Call, known: StoredImages, usage: Usage, able: list[str], application: str = "") -> list[ImageRow]:
    rows = []
    unused = known.unused(usage)
    for digest, image in known.images.items():
        if application and application not in image.applications:
            continue
        tags = [tag for tag in known.tags.get(digest, ()) if application in ("", names.application_of(tag))]
        alive = sorted(call.fleet.machine_name(machine) for machine in image.holders if call.fleet.is_alive(machine))
        state = "unavailable" if not alive else "degraded" if len(alive) < _wanted_copies(call, able) else "ok"
        name = tags[0] if tags else names.split(image.name)[0]
        rows.append(
            ImageRow(
                image=name,
                tags=tags,
                digest=digest,
                platform=image.platform,
                size=image.size,
                pushed=image.pushed,
                machines=alive,
                state=state,
                used=digest not in unused,
            )
        )
    return sorted(rows, key=lambda row: (names.split(row.image)[0], -row.pushed))


def _wanted_copies(call: Call, able: list[str]) -> int:
    """Machines that are down count: only a cluster with a single voter is content with one copy."""
    members = sum(machine.role != "agent" for machine in call.fleet.machines().values())
    return min(copies.COPIES, max(members, len(able)))


async def list_images(call: Call, args: ApplicationArguments) -> list[ImageRow]:
    """The pushed images, the newest of each repository first."""
    known = await call.read(StoredImages.read)
    return _rows(call, known, await _usage(call), await keepers(call), args.application) if known.images else []


async def list_unused(call: Call, args: NamesArguments) -> list[str]:
    """Those of an engine's images that no stored text names."""
    usage = await stored.usage_of(call.actor, call.read, args.recent)
    return [name for name in args.images if not usage.has_name(name)]


async def prune(call: Call, args: PruneArguments) -> Pruned:
    """Remove all unused images from the cluster, and from the engines of all live machines."""
    removed: list[ImageRow] = []
    able = await keepers(call)
    conflicts = 0
    while conflicts < EDIT_TRIES:
        known = await call.read(StoredImages.read)
        rows = [row for row in _rows(call, known, await _usage(call), able) if not row.used]
        if args.dry_run:
            return Pruned(rows, {})
        if not rows:
            return Pruned(removed, await _clean_machines(call))
        rows = rows[: stored.DELETIONS_MAX]
        if await call.transaction(*known.deletion(row.digest for row in rows)):
            removed += rows
        else:
            conflicts += 1
    raise Failed(f"units or images keep changing, so only {len(removed)} images were removed; try again")


async def _clean_machines(call: Call) -> dict[str, Cleaned]:
    found = {}
    for machines in parts([machine for machine in call.fleet.machines() if call.fleet.is_alive(machine)]):
        answers = await call.on_all([(one, image_verbs.CLEAN_HERE(everything=True)) for one in machines], CLEAN_S)
        for machine, answer in zip(machines, answers, strict=True):
            found[call.fleet.machine_name(machine)] = _cleaned(answer)
    return found


def _cleaned(answer: object) -> Cleaned:
    if isinstance(answer, BaseException):
        return Cleaned(problem=str(answer))
    try:
        return msgspec.convert(answer, Cleaned)
    except msgspec.ValidationError as error:  # an agent is not trusted
        return Cleaned(problem=f"its answer is invalid: {error}")
