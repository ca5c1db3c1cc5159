"""Commands about releases: the keys whose signatures are trusted, and the releases published in each channel."""

from __future__ import annotations

import json
from dataclasses import dataclass

from msgspec import Struct

from actors.operator.verbs.release import ChannelArguments, PublishArguments, TrustArguments
from actors.update.releases import CHANNEL, release_key, sequence_in, trust_key
from argosy_core.rules.records import RELEASES, ROLLOUTS_OF_RELEASES, TRUST, ReleaseRollout, key_of
from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import Envelope, ReleaseError, Trust
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest, Failed

from ...call import Call
from .release_chunks import release_checked, with_slots

#: The number of releases that a channel keeps.
RELEASES_KEPT = 20


# -- trust ---------------------------------------------------------------------------------------------


async def _read_trust(call: Call) -> tuple[Trust | None, int]:
    """The published keys, and their revision."""
    item: Item | None = await call.read(lambda store: store.live.get(TRUST))
    if item is None:
        return None, 0
    return release.trust(release.envelope(json.loads(item.value)).signed), item.mod


async def trust(call: Call, args: TrustArguments) -> Trust | None:
    """Show or replace the trusted signing keys; a change must be signed with the current ones."""
    old, revision = await _read_trust(call)
    if args.envelope is None:
        return old
    with release_checked():
        if old is None:
            new = release.trust(args.envelope.signed)
            release.check_signatures(args.envelope, new)
        else:
            new = release.rotate(old, args.envelope)
    stored = args.envelope.dump()
    steps = [commands.put(TRUST, stored), commands.put(trust_key(new.version), stored)]
    if not await call.transaction([commands.modified_at(TRUST, revision)], steps):
        raise Failed("the trusted keys were changed concurrently; try again")
    return new


# -- channels ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Channel:
    """A channel, as it is stored."""

    name: str
    releases: dict[int, Envelope]  # by sequence
    rollout: ReleaseRollout | None
    revision: int  # of the rollout


async def read_channel(call: Call, args: ChannelArguments) -> Channel:
    """The channel that a command names, from a linearizable read."""
    name = args.channel or CHANNEL
    if not release.is_channel(name):
        raise BadRequest(f"--channel {name!r}: {release.CHANNEL_FORM}")
    prefix = key_of(RELEASES, name, "")
    key = key_of(ROLLOUTS_OF_RELEASES, name)

    def read(store: Store) -> tuple[list[tuple[bytes, Item]], Item | None]:
        return list(store.range(prefix, prefix_end(prefix))), store.live.get(key)

    found, rollout = await call.read(read)
    releases = {sequence_in(key): release.envelope(json.loads(item.value)) for key, item in found}
    if rollout is None:
        return Channel(name, releases, None, 0)
    return Channel(name, releases, ReleaseRollout.load(rollout.value), rollout.mod)


class PublishedRelease(Struct):
    """A release that was published in a channel."""

    channel: str
    version: str
    sequence: int


async def publish(call: Call, args: PublishArguments) -> PublishedRelease:
    """Publish a release in a channel: it must be signed by trusted keys, and newer than all earlier ones."""
    channel = await read_channel(call, args)
    trusted, _ = await _read_trust(call)
    with release_checked():
        statement = release.verified(args.envelope, trusted)
        if call.wall() >= statement.expires:
            raise ReleaseError("expired", f"version {statement.version} expired")
    missing = await with_slots(call, lambda slots: slots.missing(statement.manifest))
    if missing:  # machines could not fetch it
        raise BadRequest(
            f"{len(missing)} pieces of version {statement.version} are missing on this machine: send them first"
        )
    same = channel.releases.get(statement.sequence)
    newest = max(channel.releases, default=0)
    if same is not None and same.signed["manifest"] != statement.manifest:
        raise BadRequest(f"sequence {statement.sequence} is taken in channel {channel.name}")
    if newest > statement.sequence:
        raise BadRequest(f"channel {channel.name} has a newer release already: sequence {newest}")
    kept = sorted({*channel.releases, statement.sequence})[-RELEASES_KEPT:]
    pruned = [
        commands.delete(release_key(channel.name, sequence)) for sequence in channel.releases if sequence not in kept
    ]
    key = release_key(channel.name, statement.sequence)
    guard = commands.compare(key, "create", "=" if same is None else "!=", 0)
    if not await call.transaction([guard], [commands.put(key, args.envelope.dump()), *pruned]):
        raise Failed(f"sequence {statement.sequence} was published concurrently")
    return PublishedRelease(channel.name, statement.version, statement.sequence)


class ReleaseRow(Struct):
    """A release in a listing; ``rollout``: whether it is the target of the channel's rollout."""

    channel: str
    version: str
    sequence: int
    floor: int
    bytes: int
    manifest: str
    created: int
    expires: int
    expired: bool
    rollout: bool


async def list_releases(call: Call, args: ChannelArguments) -> list[ReleaseRow]:
    """The releases of a channel, the newest first."""
    channel = await read_channel(call, args)
    now = call.wall()
    wanted = channel.rollout.sequence if channel.rollout is not None else 0
    statements = {sequence: envelope.signed for sequence, envelope in channel.releases.items()}
    return [
        ReleaseRow(
            channel=channel.name,
            version=statement["version"],
            sequence=sequence,
            floor=statement["floor"],
            bytes=statement["size"],
            manifest=statement["manifest"],
            created=statement["created"],
            expires=statement["expires"],
            expired=now >= statement["expires"],
            rollout=sequence == wanted,
        )
        for sequence, statement in sorted(statements.items(), reverse=True)
    ]
