"""Which images a failed release or rehearsal counts against, so that no update takes them.  Pure."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from ...causes import Cause
from ...images.usage import images_in
from ...unitfile import names
from ..records import AppRecord, Contents
from ..restart_with import as_submitted

#: The most failed images that an application's record keeps.  An update's search also copies them to its own record.
_KEPT = 50


def suspects(live: Mapping[str, str], new: Mapping[str, str], culprit: str = "") -> list[str]:
    """The images that ``new`` brings, unless the unit that has failed got another file but kept its image.

    Both map the names of a release's files to their texts.
    """
    known = {image for text in live.values() for image in images_in(text)}
    brought = {
        name: [image for image in images_in(text) if "@" in image and image not in known]
        for name, text in new.items()
        if as_submitted(text) != as_submitted(live.get(name, ""))
    }
    part = names.parse(culprit).template if culprit and culprit not in new else culprit
    if part in brought and not brought[part]:
        return []
    return sorted({image for images in brought.values() for image in images})


def noted(record: AppRecord, live: Contents, new: Contents) -> AppRecord:
    """The record with the images that its newest release, which has failed, counts against."""
    release = record.releases[-1]
    if release.cause is None or not release.cause.rejects_images or release.is_proven:
        return record
    ending = "was canceled" if release.cause is Cause.CANCELED else "has failed"
    return with_suspects(record, live, new, release.culprit, ending)


def with_suspects(record: AppRecord, live: Contents, new: Contents, culprit: str, ending: str) -> AppRecord:
    """The record with the images that a failure of ``culprit`` counts against.  ``ending`` tells the release's fate."""
    release = record.releases[-1]
    images = suspects(live.by_name(), new.by_name(), culprit)
    older = [pair for pair in record.failed_images if pair[0] not in images]
    added = [(image, f"release {release.number} had it, and {ending}") for image in images]
    return replace(record, failed_images=tuple(older + added)[-_KEPT:])
