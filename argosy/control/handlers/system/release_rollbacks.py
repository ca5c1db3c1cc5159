"""The command that returns machines to their previous system. Their updaters carry it out."""

from __future__ import annotations

import msgspec

from actors.operator.verbs.release import (
    ORDER_ROLLBACK_HERE,
    PREVIOUS_SYSTEM_HERE,
    ChannelArguments,
    OrderedRollbacks,
    PreviousSystem,
    PreviousSystemArguments,
    RollbackArguments,
    RollbackOrder,
    StateArguments,
)
from actors.update.mirror import updates_of
from actors.update.previous_system import examine_previous, unreadable_records
from argosy_core.rules import window
from argosy_core.rules.records import UPDATES, UpdateStatus
from argosy_core.rules.updates.newer_settings import LISTED_MAX
from argosy_core.rules.version import NAMED_MAX
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports.boot_record import Rollback

from ...call import Call
from .release_checks import running_versions
from .release_chunks import slots_of
from .release_rollouts import halt
from .releases import read_channel
from .update_policy import change_boot_record

#: Seconds that a machine has to answer. It may have to read its other slot first.
_ANSWER_S = 60.0


async def roll_back(call: Call, args: RollbackArguments) -> OrderedRollbacks:
    """Check all machines, halt the rollout of the release that they leave, and give each its order."""
    if bool(args.machines) == args.all:
        raise BadRequest("name the machines, or give --all, but not both")
    if args.cancel and args.force:
        raise BadRequest("--force does not apply to --cancel")
    await call.fleet.wait_until_ready()
    machines = await _of_rollout(call, args) if args.all else _named(call, args.machines)
    if args.cancel:
        return OrderedRollbacks(await _order(call, dict.fromkeys(machines, ""), is_forced=False))
    versions = await _check(call, list(machines), args.force)
    halted = await _halt_rollouts(call, list(machines.values()))
    return OrderedRollbacks(await _order(call, versions, args.force), halted)


def _named(call: Call, names: tuple[str, ...]) -> dict[str, UpdateStatus]:
    machines = {}
    for machine in map(call.fleet.find_machine, names):
        status = call.fleet.find(UpdateStatus, UPDATES, machine)
        if status is None:
            raise Failed(f"{call.fleet.machine_name(machine)} has no slots; see 'argosy cluster upgrade --package'")
        machines[machine] = status
    return machines


async def _of_rollout(call: Call, args: RollbackArguments) -> dict[str, UpdateStatus]:
    channel = await read_channel(call, args)
    if channel.rollout is None:
        raise Missing(f"nothing was rolled out in channel {channel.name}")
    machines = {
        machine: status
        for machine, status in updates_of(channel.name, call.fleet.items(UPDATES)).items()
        if status.sequence == channel.rollout.sequence or (args.cancel and status.is_rollback)
    }
    if not machines:
        raise Missing(f"no machine runs version {channel.rollout.version}, the last one rolled out in {channel.name}")
    return machines


async def _check(call: Call, machines: list[str], is_forced: bool) -> dict[str, str]:
    """Return the version to which each machine would return, unless any of them must not."""
    problems = [(machine, "it is down") for machine in machines if not call.fleet.is_alive(machine)]
    alive = list(filter(call.fleet.is_alive, machines))
    answers = await call.on_all([(machine, PREVIOUS_SYSTEM_HERE(force=is_forced)) for machine in alive], _ANSWER_S)
    versions = {}
    checked = set[str]()  # the versions of Argosy
    for machine, answer in zip(alive, answers, strict=True):
        if isinstance(answer, Exception):
            problems.append((machine, f"it could not be examined: {answer}"))
            continue
        previous = msgspec.convert(answer, PreviousSystem)
        problems += [(machine, reason) for reason in previous.objections]
        versions[machine] = previous.version
        if previous.argosy and previous.argosy not in checked:
            checked.add(previous.argosy)
            if gap := window.refusal_to_install(previous.argosy, running_versions(call)):
                problems.append((machine, gap))
            unreadable = await unreadable_records(call.actor, previous.argosy, LISTED_MAX)
            problems += [(machine, reason) for reason in unreadable]
    if problems:
        raise _refusal(call, "no machine is rolled back", problems)
    return versions


async def _halt_rollouts(call: Call, leaving: list[UpdateStatus]) -> tuple[str, ...]:
    halted = []
    for channel, sequence in sorted({(status.channel, status.sequence) for status in leaving}):
        rollout = (await read_channel(call, ChannelArguments(channel))).rollout
        if rollout is not None and rollout.sequence == sequence and rollout.state != "halted":
            await halt(call, StateArguments(channel, reason="an administrator has ordered a rollback"))
            halted.append(channel)
    return tuple(halted)


async def _order(call: Call, versions: dict[str, str], is_forced: bool) -> dict[str, str]:
    orders = [(machine, ORDER_ROLLBACK_HERE(version=version, force=is_forced)) for machine, version in versions.items()]
    answers = zip(versions, await call.on_all(orders, _ANSWER_S), strict=True)
    problems = [(machine, str(answer)) for machine, answer in answers if isinstance(answer, Exception)]
    if problems:
        raise _refusal(call, "the command has taken effect, except on these machines", problems)
    return {call.fleet.machine_name(machine): version for machine, version in versions.items()}


def _refusal(call: Call, summary: str, problems: list[tuple[str, str]]) -> Failed:
    lines = [f"{call.fleet.machine_name(machine)}: {reason}" for machine, reason in problems[:NAMED_MAX]]
    if len(problems) > NAMED_MAX:
        lines.append(f"and {len(problems) - NAMED_MAX} more")
    return Failed("\n  ".join([f"{summary}:", *lines]))


async def previous_system_here(call: Call, args: PreviousSystemArguments) -> PreviousSystem:
    """Examine this machine's other slot."""
    return await examine_previous(call.actor, slots_of(call), call.host.machine, args.force)


async def order_here(call: Call, args: RollbackOrder) -> bool:
    """Store or withdraw this machine's order. Its updater repeats the checks before it reboots."""
    order = Rollback(args.version, args.force) if args.version else None
    await change_boot_record(call, lambda record: record.order_rollback(order))
    return True
