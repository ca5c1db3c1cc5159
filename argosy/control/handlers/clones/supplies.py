"""Gives a clone its own secrets, shipped files and tags.  Copies are encrypted again for their new names."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from actors.operator.verbs.apps.clone import Clone
from actors.operator.verbs.file import OfferArguments, PutArguments
from actors.secret_keys import Decrypt, Encrypt, readable_piece
from argosy_core.rules.apps.clones.renaming import name_in_clone
from argosy_core.rules.apps.project import image_prefix
from argosy_core.rules.backups.manifest import Image
from argosy_core.rules.files.privacy import key_of_piece
from argosy_core.rules.files.records import ARCHIVES, SECRET_VERSIONS, ArchiveRecord, Offer, piece_key
from argosy_core.rules.images import names as image_names
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord, TagRecord
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile import secrets
from argosy_core.store import commands
from kernel.errors import Failed

from ...call import Call
from ...changes.edits import EDIT_TRIES
from ...state.secrets import KEYS_S, keys_actor
from ..deployment import shipped
from .records import update


async def copy_supplies(call: Call, clone: Clone, secret_names: Iterable[str], files: Iterable[str]) -> None:
    """Copy secrets and files, by their stored names.  The release reports those that do not exist."""
    for name in sorted(secret_names):
        if not secrets.is_login(name) and (stored := await _value(call, key_of(SECRETS, name))) is not None:
            values = await call.ask(keys_actor(call), Decrypt({name: stored}), KEYS_S)
            await put_secret(call, clone, name, values[name])
    for version in sorted(files):
        if (stored := await _value(call, key_of(ARCHIVES, version))) is not None:
            await _copy_file(call, clone.name, version, ArchiveRecord.load(stored))


async def copy_tags(call: Call, clone: Clone, images: Iterable[Image]) -> None:
    """Give a clone its own tags for the images of its release that are still the newest of its source.

    A client that builds one of them again then need not export it from its engine to learn its digest.
    """
    for image in images:
        if image_names.application_of(image.tag) == clone.record.source:
            await _copy_tag(call, clone, image)


async def _copy_tag(call: Call, clone: Clone, image: Image) -> None:
    """It only saves time, so it gives up if the image keeps changing."""
    own = image_prefix(clone.name) + image.tag.removeprefix(image_prefix(clone.record.source))
    key = key_of(IMAGES, image.digest)
    for _ in range(EDIT_TRIES):
        tag, item = await call.read(lambda store: (store.live.get(key_of(TAGS, image.tag)), store.live.get(key)))
        if tag is None or item is None or TagRecord.load(tag.value).digest != image.digest:
            return
        record = ImageRecord.load(item.value)
        shared = replace(record, applications=tuple(sorted({*record.applications, clone.name})))
        steps = [commands.put(key, shared.dump()), commands.put(key_of(TAGS, own), tag.value)]
        if await call.transaction([commands.modified_at(key, item.mod)], steps):
            return


async def put_secret(call: Call, clone: Clone, original: str, value: bytes) -> None:
    """Store the clone's copy of a secret, or of a version of one."""
    name = name_in_clone(clone.record.source, clone.name, original)
    steps = [commands.put(key_of(SECRETS, name), await call.ask(keys_actor(call), Encrypt(name, value), KEYS_S))]
    if secrets.is_version(name):
        steps.append(commands.put(key_of(SECRET_VERSIONS, name), Offer(round(call.wall(), 3)).dump()))
    await update(call, clone, steps=steps)


async def _copy_file(call: Call, clone: str, version: str, record: ArchiveRecord) -> None:
    for number in await shipped.offer(call, OfferArguments(clone, record.size, list(record.hashes))):
        if (stored := await _value(call, key := piece_key(version, number))) is None:
            raise Failed(f"the shipped file {version} is incomplete")
        data = await readable_piece(call.actor, key, stored)
        digest = version.partition("/")[2]
        await shipped.put(call, PutArguments(clone, digest, number, data, is_private=bool(key_of_piece(stored))))


async def _value(call: Call, key: bytes) -> bytes | None:
    item = await call.read(lambda store: store.live.get(key))
    return item.value if item is not None else None
