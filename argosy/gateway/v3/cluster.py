"""The ``Cluster`` and ``Maintenance`` services of the v3 API."""

from __future__ import annotations

import hashlib
import re
from collections import deque
from collections.abc import Callable
from typing import Any

from actors.replica.messages import ChangeConfig, ReplicaStatus, Save, TransferLeadership
from argosy_core.store.snapshot import seal
from argosy_core.store.store import Store
from kernel.errors import Grpc

from .. import members
from ..members import MemberError
from ..policy import Right
from ..status import ETCD_VERSION
from . import convert
from .call import Call
from .convert import V3Error
from .encoding import b64, lean
from .exchange import Message
from .messages import ALARM, ALARM_ACTION, DOWNGRADE_ACTION

#: Seconds between two checks whether the leadership was transferred, and their number.
TRANSFER_CHECK_S = 0.02
TRANSFER_CHECKS_MAX = 250

# -- members --------------------------------------------------------------------------------------


def _with_members(call: Call, then: Callable[[list[members.Member]], None]) -> None:
    call.with_status(lambda status: then(members.members_of(status, call.backend.secure)))


def member_list(call: Call, m: Message) -> None:
    """``/cluster/member/list``."""
    if m["linearizable"]:
        call.when_current(lambda: _list_members(call))
    else:
        _list_members(call)


def _list_members(call: Call) -> None:
    _with_members(call, lambda found: _reply_members(call, found))


def _reply_members(call: Call, found: list[members.Member], **fields: object) -> None:
    header = {k: v for k, v in call.header().items() if k != "revision"}
    shown = call.backend.shown(found, call.exchange.caller)
    call.exchange.answer_document({"header": header, **fields, "members": [_member(m) for m in shown]})


def member_add(call: Call, m: Message) -> None:
    """``/cluster/member/add``: unless it is a learner, the new one votes once it runs and has caught up."""

    def add(found: list[members.Member]) -> None:
        change = members.addition(found, m["peerURLs"], call.backend.signs, m["isLearner"])
        new = members.Member(change.member, "", m["peerURLs"], [], True)
        call.ask(change, lambda _: _reply_members(call, [*found, new], member=_member(new)))

    _with_members(call, add)


def _change_member(
    call: Call, m: Message, change: Callable[[list[members.Member], members.Member], ChangeConfig]
) -> None:
    def go(found: list[members.Member]) -> None:
        try:
            member = members.find(found, f"{m['ID']:016x}")
        except MemberError:
            raise convert.refusal("missing") from None
        call.ask(change(found, member), lambda _: _list_members(call))

    _with_members(call, go)


def member_remove(call: Call, m: Message) -> None:
    """``/cluster/member/remove``."""
    _change_member(call, m, members.removal)


def member_update(call: Call, m: Message) -> None:
    """``/cluster/member/update``."""
    _change_member(call, m, lambda found, member: members.update(found, member, m["peerURLs"]))


def member_promote(call: Call, m: Message) -> None:
    """``/cluster/member/promote``; it also succeeds for a voter, because added members promote themselves."""
    _change_member(call, m, lambda _, member: ChangeConfig("promote", member.id))


# -- maintenance ----------------------------------------------------------------------------------


def status(call: Call, _: Message) -> None:
    """``/maintenance/status``."""

    def done(s: ReplicaStatus) -> None:
        errors = [] if s.leader else [convert.SENTENCES["no_leader"]]
        errors += [f"memberID:{members.number_of(s.id)} alarm:{name} " for name in _alarms(s)]
        call.reply(
            s.revision,
            **lean(
                version=ETCD_VERSION["etcdserver"],
                dbSize=s.bytes,
                leader=members.number_of(s.leader),
                raftIndex=s.commit_index,
                raftTerm=s.term,
                raftAppliedIndex=s.applied_index,
                errors=errors,
                dbSizeInUse=s.bytes,
                isLearner=s.id in s.learners,
                dbSizeQuota=s.quota_bytes,
            ),
        )

    call.with_status(done)


def alarm(call: Call, m: Message) -> None:
    """``/maintenance/alarm``: alarms are raised and cleared automatically, so only listing them has an effect."""
    if not ALARM_ACTION.name(m["action"]):
        raise V3Error(Grpc.INVALID_ARGUMENT, f"action must be one of {', '.join(ALARM_ACTION.names)}")
    if m["action"]:
        call.need_right(Right.OPERATE)

    def done(s: ReplicaStatus) -> None:
        mine = lean(memberID=members.number_of(s.id))
        alarms = [{**mine, "alarm": name} for name in _alarms(s) if ALARM.name(m["alarm"]) in ("NONE", name)]
        call.reply(**lean(alarms=alarms if m["action"] == 0 else []))

    call.with_status(done)


