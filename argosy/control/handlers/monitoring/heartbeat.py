"""Commands about the heartbeat.  No answer and no error has a part of its URL."""

from __future__ import annotations

from functools import partial

from actors.leader.monitoring.heartbeat import ShowHeartbeat
from actors.operator.arguments import Arguments
from actors.operator.verbs.monitoring import notify as notify_verbs
from actors.operator.verbs.monitoring.notify import HeartbeatArguments
from actors.secret_keys import Encrypt
from argosy_core.rules.notify.heartbeat import HEARTBEAT, HEARTBEAT_SECRET, Heartbeat, HeartbeatStatus, State, check_url
from argosy_core.rules.notify.port import Outcome
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...state.secrets import KEYS_S, keys_actor
from ...state.supplied_secrets import read_supplied
from .notify import sender_of

#: Seconds to wait for the status.
STATUS_S = 2.0


async def set_heartbeat(call: Call, args: HeartbeatArguments) -> HeartbeatStatus:
    """Call a URL once, and store it if the monitor accepts the call."""
    url = await read_supplied(call, args.url_secret) if args.url_secret else args.url
    try:
        check_url(url)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    outcome: Outcome = await call.actor.outcome(partial(sender_of(call).ping, url))
    if outcome.error:
        machine = call.fleet.machine_name(call.host.machine)
        raise Failed(f"{machine} cannot call the heartbeat URL: {outcome.error}; nothing was changed")
    encrypted = await call.ask(keys_actor(call), Encrypt(HEARTBEAT_SECRET, url.encode()), KEYS_S)
    steps = [
        commands.put(key_of(SECRETS, HEARTBEAT_SECRET), encrypted),
        commands.put(HEARTBEAT, Heartbeat(call.host.cluster).dump()),
    ]
    await call.transaction([], steps)
    return HeartbeatStatus(State.OK, last_success_at=call.wall())


async def remove_heartbeat(call: Call, _: Arguments) -> bool:
    """Delete the heartbeat with its URL, and return whether there was one."""
    exists = commands.compare(HEARTBEAT, "version", "!=", 0)
    steps = [commands.delete(HEARTBEAT), commands.delete(key_of(SECRETS, HEARTBEAT_SECRET))]
    return bool(await call.transaction([exists], steps))


async def show_heartbeat(call: Call, args: Arguments) -> HeartbeatStatus:
    """Return the status that the leader has."""
    if not await call.read(lambda store: HEARTBEAT in store.live):
        return HeartbeatStatus(State.OFF)
    leader = (await call.status()).leader
    if not leader or leader == call.host.machine:
        return await show_here(call, args)
    query = notify_verbs.HEARTBEAT_HERE.query()
    return query.read(await call.on(leader, query.command, STATUS_S))


async def show_here(call: Call, _: Arguments) -> HeartbeatStatus:
    """Return the status that this host has."""
    if (caller := call.actor.system.find("heartbeat")) is None:
        return HeartbeatStatus(State.OFF)
    status: HeartbeatStatus = await call.ask(caller, ShowHeartbeat(), STATUS_S)
    return status
