"""Opens a backup of an application, for a restore or a clone."""

from __future__ import annotations

import logging

from actors.operator.verbs.backups import app_backup as verbs
from argosy.drivers.backup import repository
from argosy_core.rules.backups import catalog, image_tags
from argosy_core.rules.backups.manifest import Manifest
from kernel.errors import Failed

from ...images.push import push
from .images import SavedImage
from .session import PatientSession, answer

logger = logging.getLogger("argosy.backup")


class OpenedBackup:
    """A backup with its checked manifest.  Its images get tags of ``clone`` if that is given."""

    def __init__(self, application: str, wanted: str, is_trusted: bool = False, clone: str = "") -> None:
        logger.info("reading the repository's snapshots")
        self.backup = catalog.choose(repository.snapshots(), application, wanted)
        with repository.opened_dump(self.backup.id) as read:
            self.manifest = Manifest.read(read)
        saved = self.manifest.inventory
        if clone:
            self.inventory = image_tags.for_clone(clone, saved)
        else:
            self.inventory = image_tags.for_restore(application, saved, is_trusted)
        if not self._is_consistent():
            option = "--from-backup" if clone else "--snapshot"
            raise Failed(f"backup {self.backup.id[:8]} does not match its manifest; choose another with {option}")

    def _is_consistent(self) -> bool:
        """Return whether the inventory matches the backup's contents. The cluster checks only the inventory."""
        inventory = self.inventory
        part_tags = {tag for part in self.backup.parts for tag in part.tags}
        return (
            {volume for group in inventory.volumes.values() for volume in group} == self.backup.volumes.keys()
            and set(inventory.secrets) == self.manifest.secrets.keys()
            and set(inventory.files) == self.manifest.files.keys()
            and all(image.blobs and catalog.image_tag(image.digest) in part_tags for image in inventory.images)
        )

    def push_images(self, session: PatientSession) -> None:
        """Store the backup's images in the cluster."""
        ids_by_tag = {tag: part.id for part in self.backup.parts for tag in part.tags}
        for image in self.inventory.images:
            tag = answer(session, verbs.IMAGE_TAG(image.digest, image.tag), str)
            logger.info("restoring the image %s", tag)
            with repository.opened_dump(ids_by_tag[catalog.image_tag(image.digest)]) as read:
                push(session, SavedImage(image, read), tag, "", shows_progress=False)
