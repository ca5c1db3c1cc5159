"""Commands about releases: what is published, whose signatures count, and how a release is rolled out."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, TypeVar

from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import replace

from brain.store import Item, Store, prefix_end
from fleet.records import (
    ALIVE,
    RELEASES,
    ROLLOUTS_OF_RELEASES,
    TRUST,
    UPDATE_POLICY,
    UPDATES,
    ReleaseRollout,
    key_of,
    name_in,
)
from fleet.updates import policy as update_policy
from fleet.updates import release, waves
from fleet.updates.policy import Policy
from fleet.updates.release import Envelope, ReleaseError, Trust
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports import Slots

from ...update.mirror import updates_of
from ...update.releases import CHANNEL, release_key, sequence_in, trust_key
from ...update.updater import ReadRecord
from ..call import Call, plain
from ..verbs import release as release_verbs
from ..verbs.release import (
    ChannelArguments,
    ForgetArguments,
    ForgetOnHostArguments,
    ManifestArguments,
    PieceNames,
    Pieces,
    PolicyArguments,
    PublishArguments,
    ReleaseRolloutArguments,
    StateArguments,
    TrustArguments,
)

T = TypeVar("T")
#: Pieces of one question, and releases that a channel keeps.
PIECES_MAX, RELEASES_KEPT = 64, 20


@contextmanager
def _release_checked() -> Iterator[None]:
    """A release, or a piece of one, that is not accepted is the caller's mistake."""
    try:
        yield
    except ReleaseError as error:
        raise BadRequest(f"{error.code}: {error}") from None
    except ValueError as error:
        raise BadRequest(str(error)) from None


# -- pieces of releases on one machine -----------------------------------------------------------------


async def _in_slots(call: Call, work: Callable[[Slots], T]) -> T:
    """Do something with the slots of this machine."""
    slots = call.host.ports.slots
    if slots is None:
        raise Failed(f"{call.fleet.machine_name(call.host.machine)} has no slots: it keeps no releases")
    with _release_checked():
        result: T = await call.actor.outcome(lambda done: slots.call(lambda: work(slots), done))
    return result


async def read_pieces(call: Call, args: PieceNames) -> dict[str, dict[str, bytes]]:
    """The pieces that this machine has."""
    if len(args.names) > PIECES_MAX:
        raise BadRequest(f"pieces_max: {PIECES_MAX}")

    def read(slots: Slots) -> dict[str, bytes]:
        found = {name: slots.chunks.get(name) for name in args.names}
        return {name: data for name, data in found.items() if data is not None}

    return {"chunks": await _in_slots(call, read)}


async def put_pieces(call: Call, args: Pieces) -> int:
    """Keep pieces on this machine, from which others fetch them."""
    if len(args.pieces) > PIECES_MAX:
        raise BadRequest(f"pieces_max: {PIECES_MAX}")

    def keep(slots: Slots) -> int:
        for name, data in args.pieces.items():
            slots.chunks.put(name, data)
        return len(args.pieces)

    return await _in_slots(call, keep)


async def missing_pieces(call: Call, args: ManifestArguments) -> list[str]:
    """The pieces of an image that this machine lacks; the manifest alone if that is missing."""
    return await _in_slots(call, lambda slots: slots.missing(args.manifest))


# -- trust ---------------------------------------------------------------------------------------------


async def _read_trust(call: Call) -> tuple[Trust | None, int]:
    """The published keys, and their revision."""
    item: Item | None = await call.read(lambda store: store.live.get(TRUST))
    if item is None:
        return None, 0
    return release.trust(release.envelope(json.loads(item.value)).signed), item.mod


async def trust(call: Call, args: TrustArguments) -> Trust | None:
    """Show whose signatures count, or change it; only the present keys may change it."""
    old, revision = await _read_trust(call)
    if args.envelope is None:
        return old
    with _release_checked():
        if old is None:
            new = release.trust(args.envelope.signed)
            release.check_signatures(args.envelope, new)
        else:
            new = release.rotate(old, args.envelope)
    stored = args.envelope.dump()
    steps = [["put", TRUST, stored], ["put", trust_key(new.version), stored]]
    if not await call.transaction([[TRUST, "mod", "=", revision]], steps):
        raise Failed("somebody else is changing the keys")
    return new


# -- channels ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Channel:
    """A channel, as it is stored."""

    name: str
    releases: dict[int, Envelope]  # by sequence
    rollout: ReleaseRollout | None
    revision: int  # of the rollout


