"""What the store has of pushed images; their data is on the disks of their holders."""

from __future__ import annotations

from ..records import Record


class ImageRecord(Record, frozen=True):
    """A pushed image."""

    name: str  # the tag that it was last pushed with
    blobs: dict[str, int]  # see ``manifest.blobs_of``
    platform: str
    pushed: float  # for the last time, in seconds since 1970
    holders: tuple[str, ...]  # the ids of the machines that have all blobs, and keep them
    applications: tuple[str, ...]  # those of the tags that it was pushed with; an empty name stands for all

    @property
    def size(self) -> int:
        """The bytes of its blobs, some of which other images may share."""
        return sum(self.blobs.values())


class TagRecord(Record, frozen=True):
    """The image that was last pushed with a tag."""

    digest: str
    source: str = ""  # its id in the engine that it came from: a client that has this image need not read it again
    by_operator: bool = False  # nobody can verify ``source``, so administrators do not rely on an operator's


IMAGES = b"/_argosy/images/"  # ImageRecord by digest
TAGS = b"/_argosy/image-tags/"  # TagRecord by the canonical name
