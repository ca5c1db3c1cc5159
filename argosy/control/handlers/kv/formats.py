"""The command that shows and chooses the format of the store's files."""

from __future__ import annotations

from itertools import islice

from actors.operator.arguments import Arguments
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.cluster import Format, FormatArguments
from actors.replica import formats
from actors.replica.state import Replica
from argosy_core.rules.wording import format_size
from argosy_core.store import commands, keyspace
from argosy_core.store.keyspace import FORMAT, PLAIN
from kernel.errors import BadRequest, Failed

from ...call import Call

CHOICES = ("auto", "plain")
#: The most obstacles that are shown, and seconds that a member has to answer.
OBSTACLES_MAX = 10
ANSWER_S = 2.0


def _replica(call: Call) -> Replica:
    replica = call.actor.raft_ref.view
    if not isinstance(replica, Replica):
        raise Failed("this machine has no copy of the store; ask a voter")
    return replica


async def choose(call: Call, args: FormatArguments) -> Format:
    """Show the format, after changing the choice if one is given.  Each member rewrites its own files."""
    if args.to and args.to not in CHOICES:
        raise BadRequest(f"format: one of {', '.join(CHOICES)}, not {args.to!r}")
    since = await call.read(formats.plain_since)
    if args.to == "plain" and not since:
        size = await call.read(lambda store: store.bytes_plain)
        quota = _replica(call).settings.quota_bytes
        if size > quota:
            raise Failed(
                f"quota_bytes: in the plain format the keys take {format_size(size)}, and the store refuses writes "
                f"above {format_size(quota)}; destroy units first"
            )
        await call.change(commands.put(FORMAT, PLAIN))
    elif args.to == "auto" and since:
        await call.transaction([commands.modified_at(FORMAT, since)], [commands.delete(FORMAT)])
    since = await call.read(formats.plain_since)
    rewriting = await _rewriting(call, since) if since else []
    replica = _replica(call)
    store = replica.store
    is_held_back = not since and not store.is_compact and store.bytes_saved > keyspace.PLAIN_SAVED_MAX
    return Format(
        "compact" if store.is_compact else "plain",
        "plain" if since else "auto",
        store.bytes_live,
        store.bytes_plain,
        list(islice(formats.obstacles(replica), OBSTACLES_MAX)) if is_held_back else [],
        rewriting,
    )


async def _rewriting(call: Call, since: int) -> list[str]:
    """The names of the members that may have the compact format on their disks."""
    status = await call.status()
    members = status.voters + status.learners
    answers = await call.on_all([(member, cluster_verbs.FORMAT_HERE()) for member in members], ANSWER_S)
    done = {member for member, answer in zip(members, answers, strict=True) if answer == {"plain_since": since}}
    return sorted(call.fleet.machine_name(member) for member in members if member not in done)


def plain_here(call: Call, _: Arguments) -> dict[str, int]:
    """The revision of the choice of the plain format, if this host's files follow it; otherwise 0."""
    replica = _replica(call)
    return {"plain_since": 0 if formats.is_rewriting(replica) else formats.plain_since(replica.store)}