async def _read_channel(call: Call, args: ChannelArguments) -> _Channel:
    name = args.channel or CHANNEL
    if not release.is_channel(name):
        raise BadRequest(f"--channel {name!r}: {release.CHANNEL_FORM}")
    prefix, key = key_of(RELEASES, name, ""), key_of(ROLLOUTS_OF_RELEASES, name)

    def read(store: Store) -> tuple[list[tuple[bytes, Item]], Item | None]:
        return list(store.range(prefix, prefix_end(prefix))), store.live.get(key)

    found, rollout = await call.read(read)
    releases = {sequence_in(key): release.envelope(json.loads(item.value)) for key, item in found}
    if rollout is None:
        return _Channel(name, releases, None, 0)
    return _Channel(name, releases, ReleaseRollout.load(rollout.value), rollout.mod)


class PublishedRelease(Struct):
    """A release that is offered in a channel."""

    channel: str
    version: str
    sequence: int


async def publish(call: Call, args: PublishArguments) -> PublishedRelease:
    """Offer a release in a channel: it must be signed by trusted keys, and newer than all before it."""
    channel = await _read_channel(call, args)
    trusted, _ = await _read_trust(call)
    with _release_checked():
        made = release.verified(args.envelope, trusted)
        if call.wall() >= made.expires:
            raise ReleaseError("expired", f"version {made.version} expired")
    missing = await _in_slots(call, lambda slots: slots.missing(made.manifest))
    if missing:  # machines could not fetch it
        raise BadRequest(
            f"{len(missing)} pieces of version {made.version} are missing on this machine: send them first"
        )
    same, newest = channel.releases.get(made.sequence), max(channel.releases, default=0)
    if same is not None and same.signed["manifest"] != made.manifest:
        raise BadRequest(f"sequence {made.sequence} is taken in channel {channel.name}")
    if newest > made.sequence:
        raise BadRequest(f"channel {channel.name} has a newer release already: sequence {newest}")
    kept = sorted({*channel.releases, made.sequence})[-RELEASES_KEPT:]
    gone = [["delete", release_key(channel.name, sequence)] for sequence in channel.releases if sequence not in kept]
    key = release_key(channel.name, made.sequence)
    guard = [key, "create", "=" if same is None else "!=", 0]
    if not await call.transaction([guard], [["put", key, args.envelope.dump()], *gone]):
        raise Failed(f"somebody else is publishing sequence {made.sequence}")
    return PublishedRelease(channel.name, made.version, made.sequence)


class ReleaseRow(Struct):
    """A release in a listing; ``rollout``: whether it is the one that machines shall install."""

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
    channel, now = await _read_channel(call, args), call.wall()
    wanted = channel.rollout.sequence if channel.rollout is not None else 0
    statements = {sequence: envelope.signed for sequence, envelope in channel.releases.items()}
    return [
        ReleaseRow(
            channel=channel.name,
            version=made["version"],
            sequence=sequence,
            floor=made["floor"],
            bytes=made["size"],
            manifest=made["manifest"],
            created=made["created"],
            expires=made["expires"],
            expired=now >= made["expires"],
            rollout=sequence == wanted,
        )
        for sequence, made in sorted(statements.items(), reverse=True)
    ]


# -- rollouts ------------------------------------------------------------------------------------------


async def roll_out(call: Call, args: ReleaseRolloutArguments) -> dict[str, Any]:
    """Bring a published version to the machines of a channel, wave after wave."""
    try:
        plan = waves.plan({name: value for name, value in args.plan.items() if value is not None})
    except ValueError as error:
        raise BadRequest(f"the plan of a rollout: {error}") from None
    channel = await _read_channel(call, args)
    named = [sequence for sequence, made in channel.releases.items() if made.signed["version"] == args.version]
    if not named:
        raise Missing(f"no version {args.version} is published in channel {channel.name}")
    sequence = max(named)
    if call.wall() >= channel.releases[sequence].signed["expires"]:
        raise Failed(f"version {args.version} expired: no machine would install it")
    rollout = ReleaseRollout(sequence, args.version, plain(plan), "running", "", round(call.wall(), 3))
    return await _put_rollout(call, channel, rollout)


async def _put_rollout(call: Call, channel: _Channel, rollout: ReleaseRollout) -> dict[str, Any]:
    key = key_of(ROLLOUTS_OF_RELEASES, channel.name)
    if not await call.transaction([[key, "mod", "=", channel.revision]], [["put", key, rollout.dump()]]):
        raise Failed("somebody else is changing this rollout")
    return {"channel": channel.name, **plain(rollout)}


