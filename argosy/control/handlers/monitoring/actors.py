"""Commands about actors: list, tell, ask, kill."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import msgspec
from msgspec import Struct, field

from actors.operator.command import Command
from actors.operator.verbs.monitoring import actor as actor_verbs
from actors.operator.verbs.monitoring.actor import ListActorsArguments, MessageArguments, PathArguments
from actors.replica.messages import ReplicaStatus, TransferLeadership
from kernel.errors import BadRequest, Failed, Missing
from kernel.question import AskTimeout
from kernel.system import reported_name

from ...call import Call
from .messages import Message, check_receiver, read_message

#: Seconds for which a message's effect is awaited. A host that has passed the message on waits longer than that.
_EFFECT_S = 4.0


class ActorRow(Struct):
    """An actor, with its counts of queued and handled messages."""

    path: str
    class_name: str = field(name="class")
    machine: str
    mailbox: int
    handled: int
    restarts: int
    state: str


async def list_actors(call: Call, args: ListActorsArguments) -> list[Any]:
    """Actors of all machines that answer, or of this host only."""
    fleet = call.fleet
    here = call.host.machine
    found: list[Any] = [
        ActorRow(
            path=box.path,
            class_name=reported_name(type(box.actor)),
            machine=fleet.machine_name(here),
            mailbox=len(box.user),
            handled=box.handled,
            restarts=box.restarts,
            state="suspended" if box.suspended else "running",
        )
        for box in call.actor.system.mailboxes()
    ]
    if args.here:
        return found
    others = [machine for machine in fleet.machines() if machine != here and fleet.is_alive(machine)]
    asked = [(machine, actor_verbs.LIST.of(ListActorsArguments(here=True))) for machine in others]
    for answer in await call.on_all(asked, 3.0):
        if not isinstance(answer, Exception):
            found += msgspec.convert(answer, list[ActorRow])
    return sorted(found, key=lambda row: row.path)


def tell(call: Call, args: MessageArguments) -> Any:
    """Send a message to an actor, and refuse it as :func:`ask` does. A long command goes on in the background."""
    return _tell(call, args)


async def _tell(call: Call, args: MessageArguments) -> bool:
    message = read_message(args.path, args.message)
    if not isinstance(message, Command):
        await ask(call, args)
    elif (ref := _receiver(call, args.path, message)) is None:
        await call.on(_machine(call, args.path), actor_verbs.TELL.of(args))
    else:
        with suppress(AskTimeout):
            await call.ask(ref, message, _EFFECT_S)
    return True


async def ask(call: Call, args: MessageArguments) -> Any:
    """Send a message to an actor, and return its answer."""
    message = read_message(args.path, args.message)
    ref = _receiver(call, args.path, message)
    if isinstance(message, TransferLeadership):
        return await _transfer(call, args.path, message.to)
    if ref is None:
        return await call.on(_machine(call, args.path), actor_verbs.ASK.of(args))
    return await call.ask(ref, message)


async def _transfer(call: Call, path: str, to: str) -> None:
    """Have the Raft peer at a path hand over, and wait for the new leader. The peer ignores what it cannot do."""
    status = await call.status()
    successor = _voter(call, status, to) if to else ""
    machine = _machine(call, path)
    name = call.fleet.machine_name(machine)
    if status.leader != machine and path.endswith("/raft"):
        remedy = f"send it to {status.name_of(status.leader)}/raft" if status.leader else "no leader is known"
        raise BadRequest(f"{name} does not lead, so it cannot transfer the leadership; {remedy}")
    if machine != call.host.machine:
        await call.on(machine, actor_verbs.ASK(path=path, message={"type": "TransferLeadership", "to": successor}))
        return
    if status.voters == [machine]:
        raise BadRequest(f"{name} is the only voter, so no other machine can lead")
    if successor == machine:
        raise BadRequest(f"{name} leads already; name another voter in 'to', or leave the field out")
    if not {*status.active} & ({successor} if successor else {*status.voters} - {machine}):
        cause = f"{status.name_of(successor)} does not answer" if successor else "no other voter answers"
        raise Failed(f"{cause}, so {name} goes on leading; see 'argosy cluster status'")
    peer = call.actor.raft_ref
    await call.ask(peer, TransferLeadership(successor))

    def has_moved() -> bool | None:
        leader = peer.view.raft.leader if peer.view is not None else ""
        return (leader == successor if successor else leader not in ("", machine)) or None

    if not await call.until(has_moved, _EFFECT_S):
        wanted = status.name_of(successor) or "another voter"
        raise Failed(f"{wanted} has not taken over from {name} within {_EFFECT_S:g} s; see 'argosy cluster status'")


def _voter(call: Call, status: ReplicaStatus, text: str) -> str:
    """Return the ID of the voter that has a name, an ID, or a unique prefix of an ID."""
    found = [voter for voter in status.voters if text in (voter, status.name_of(voter))]
    if len(found) != 1:
        with suppress(Missing):
            found = [call.fleet.find_machine(text)]
    if len(found) != 1 or found[0] not in status.voters:
        voters = ", ".join(sorted(map(status.name_of, status.voters)))
        raise BadRequest(f"the field 'to' of TransferLeadership: {text!r} is not a voter; the voters are {voters}")
    return found[0]


def kill(call: Call, args: PathArguments) -> Any:
    """Crash an actor as a bug would."""
    ref = _find(call, args.path)
    if ref is None:
        return call.on(_machine(call, args.path), actor_verbs.KILL.of(args))
    call.actor.after(0.01, ref.kill)  # so that killing the control actor is answered, too
    return True


def _machine(call: Call, path: str) -> str:
    machine, _, name = path.partition("/")
    if not name:
        raise BadRequest(f"{path!r}: an actor's path is MACHINE/NAME, see 'argosy actor list'")
    return call.fleet.find_machine(machine)


def _find(call: Call, path: str) -> Any:
    """The actor at a path of this machine; None for one of another machine."""
    if _machine(call, path) != call.host.machine:
        return None
    ref = call.actor.system.find(path.partition("/")[2])
    if ref is None:
        raise Missing(f"no actor is at {path}")
    return ref


def _receiver(call: Call, path: str, message: Message) -> Any:
    """Return the same as :func:`_find`, but refuse a message that the actor does not handle."""
    ref = _find(call, path)
    if ref is not None:
        # On a host that runs only the store, the actor at this path passes every message on to the running one.
        is_control = path.partition("/")[2] == "control"
        check_receiver(path, type(call.actor) if is_control else ref.actor_class, message)
    return ref
