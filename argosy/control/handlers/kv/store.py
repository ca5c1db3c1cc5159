"""Commands about the store as a whole: snapshots, and how much history it retains."""

from __future__ import annotations

from actors.operator.verbs.cluster import History, HistoryArguments, SavedSnapshot, SnapshotArguments
from actors.replica.messages import Save
from argosy_core.store import commands, retention
from argosy_core.store.store import Store
from kernel.errors import BadRequest

from ...call import Call

#: Seconds that a snapshot is kept for the operator who fetches it.
SNAPSHOT_KEPT_S = 120.0


async def save_snapshot(call: Call, args: SnapshotArguments) -> SavedSnapshot | dict[str, bytes]:
    """The whole store, chunk by chunk: the first request makes the snapshot, the others name it."""
    saved = call.host.snapshots
    if not args.token:
        chunks = await call.ask(call.actor.raft_ref, Save(), 60.0)
        token = call.host.ports.rng.token()
        saved.clear()  # one at a time
        saved[token] = chunks
        call.actor.after(SNAPSHOT_KEPT_S, lambda: saved.pop(token, None))
        return SavedSnapshot(token, len(chunks), sum(map(len, chunks)))
    chunks = saved.get(args.token)
    if chunks is None:
        raise BadRequest("that snapshot has expired; save a new one")
    if not 0 <= args.chunk < len(chunks):
        raise BadRequest(f"that snapshot has the chunks 0 to {len(chunks) - 1}, not {args.chunk}")
    if args.chunk == len(chunks) - 1:
        del saved[args.token]
    return {"data": chunks[args.chunk]}


def _history(store: Store) -> History:
    is_default = retention.is_default(store)
    limits = retention.INITIAL if is_default else retention.limits_of(store)
    least_age_s = retention.KEPT_MS // 1000 if is_default else 0
    return History(
        limits.revisions, limits.age_ms // 1000, len(store.events), store.compacted, store.history_size, least_age_s
    )


async def keep_history(call: Call, args: HistoryArguments) -> History:
    """Show or change how much history the store retains."""
    known = await call.read(_history)
    if not args.revisions and not args.age_s:
        return known
    if await call.read(retention.is_of_members):
        raise BadRequest("in this cluster, compaction is configured with each member's --auto-compaction-retention")
    revisions = args.revisions or (retention.EXTENDED.revisions if known.least_age_s else known.revisions)
    limits = retention.Limits(revisions, (args.age_s or known.age_s) * 1000)
    await call.change(commands.set_history(*limits))
    return await call.read(_history)
