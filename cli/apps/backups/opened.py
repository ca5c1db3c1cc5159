"""Opens a backup of an application, for a restore or a clone."""

from __future__ import annotations

import logging

from actors.operator.verbs import app_backup as verbs
from fleet.apps.backups import catalog, image_tags
from fleet.apps.backups.manifest import Manifest
from kernel.errors import Failed
from runners.backup import repository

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
        self.inventory = (
            image_tags.for_clone(clone, saved) if clone else image_tags.for_restore(application, saved, is_trusted)
        )
        if not self._is_consistent():
            option = "--from-backup" if clone else "--snapshot"
            raise Failed(f"backup {self.backup.id[:8]} does not match its manifest; choose another with {option}")

    def _is_consistent(self) -> bool:
        """Whether the inventory, which the cluster checks, names what was shown and what will be stored."""
        saved, tags = self.inventory, {tag for one in self.backup.parts for tag in one.tags}
        return (
            {volume for group in saved.volumes.values() for volume in group} == self.backup.volumes.keys()
            and set(saved.secrets) == self.manifest.secrets.keys()
            and set(saved.files) == self.manifest.files.keys()
            and all(image.blobs and catalog.image_tag(image.digest) in tags for image in saved.images)
        )

    def push_images(self, session: PatientSession) -> None:
        """Store the backup's images in the cluster."""
        snapshots = {tag: one.id for one in self.backup.parts for tag in one.tags}
        for image in self.inventory.images:
            tag = answer(session, verbs.IMAGE_TAG(image.digest, image.tag), str)
            logger.info("restoring the image %s", tag)
            with repository.opened_dump(snapshots[catalog.image_tag(image.digest)]) as read:
                push(session, SavedImage(image, read), tag, "", shows_progress=False)
