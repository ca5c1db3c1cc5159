"""The handlers with which a backup keeps its images in the engines, and has older ones give way."""

from __future__ import annotations

import hashlib

from actors.operator.verbs.backups.app_backup import KeepImagesArguments, MakeRoomArguments
from actors.volume_worker import ROOM_S, MakeRoom, Workers
from argosy_core.rules.backups.kept_images import BACKUP_IMAGES, KeptImages
from argosy_core.rules.images import names
from argosy_core.rules.images.usage import images_in
from argosy_core.rules.records import key_of
from argosy_core.store import commands

from ...call import Call
from ...state.app_records import contents
from ...state.volumes import all_copies


async def keep(call: Call, args: KeepImagesArguments) -> None:
    """Record the images of the releases that have backups. A backup holds its pushed images itself."""
    images_by_release = {}
    for release in args.releases:
        images = (image for text in contents(call.fleet, args.name, release).texts() for image in images_in(text))
        images_by_release[release] = {image for image in images if not names.pushed_digest(image)}
    key = key_of(BACKUP_IMAGES, args.name)
    item = await call.read(lambda store: store.live.get(key))
    before = KeptImages.load(item.value) if item is not None else KeptImages()
    after = before.updated(hashlib.sha256(args.repository.encode()).hexdigest()[:8], images_by_release)
    if after != before:  # After a conflict, the next backup makes up for this.
        guard = commands.modified_at(key, item.mod if item is not None else 0)
        await call.transaction([guard], [commands.put(key, after.dump())])


async def make_room(call: Call, args: MakeRoomArguments) -> bool:
    """Have the volumes' machines remove old images until a copy fits. Return whether any was removed."""
    workers = Workers(call.actor, call.host.router, call.host.machine)
    has_removed = False
    for volume, machine in all_copies(call.fleet):
        if volume in args.volumes and call.fleet.is_alive(machine):
            has_removed |= await workers.ask(machine, MakeRoom(volume), bool, ROOM_S)
    return has_removed
