"""Gives a clone its own copies of secrets and shipped files.  They are encrypted again for their new names."""

from __future__ import annotations

from collections.abc import Iterable

from brain import commands
from fleet.apps.clones.renaming import name_in_clone
from fleet.files.privacy import key_of_piece
from fleet.files.records import ARCHIVES, SECRET_VERSIONS, ArchiveRecord, Offer, piece_key
from fleet.records import SECRETS, key_of
from fleet.unitfile import secrets
from kernel.errors import Failed

from ....secret_keys import Decrypt, Encrypt, readable_piece
from ..._state.secrets import KEYS_S, keys_actor
from ...call import Call
from ...verbs.app_clone import Clone
from ...verbs.file import OfferArguments, PutArguments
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
