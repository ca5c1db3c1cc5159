"""Commands that start, steer and show the rollout of a release."""

from __future__ import annotations

from typing import Any

from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import replace

from actors.leader.updates.standings import ask_standings
from actors.operator.verbs.release import ChannelArguments, ReleaseRolloutArguments, StateArguments
from actors.update.mirror import updates_of
from argosy_core.rules.records import ALIVE, ROLLOUTS_OF_RELEASES, UPDATES, ReleaseRollout, key_of, name_in
from argosy_core.rules.updates import ceph_change, release, waves
from argosy_core.rules.updates.order import canary_first
from argosy_core.rules.updates.release import ReleaseError
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call, plain
from .release_checks import refuse_other_argosy, refuse_other_ceph
from .releases import Channel, read_channel

#: The most machines after the canaries whose order is stored.
_FOLLOWERS_MAX = 100


async def roll_out(call: Call, args: ReleaseRolloutArguments) -> dict[str, Any]:
    """Start the rollout of a published version to the machines of a channel, in waves."""
    try:
        plan = waves.plan({name: value for name, value in args.plan.items() if value is not None})
    except ValueError as error:
        raise BadRequest(f"the plan of a rollout: {error}") from None
    channel = await read_channel(call, args)
    named = [sequence for sequence, envelope in channel.releases.items() if envelope.signed["version"] == args.version]
    if not named:
        raise Missing(f"no version {args.version} is published in channel {channel.name}")
    sequence = max(named)
    if call.wall() >= channel.releases[sequence].signed["expires"]:
        raise Failed(f"version {args.version} expired: no machine would install it")
    await refuse_other_argosy(call, channel, sequence)
    if not args.upgrade_ceph:
        await refuse_other_ceph(call, channel, sequence)
    elif plan.failures_max > 1:
        raise BadRequest(ceph_change.HALTS_AT_ONCE)
    rollout = ReleaseRollout(sequence, args.version, plain(plan), "running", "", round(call.wall(), 3))
    first = await _first_machines(call, channel, args.version, plan)
    return await _put_rollout(call, channel, replace(rollout, first=first))


async def _first_machines(call: Call, channel: Channel, version: str, plan: waves.Plan) -> tuple[str, ...]:
    """Return the canaries and their followers, unless they are the usual ones."""
    usual = waves.order(list(updates_of(channel.name, call.fleet.items(UPDATES))), version)
    standings = await ask_standings(call.actor)
    alive = [machine for machine in usual if machine in standings]
    ordered = canary_first(alive, standings, max(plan.canaries, 1))
    if ordered == alive:
        return ()
    return tuple(ordered[: plan.canaries + _FOLLOWERS_MAX])


async def _put_rollout(call: Call, channel: Channel, rollout: ReleaseRollout) -> dict[str, Any]:
    key = key_of(ROLLOUTS_OF_RELEASES, channel.name)
    if not await call.transaction([commands.modified_at(key, channel.revision)], [commands.put(key, rollout.dump())]):
        raise Failed("the rollout was changed concurrently; try again")
    return {"channel": channel.name, **plain(rollout)}


async def pause(call: Call, args: StateArguments) -> dict[str, Any]:
    """Pause a rollout: no further machine starts its update."""
    return await _set_state(call, args, "paused", ("running",))


async def halt(call: Call, args: StateArguments) -> dict[str, Any]:
    """Halt a rollout: no further machine reboots."""
    return await _set_state(call, args, "halted", ("running", "paused"))


async def resume(call: Call, args: StateArguments) -> dict[str, Any]:
    """Continue a rollout; earlier failures no longer halt it."""
    return await _set_state(call, args, "running", ("paused", "halted"))


async def _set_state(call: Call, args: StateArguments, state: str, allowed: tuple[str, ...]) -> dict[str, Any]:
    channel = await read_channel(call, args)
    rollout = channel.rollout
    if rollout is None:
        raise Missing(f"nothing is being rolled out in channel {channel.name}")
    failed = {
        machine
        for machine, status in updates_of(channel.name, call.fleet.items(UPDATES)).items()
        if any(one.result == "failed" and one.version == rollout.version for one in status.results.values())
    }
    # A rollout that failures have halted is still stored as running.
    acknowledges_failure = state == "running" and not failed.issubset(rollout.seen)
    if rollout.state not in allowed and not acknowledges_failure:
        raise Failed(f"the rollout of {rollout.version} is {rollout.state}")
    if state == "running":
        rollout = replace(rollout, state=state, reason="", seen=tuple(sorted({*rollout.seen, *failed})))
    else:
        rollout = replace(rollout, state=state, reason=args.reason or "an operator asked for it")
    return await _put_rollout(call, channel, rollout)


class MachineRow(Struct):
    """The update status of a machine; ``failed``: the versions that failed on it."""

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
    """The rollout of a channel, and the update status of each of its machines."""
    channel = await read_channel(call, args)
    await call.fleet.wait_until_ready()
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
            answer.verdict = f"no machine installs it: {error}"
            answer.halted = True
        else:
            verdict = waves.verdict_of(rollout, target, updates, alive, call.wall())
            answer.verdict = verdict.halted or verdict.reason
            answer.halted = bool(verdict.halted) or rollout.state == "halted"
    return answer
