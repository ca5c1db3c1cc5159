"""Stores the files that are shipped with units.

1. :func:`offer` reserves room for an archive, and tells the client which pieces are missing.
2. :func:`put` stores each of them.
3. ``argosy/control/state/shipped_files.py`` lets a unit file name the archive only if it is complete.

A crash leaves an archive that no unit names. A repeated command sends only the rest, and otherwise the archive is
removed after ``GRACE_S``.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from actors.operator.verbs.file import OfferArguments, PutArguments
from actors.secret_keys import EncryptPiece, readable_piece
from argosy_core.rules.apps.project import ProjectError, check_name
from argosy_core.rules.cluster.keyring import SecretError
from argosy_core.rules.files import archive
from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX, PIECE_BYTES
from argosy_core.rules.files.privacy import key_of_piece
from argosy_core.rules.files.records import (
    ARCHIVES,
    CLUSTER_BYTES_MAX,
    COUNTED_BYTES_MIN,
    GRACE_S,
    LAST_OFFER,
    OWNER_BYTES_MAX,
    PIECES,
    ArchiveRecord,
    piece_key,
    version_in,
)
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile import names
from argosy_core.rules.unitfile.directives import files
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest, Failed

from ...access import Forbidden
from ...call import Call
from ...state.secrets import KEYS_S, keys_actor

#: Attempts to store an offer while others are stored.
ATTEMPTS_MAX = 20


async def offer(call: Call, args: OfferArguments) -> list[int]:
    """Reserve room for an archive and keep it for a while. Return the numbers of the pieces that are missing."""
    await _check_owner(call, args.owner)
    if not 0 < args.size <= ARCHIVE_BYTES_MAX:
        raise BadRequest(f"archive_bytes_max: a shipped file or folder has at most {format_size(ARCHIVE_BYTES_MAX)}")
    is_whole = len(args.hashes) == args.size // PIECE_BYTES + 1
    if not is_whole or not all(re.fullmatch("[0-9a-f]{64}", piece_hash) for piece_hash in args.hashes):
        raise BadRequest(f"hashes: expected the SHA-256 of each piece of {PIECE_BYTES} bytes, and of the rest")
    version = f"{args.owner}/{archive.digest_of(args.size, args.hashes)}"
    key = key_of(ARCHIVES, version)
    record = ArchiveRecord(round(call.wall(), 3), args.size, tuple(args.hashes))

    keys = [piece_key(version, number) for number in range(len(args.hashes))]

    def read(store: Store) -> tuple[Item | None, int, list[Item | None]]:
        item = store.live.get(key)
        last_offer = store.live.get(LAST_OFFER)
        if item is None:
            _check_room(store, args.owner, args.size)
        return item, last_offer.mod if last_offer is not None else 0, [store.live.get(place) for place in keys]

    if args.is_private:
        await _encrypt_stored(call, args.owner, {f"{args.owner}/{digest}" for digest in args.public})
    for _ in range(ATTEMPTS_MAX):
        item, last_offer, pieces = await call.read(read)
        missing = [n for n, piece in enumerate(pieces) if not await _is_kept(call, keys[n], piece, args.is_private)]
        if item is not None and ArchiveRecord.load(item.value).is_fresh(call.wall()):
            return missing
        guard = (
            commands.modified_at(key, item.mod) if item is not None else commands.modified_at(LAST_OFFER, last_offer)
        )
        if await call.transaction([guard], [commands.put(key, record.dump()), commands.put(LAST_OFFER, b"")]):
            return missing
    raise Failed("too many files are being shipped right now; try again")


async def _encrypt_stored(call: Call, owner: str, public: Collection[str]) -> None:
    """Encrypt the pieces that an owner has in the clear, except for those of some versions."""
    prefix = key_of(PIECES, owner, "")
    for key, item in await call.read(lambda store: list(store.range(prefix, prefix_end(prefix)))):
        if not key_of_piece(item.value) and version_in(key) not in public:
            value = await call.ask(keys_actor(call), EncryptPiece(key, item.value), KEYS_S)
            await call.transaction([commands.modified_at(key, item.mod)], [commands.put(key, value)])


async def _is_kept(call: Call, key: bytes, piece: Item | None, is_private: bool) -> bool:
    """Whether a piece is stored and readable, and encrypted if it is private."""
    if piece is None:
        return False
    if not key_of_piece(piece.value):
        return not is_private
    try:
        await readable_piece(call.actor, key, piece.value)
    except SecretError:
        return False
    return True


async def put(call: Call, args: PutArguments) -> None:
    """Store a piece of an archive that was offered."""
    expired = "the upload is unknown or has expired; repeat the command"
    version = f"{args.owner}/{args.digest}"
    archive_key = key_of(ARCHIVES, version)
    item = await call.read(lambda store: store.live.get(archive_key))
    if item is None:
        raise Failed(expired)
    record = ArchiveRecord.load(item.value)
    size = min(PIECE_BYTES, record.size - args.number * PIECE_BYTES)
    is_expected = 0 <= args.number < len(record.hashes) and len(args.data) == size
    if not is_expected or archive.hash_of(args.data) != record.hashes[args.number]:
        raise BadRequest(f"chunk {args.number} of the upload does not match its announced checksum")
    key = piece_key(version, args.number)
    value = args.data
    # Data that looks encrypted is encrypted too, so that no reader has to guess.
    if args.is_private or key_of_piece(value):
        value = await call.ask(keys_actor(call), EncryptPiece(key, value), KEYS_S)
    if not await call.transaction([commands.created_at(archive_key, item.create)], [commands.put(key, value)]):
        raise Failed(expired)


async def _check_owner(call: Call, owner: str) -> None:
    """Raise an error unless ``owner`` names an application, or a unit for which the caller may ship files."""
    await call.fleet.wait_until_ready()
    if "." not in owner:
        try:
            check_name(owner)
        except ProjectError as error:
            raise BadRequest(str(error)) from None
    elif names.parse(owner).full != owner or not files.is_owner(owner):
        raise BadRequest(f"owner {owner!r:.80}: expected the full name of a unit")
    elif call.keeps_rights and not call.fleet.stored_units().source(owner):
        raise Forbidden(f"{owner} is new: an administrator must submit its first file")


def _check_room(store: Store, owner: str, size: int) -> None:
    """Raise :class:`Failed` if another archive of this size would exceed the limit of its owner or of the cluster."""
    for prefix, limit, text in (
        (key_of(ARCHIVES, owner, ""), OWNER_BYTES_MAX, f"owner_bytes_max: the shipped files of {owner}"),
        (ARCHIVES, CLUSTER_BYTES_MAX, "cluster_bytes_max: the shipped files of a cluster"),
    ):
        sizes = [size, *(ArchiveRecord.load(item.value).size for _, item in store.range(prefix, prefix_end(prefix)))]
        if sum(max(archive_size, COUNTED_BYTES_MIN) for archive_size in sizes) > limit:
            raise Failed(
                f"{text} have at most {format_size(limit)} in all kept versions; put large files into an image, or "
                f"destroy units (what no unit names is removed within {GRACE_S / 60 + 1:.0f} minutes)"
            )
