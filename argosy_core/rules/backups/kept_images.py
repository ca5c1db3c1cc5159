"""The record of the images that an application's kept backups need from a registry."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ..records import Record

#: :class:`KeptImages` by application.
BACKUP_IMAGES = b"/_argosy/backup-images/"
#: The most images that are recorded for an application. Those of the oldest releases are left out.
IMAGES_MAX = 500


class KeptImage(Record, frozen=True, array_like=True):
    """An image of a release that has a backup. ``repository`` is a hash of the address."""

    release: int
    repository: str
    image: str


class KeptImages(Record, frozen=True):
    """Engines keep these images for as long as they have room."""

    entries: tuple[KeptImage, ...] = ()

    def updated(self, repository: str, images_by_release: Mapping[int, Collection[str]]) -> KeptImages:
        """Return the record for a repository with backups of these releases. Images that are known already stay."""
        kept = {entry for entry in self.entries if entry.repository != repository or entry.release in images_by_release}
        for release, images in images_by_release.items():
            kept.update(KeptImage(release, repository, image) for image in images)
        ordered = sorted(kept, key=lambda entry: (entry.release, entry.repository, entry.image))
        return KeptImages(tuple(ordered[-IMAGES_MAX:]))
