"""Decides which new images an update takes, and when (docs/decisions/clones.md#unattended-updates).  Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from ...images import names
from ...images.platforms import Runnable, brings_nothing
from ...unitfile import syntax
from ...unitfile.timers import calendar
from .data_formats import REINDEX
from .records import DataHold, NewImage, Outcome, Purpose, Rehearsals, Run, Schedule

#: The range of seconds between two searches that only note when a digest appears.  Docker Hub counts each one.
LOOK_S_MIN = 3600.0
LOOK_S_MAX = 6 * 3600.0
#: Seconds before a schedule tries the same images again, after an update was held or was inconclusive.
RETRY_S = 3000.0
#: The greatest age, in seconds, of a backup on which an operator's update relies.
FRESH_S = 6 * 3600.0
OVERRIDE = "no update tries a rejected image again; 'argosy app deploy PATH --pull --rehearse' does"
_REMEDIES = {
    DataHold.FORMAT: "name the present version in the image's tag; another version needs a migration of the data",
    DataHold.C_LIBRARY: (
        "name the present distribution in the tag, as in postgres:17-bookworm; "
        f"or deploy the image with 'argosy app deploy PATH --pull', and {REINDEX}"
    ),
}
#: How many of a repository's newest rejected images, and of its earlier live ones, a new index is compared with.
_COMPARED_MAX = 8


class Tag(Struct, frozen=True):
    """An image of the live release, and what its tag stands for now."""

    image: NewImage
    state: str  # current, new, waiting, rejected, fixed or unknown
    detail: str = ""
    ripe: float = 0.0  # when one that is waiting will be old enough
    first_seen: float | None = None  # of one that is new or waiting, perhaps under another index
    hold: DataHold | None = None  # if it is rejected because it does not fit the data


def remedy(hold: DataHold | None) -> str:
    """What a person can do about a rejected image."""
    return OVERRIDE if hold is None else _REMEDIES[hold]


def tag_of(text: str, image: str) -> str:
    """The tag that a deployment has resolved to ``image``; empty if the author chose the digest, or a build did."""
    repository, tag, digest = names.split(image)
    written = (one.value.strip('"') for one in syntax.read("", text).settings if one.key == "Image")
    for value in (value for value in written if digest and "@" not in value):
        if names.split(value)[:2] == (repository, tag) or names.pinned(value, digest) == image:
            return value
    return ""


def relatives(image: NewImage, record: Rehearsals, earlier: Mapping[str, int]) -> list[str]:
    """The other indexes of the repository whose rejection or age may carry over to a new one."""
    repository = names.split(image.new)[0]
    groups = (earlier, dict(record.rejected), record.seen)
    if image.new in earlier or image.new in groups[1]:
        return []
    own = ([other for other in group if names.split(other)[0] == repository] for group in groups)
    return [other for group in own for other in group[-_COMPARED_MAX:] if other not in (image.new, image.old)]


def judged(
    image: NewImage,
    record: Rehearsals,
    earlier: Mapping[str, int],
    min_age: float,
    now: float,
    runnable: Mapping[str, Runnable] | None = None,
) -> Tag:
    """Whether an update takes an image.

    ``earlier``: the images that are no longer live, each with its release.  ``runnable``: what the machines would run
    of the new image, the live one and their :func:`relatives`; without it, only their digests are compared.
    """
    known = runnable or {}
    new = known.get(image.new, Runnable())
    live = known.get(image.old, Runnable())
    if image.new == image.old:
        return Tag(image, "current")
    if brings_nothing(new, live):
        return Tag(image, "current", "only the images for other platforms have changed")
    reasons = {name: f"release {number} had it, and was rolled back or replaced" for name, number in earlier.items()}
    reasons = dict(record.rejected) | reasons
    for name in (image.new, *(other for other, images in known.items() if images & (new - live))):
        if name in reasons:
            return Tag(image, "rejected", reasons[name], hold=record.holds.get(name))
    same = (image.new, *(other for other, images in known.items() if new and images == new))
    first_seen = min(now, *(record.seen.get(name, now) for name in same))
    if (ripe := first_seen + min_age) <= now:
        return Tag(image, "new", first_seen=first_seen)
    return Tag(image, "waiting", "it has not reached the minimum age", ripe, first_seen)


def noting(record: Rehearsals, tags: Sequence[Tag], now: float) -> Rehearsals:
    """The record after a search.  A digest loses its age when its tag moves on, but not when the registry is down."""
    silent = {tag.image.old.partition("@")[0] for tag in tags if tag.state == "unknown"}
    seen = {image: at for image, at in record.seen.items() if image.partition("@")[0] in silent}
    seen |= {
        tag.image.new: record.seen.get(tag.image.new, tag.first_seen or now)
        for tag in tags
        if tag.state in ("new", "waiting")
    }
    rejected = {tag.image.new: tag.detail for tag in tags if tag.state == "rejected"}
    holds = {tag.image.new: tag.hold for tag in tags if tag.hold is not None}
    return replace(record, seen=seen, looked=now).rejecting(rejected, holds)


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
    if last is None or {*last.images, *last.held} != set(run.images) or run.after not in (last.after, last.release):
        return False
    return last.began > max(run.began - RETRY_S, record.schedules[Purpose.UPDATE].since)


def is_news(record: Rehearsals, run: Run) -> bool:
    """Whether the end of the active run is notified.  A release that fails is notified as such."""
    last = record.last(Purpose.UPDATE)
    is_repeated = last is not None and (last.images, last.outcome) == (run.images, run.outcome)
    return bool(run.images) and not is_repeated and run.outcome not in (Outcome.CANCELED, Outcome.ROLLED_BACK)