def defragment(call: Call, _: Message) -> None:
    """``/maintenance/defragment``: the store does not fragment, so there is nothing to do."""
    call.exchange.answer_document({})


def hash_all(call: Call, _: Message) -> None:
    """``/maintenance/hash``: the rolling hash of everything that was ever written."""
    call.query(
        lambda store: (store.revision, store.hash), lambda found: call.reply(found[0], hash=found[1]), serializable=True
    )


def hash_kv(call: Call, m: Message) -> None:
    """``/maintenance/hashkv``: the rolling hash at a revision that is still known."""

    def read(store: Store) -> tuple[int, int, int]:
        store.check_revision(max(0, m["revision"]))
        if store.is_now(m["revision"]):
            return store.revision, store.hash, store.compact_revision
        digest = next((e.digest for e in store.events_since(m["revision"])), 0)
        return store.revision, digest, store.compact_revision

    def done(found: tuple[int, int, int]) -> None:
        revision, digest, compacted = found
        hashed = m["revision"] if m["revision"] > 0 else revision
        call.reply(revision, hash=digest, **lean(compact_revision=compacted or -1, hash_revision=hashed))

    call.query(read, done, serializable=True)


def transfer_leadership(call: Call, m: Message) -> None:
    """``/maintenance/transfer-leadership``, which only the leader accepts; answered once the target leads."""

    def done(s: ReplicaStatus) -> None:
        if s.leader != s.id:
            raise convert.refusal("not_leader")
        target = [v for v in s.voters if members.number_of(v) == m["targetID"]]
        if not target:
            raise V3Error(Grpc.FAILED_PRECONDITION, "etcdserver: bad leader transferee")
        call.backend.tell(TransferLeadership(target[0]))
        wait_for(target[0], TRANSFER_CHECKS_MAX)

    def wait_for(leader: str, checks: int) -> None:
        if call.backend.replica().raft.leader == leader:
            call.exchange.answer_document({})
        elif checks:
            call.backend.after(TRANSFER_CHECK_S, lambda: wait_for(leader, checks - 1))
        else:
            call.exchange.refuse(V3Error(Grpc.UNKNOWN, "etcdserver: request timed out, leader transfer took too long"))

    call.with_status(done)


def downgrade(call: Call, m: Message) -> None:
    """``/maintenance/downgrade``: no version of etcd can read this store, so there is none to downgrade to."""
    if DOWNGRADE_ACTION.name(m["action"]) == "CANCEL":
        raise V3Error(Grpc.FAILED_PRECONDITION, "etcdserver: no inflight downgrade job")
    if not re.fullmatch(r"[0-9]+\.[0-9]+(\.[0-9]+)?", m["version"]):
        raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format")
    raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: invalid downgrade target version")


def snapshot(call: Call, _: Message) -> None:
    """``/maintenance/snapshot``: the whole state in pieces, as ``cluster snapshot save`` keeps it."""

    def done(chunks: list[bytes]) -> None:
        call.exchange.begin()
        pieces = deque(chunks)
        size = sum(map(len, chunks))
        left = size + len(seal(size, lambda _: bytes(32)))
        so_far = hashlib.sha256()

        def digest(filling: bytes) -> bytes:
            so_far.update(filling)
            return so_far.digest()

        def send_pieces() -> None:
            nonlocal left
            while left and not call.exchange.full:
                piece = pieces.popleft() if pieces else seal(size, digest)
                so_far.update(piece)
                left -= len(piece)
                if not call.send(blob=b64(piece), **lean(remaining_bytes=left)):
                    return
            if not left:
                call.exchange.end()

        call.exchange.on_drain(send_pieces)
        send_pieces()

    call.ask(Save(), done)


def _member(member: members.Member) -> dict[str, Any]:
    return lean(
        ID=member.number,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.learner,
    )


def _alarms(status: ReplicaStatus) -> list[str]:
    full = status.disk_full or status.bytes > status.quota_bytes
    return (["NOSPACE"] if full else []) + (["CORRUPT"] if status.quarantine else [])
