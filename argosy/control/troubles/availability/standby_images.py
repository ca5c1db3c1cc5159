"""Finds the images that the standby of a cluster's only voter lacks, for which a takeover would need a registry."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from actors.images.messages import UNAVAILABLE
from actors.images.takeover import ImageUse, image_uses
from actors.operator.verbs.image import STOCK_HERE, Stock
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.images import names
from argosy_core.rules.images.holders import HOLDERS, ImageHolders
from argosy_core.rules.troubles.report import Check, Findings, Problem, some
from argosy_core.rules.troubles.trouble import argosy

from ...call import Call

#: Seconds to wait for the standby's engine; afterwards its last answers count.
_ENGINE_S = 2.0
_NO_ENGINE = "it has no container engine", "Install Docker on it, as 'argosy machine add --docker' does"


class MissingImage(NamedTuple):
    """An image without which a unit cannot start on a standby."""

    image: str  # without its digest
    unit: str
    application: str
    reason: str
    remedy: str = ""  # empty while the standby is expected to fetch it by itself


async def missing_images(call: Call, standby: str) -> list[MissingImage]:
    """Return what the machine with this id lacks, once for each image and application.  It needs no quorum."""
    uses = await image_uses(call.actor, call.read_last_known)
    holders = {use.image: call.fleet.find(ImageHolders, HOLDERS, use.image) or ImageHolders() for use in uses}
    if not holders:
        return []
    try:
        present = set(msgspec.convert(await call.on(standby, STOCK_HERE(list(holders)), _ENGINE_S), Stock).sizes)
    except UNAVAILABLE:
        present = {image for image, record in holders.items() if standby in record.machines}
    machine = call.fleet.machines().get(standby)
    missing: dict[tuple[str, str], MissingImage] = {}
    for use in uses:
        has_engine = machine is None or machine.engine
        if why := _why(use, holders[use.image], standby, use.image in present) if has_engine else _NO_ENGINE:
            found = MissingImage(use.image.partition("@")[0], use.unit, use.application, *why)
            missing.setdefault((use.image, use.application), found)
    return list(missing.values())


def _why(use: ImageUse, holders: ImageHolders, standby: str, is_present: bool) -> tuple[str, str] | None:
    """Return a reason and its remedy, or None if the unit starts without a registry."""
    if use.pull == "always" and not names.split(use.image)[2]:
        return "Pull=always asks the registry at every start", "Use Pull=newer, or name the image by its digest"
    if is_present:
        return None
    if why := holders.refused.get(standby):
        return why, "Check the registry and its login, or push the image. The pull is repeated within 10 minutes"
    if why := holders.passed_over.get(standby):
        return why, "Make room on its disk. It tries again within 10 minutes"
    return "it has not been fetched yet", ""


async def notes(call: Call) -> list[str]:
    """Name the images that this machine would have to fetch after its takeover."""
    missing = await missing_images(call, call.host.machine)
    return [f"{one.unit} cannot start until it has fetched {one.image}: {one.reason}" for one in missing]


async def check(call: Call, findings: Findings) -> None:
    """Report the images that a live standby cannot get, and note those that it is still fetching."""
    status = await call.status()
    for standby in filter(call.fleet.is_alive, heirs(status.voters, status.learners)):
        name = call.fleet.machine_name(standby)
        missing = await missing_images(call, standby)
        findings.add(_problem(name, one) for one in missing if one.remedy)
        if awaited := sorted({one.image for one in missing if not one.remedy}):
            findings.note(Check.UNITS, f"the standby {name} has yet to fetch {some(awaited)}")


def _problem(standby: str, missing: MissingImage) -> Problem:
    return Problem(
        check=Check.UNITS,
        id=f"standby-image/{standby}/{missing.unit}",
        machine=standby,
        app=missing.application,
        summary=f"after a takeover, the standby {standby} would have to fetch {missing.image} for {missing.unit}",
        reason=missing.reason,
        remedy=f"{missing.remedy}; then look again",
        fix=argosy("app", "status", missing.application) if missing.application else argosy("doctor"),
    )
