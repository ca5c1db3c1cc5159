"""Decides which new images an update takes, and when (docs/decisions/99-automatic-updates.md).  Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from ...images import names
from ...unitfile import calendar, syntax
from ..backups.catalog import AppBackup
from .records import NewImage, Outcome, Purpose, Rehearsals, Run, Schedule

#: The range of seconds between two searches that only note when a digest appears.
LOOK_S_MIN, LOOK_S_MAX = 60.0, 6 * 3600.0
#: Seconds before a schedule tries the same images again, after an update was held or was inconclusive.
RETRY_S = 3000.0
#: The greatest age, in seconds, of a backup on which an operator's update relies.
FRESH_S = 6 * 3600.0
OVERRIDE = "no update tries a rejected image again; 'argosy app deploy PATH --pull --rehearse' does"


class Tag(Struct, frozen=True):
    """An image of the live release, and what its tag stands for now."""

    image: NewImage
    state: str  # current, new, waiting, rejected, fixed or unknown
    detail: str = ""
    ripe: float = 0.0  # when one that is waiting will be old enough


def tag_of(text: str, image: str) -> str:
    """The tag that a deployment has resolved to ``image``; empty if the author chose the digest, or a build did."""
    repository, tag, digest = names.split(image)
    written = (one.value.strip('"') for one in syntax.read("", text).settings if one.key == "Image")
    for value in (value for value in written if digest and "@" not in value):
        if names.split(value)[:2] == (repository, tag) or names.pinned(value, digest) == image:
            return value
    return ""


def judged(image: NewImage, record: Rehearsals, earlier: Mapping[str, int], min_age: float, now: float) -> Tag:
    """Whether an update takes an image.  ``earlier``: the images that are no longer live, each with its release."""
    if image.new == image.old:
        return Tag(image, "current")
    if image.new in earlier:
        return Tag(image, "rejected", f"release {earlier[image.new]} had it, and was rolled back or replaced")
    if why := dict(record.rejected).get(image.new):
        return Tag(image, "rejected", why)
    ripe = min(record.seen.get(image.new, now), now) + min_age
    return Tag(image, "new") if ripe <= now else Tag(image, "waiting", "it has not reached the minimum age", ripe)


def noting(record: Rehearsals, tags: Sequence[Tag], now: float) -> Rehearsals:
    """The record after a search.  A digest loses its age when its tag moves on, but not when the registry is down."""
    silent = {tag.image.old.partition("@")[0] for tag in tags if tag.state == "unknown"}
    seen = {image: at for image, at in record.seen.items() if image.partition("@")[0] in silent}
    seen |= {tag.image.new: record.seen.get(tag.image.new, now) for tag in tags if tag.state in ("new", "waiting")}
    rejected = {tag.image.new: tag.detail for tag in tags if tag.state == "rejected"}
    return replace(record, seen=seen, looked=now).rejecting(rejected)


def problem_of(tags: Iterable[Tag]) -> str:
    """Why a search is incomplete; empty if it is not."""
    return next((f"{tag.image.tag}: {tag.detail}" for tag in tags if tag.state == "unknown"), "")


def with_images(texts: Mapping[str, str], images: Iterable[NewImage]) -> dict[str, str]:
    """The files of a release with other digests, exactly as ``app deploy --pull`` would write them."""
    changed = dict(texts)
    for image in images:
        for unit in image.units:
            changed[unit] = changed[unit].replace(f"Image={image.old}", f"Image={image.new}")
    return changed


def backup_flaw(backup: AppBackup | None, volumes: Iterable[str], release: int, oldest: float) -> str:
    """Why a backup is no way back for these volumes; empty if it is one."""
    if backup is None or backup.time < oldest or backup.release != release:
        return f"there is no fresh backup of release {release}"
    if backup.unsafe:
        return f"backup {backup.id[:8]} is unsafe ({backup.unsafe})"
    return next((f"backup {backup.id[:8]} lacks {volume}" for volume in volumes if volume not in backup.volumes), "")


def advanced(schedule: Schedule, now: float) -> Schedule:
    """A schedule with its next time; raises ``ValueError`` for an invalid calendar."""
    return replace(schedule, due=calendar.parse(schedule.every).next_tick(now))


def next_time(record: Rehearsals, purpose: Purpose) -> float:
    """When a schedule needs the leader again."""
    if (schedule := record.schedules.get(purpose)) is None or schedule.due is None:
        return math.inf
    pause = min(max(schedule.min_age / 4, LOOK_S_MIN), LOOK_S_MAX) if schedule.min_age else math.inf
    return min(schedule.due, record.looked + pause)


def is_too_soon(record: Rehearsals, run: Run) -> bool:
    """Whether a scheduled update would repeat one that has just ended without a release."""
    last = record.last(Purpose.UPDATE)
    if last is None or last.images != run.images or run.after not in (last.after, last.release):
        return False
    return last.began > max(run.began - RETRY_S, record.schedules[Purpose.UPDATE].since)


def is_news(record: Rehearsals, run: Run) -> bool:
    """Whether the end of the active run is notified.  A release that fails is notified as such."""
    last = record.last(Purpose.UPDATE)
    is_repeated = last is not None and (last.images, last.outcome) == (run.images, run.outcome)
    return bool(run.images) and not is_repeated and run.outcome not in (Outcome.CANCELED, Outcome.ROLLED_BACK)