async def pause(call: Call, args: StateArguments) -> dict[str, Any]:
    """Let no other machine begin."""
    return await _set_state(call, args, "paused", ("running",))


async def halt(call: Call, args: StateArguments) -> dict[str, Any]:
    """Let no other machine reboot."""
    return await _set_state(call, args, "halted", ("running", "paused"))


async def resume(call: Call, args: StateArguments) -> dict[str, Any]:
    """Continue a rollout; failures until now no longer halt it."""
    return await _set_state(call, args, "running", ("paused", "halted"))


async def _set_state(call: Call, args: StateArguments, state: str, allowed: tuple[str, ...]) -> dict[str, Any]:
    channel = await _read_channel(call, args)
    rollout = channel.rollout
    if rollout is None:
        raise Missing(f"nothing is being rolled out in channel {channel.name}")
    if rollout.state not in allowed:
        raise Failed(f"the rollout of {rollout.version} is {rollout.state}")
    if state == "running":
        failed = {
            machine
            for machine, status in updates_of(channel.name, call.fleet.items(UPDATES)).items()
            if any(one.result == "failed" and one.version == rollout.version for one in status.results.values())
        }
        rollout = replace(rollout, state=state, reason="", seen=tuple(sorted({*rollout.seen, *failed})))
    else:
        rollout = replace(rollout, state=state, reason=args.reason or "an operator asked for it")
    return await _put_rollout(call, channel, rollout)


class MachineRow(Struct):
    """Where a machine is with its updates; ``failed``: versions that did not work on it."""

    machine: str
    version: str
    slot: str
    state: str
    reason: str
    alive: bool
    failed: list[str]


class ChannelStatus(Struct):
    """A channel with its rollout, and what that waits for."""

    channel: str
    rollout: ReleaseRollout | None
    machines: list[MachineRow]
    verdict: str | UnsetType = UNSET
    halted: bool | UnsetType = UNSET


async def status(call: Call, args: ChannelArguments) -> ChannelStatus:
    """The rollout of a channel, and where each of its machines is."""
    channel = await _read_channel(call, args)
    updates = updates_of(channel.name, call.fleet.items(UPDATES))
    alive = {name_in(ALIVE, key) for key in call.fleet.items(ALIVE)}
    rows = [
        MachineRow(
            machine=known.name,
            version=known.version,
            slot=known.slot,
            state=known.state,
            reason=known.reason,
            alive=machine in alive,
            failed=sorted(result.version for result in known.results.values() if result.result == "failed"),
        )
        for machine, known in updates.items()
    ]
    answer = ChannelStatus(channel.name, channel.rollout, sorted(rows, key=lambda row: row.machine))
    rollout = channel.rollout
    if rollout is not None and rollout.sequence in channel.releases:
        try:
            target = release.statement(channel.releases[rollout.sequence].signed)
        except ReleaseError as error:  # another program stored it
            answer.verdict, answer.halted = f"no machine installs it: {error}", True
        else:
            verdict = waves.verdict_of(rollout, target, updates, alive, call.wall())
            answer.verdict = verdict.halted or verdict.reason
            answer.halted = bool(verdict.halted) or rollout.state == "halted"
    return answer


# -- rules, and versions that did not work -------------------------------------------------------------------


async def policy(call: Call, args: PolicyArguments) -> Policy:
    """Show or change when machines may reboot, and how long the steps may take; what is not given stays."""
    item: Item | None = await call.read(lambda store: store.live.get(UPDATE_POLICY))
    known = json.loads(item.value) if item is not None else {}
    given = {name: value for name, value in args.policy.items() if value is not None}
    try:
        made = update_policy.policy({**known, **given})
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if given:
        await call.change(["put", UPDATE_POLICY, made.dump()])
    return made


async def forget_on_host(call: Call, args: ForgetOnHostArguments) -> bool:
    """Let this machine install again what did not work on it."""
    await _in_slots(call, lambda slots: slots.change_record(lambda record: record.forget_bad(args.manifest)))
    updater = call.actor.system.find("updater")
    if updater is not None:
        updater.offer(ReadRecord())
    return True


async def forget(call: Call, args: ForgetArguments) -> Any:
    """Let a machine install again what did not work on it."""
    machine = call.fleet.find_machine(args.machine)
    return await call.on(machine, release_verbs.FORGET_BAD_HERE(args.manifest))
