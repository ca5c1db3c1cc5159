"""Runs a v3 call: authorizes it, finds its handler, and has those for keys, leases, locks and elections.

A handler turns a message into a command or a read of the store; ``convert.py`` translates both ways.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from time import monotonic
from typing import Any, Final

from actors.replica.messages import TimeToLive
from argosy_core.store import auth, commands, kv, retention
from argosy_core.store.commands import TxnView
from argosy_core.store.kv import Found
from argosy_core.store.store import OWN_PREFIX, Store, prefix_end
from kernel.errors import Grpc

from ..members import MemberError
from ..policy import V3_ANONYMOUS, V3_AUDITED, V3_KEY_METHODS, V3_RIGHTS, Right
from . import cluster, convert, users
from .call import Call, Then
from .convert import V3Error, auth_error
from .encoding import b64, lean, read
from .exchange import Message
from .large_range import LargeAnswer, LargeRange, deferred, is_large, is_large_txn
from .messages import ENDLESS, STREAMS
from .services import Campaign, Observe
from .stream import KeepAlives, Messages, OpenMessages
from .watch import WatchStream, need_watch

#: Messages of a complete body that are read when it arrives.
DOCUMENTS_AT_ONCE: Final = 32


class V3Request(Call):
    """One call, with the handlers of the ``KV``, ``Watch``, ``Lease``, ``Lock`` and ``Election`` services."""

    def run(self, path: str) -> None:
        """Answer the call; ``path`` is that of its method below ``/v3``."""
        try:
            if path in STREAMS:
                self._run_stream(path)
            elif self._must_wait(path):
                self._run_when_current(path, self.exchange.message())
            else:
                self._run_message(path, self.exchange.message())
        except MemberError as of_members:
            self.exchange.refuse(of_members.v3)
        except V3Error as error:
            self.exchange.refuse(error)

    def _run_message(self, path: str, message: Message) -> None:
        self._admit(path)
        PATHS[path](self, message)

    def _must_wait(self, path: str) -> bool:
        if not self.backend.must_catch_up() or not path.startswith(V3_KEY_METHODS):
            return False
        return self.backend.has_leader() or not self.exchange.needs_leader

    def _run_when_current(self, path: str, message: Message) -> None:
        def run(_: object) -> None:
            if not self.exchange.done:
                self._run_message(path, message)

        self.exchange.on_close(None)  # so that it notices when the client is gone
        self.query(lambda store: None, run, serializable=True)

    def _run_stream(self, path: str) -> None:
        """A body with many messages is read in several turns, and only for a caller who may send it.

        One watch in it that the caller may not create refuses it all.
        """
        unread = self.exchange.all_messages()
        after = self.backend.after
        if unread is None:
            messages = OpenMessages(self.exchange, after)
            self._admit(path)
            PATHS[path](self, messages)
            return
        given = list(islice(unread, DOCUMENTS_AT_ONCE))
        self._admit(path)
        for message in given:
            need_watch(self, message.get("create_request"))
        if len(given) < DOCUMENTS_AT_ONCE:
            PATHS[path](self, Messages(given, after))
        else:
            self.exchange.on_close(None)  # so that it notices when the client is gone
            self.backend.backlog.add(partial(self._read_on, path, unread, given))

    def _read_on(self, path: str, unread: Iterator[Message], given: list[Message]) -> None:
        if self.exchange.done:
            return
        until = self.backend.backlog.deadline()
        try:
            for message in unread:
                need_watch(self, message.get("create_request"))
                given.append(message)
                if monotonic() >= until:
                    self.backend.backlog.add(partial(self._read_on, path, unread, given))
                    return
            PATHS[path](self, Messages(given, self.backend.after))
        except V3Error as error:
            self.exchange.refuse(error)
        except Exception:
            self.fail()

    def _admit(self, path: str) -> None:
        if self.exchange.needs_leader:
            self._need_leader(path)
        self._authorize(path)

    def _need_leader(self, path: str) -> None:
        if not self.backend.has_leader():
            raise convert.refusal("no_leader")
        if path in ENDLESS:
            self.backend.leaderless.add(self.exchange)

    def _authorize(self, path: str) -> None:
        self.need_method(path)
        if path not in V3_ANONYMOUS:
            self.identify()
        if path.startswith(V3_KEY_METHODS):
            self.need_token()
        right = V3_RIGHTS[path]
        if right is not Right.ANY:
            self.need_right(right)
        if path in V3_AUDITED:
            self.backend.policy.audit(self.exchange, self.user, "POST", self.exchange.path)

    # -- keys ----------------------------------------------------------------------------------

    def range(self, m: Message) -> None:
        """``/kv/range``."""
        key = convert.need_key(m["key"])
        end = convert.end_of(m["range_end"])
        options = convert.options_of(m)
        self.need(auth.READ, key, end)

        def read_store(store: Store) -> tuple[int, Found | None]:
            return store.revision, None if kv.is_large(store, key, end, options) else kv.find(store, key, end, options)

        def done(answer: tuple[int, Found | None]) -> None:
            revision, found = answer
            if found is not None and end is not None and is_large(found.items, m["keys_only"]):
                fields = convert.range_answer(found, m["keys_only"], lean, deferred)
                self.backend.large_reads.add(LargeAnswer(self, revision, fields, options.revision or revision))
            elif found is not None:
                self.respond(revision, convert.range_answer(found, m["keys_only"], self.exchange.form))
            elif end is not None:
                self.backend.large_reads.add(LargeRange(self, key, end, options, m["keys_only"]))

        self.query(read_store, done, m["serializable"])

    def put(self, m: Message) -> None:
        """``/kv/put``."""
        command = convert.put_of(m)
        key = commands.key_of(command)
        self.need(auth.WRITE, key)
        self.need_lease(m["lease"])
        if m["prev_kv"]:
            self.need(auth.READ, key)

        def done(result: Any) -> None:
            self.respond(result["revision"], convert.prev_answer(key, result["prev"], m["prev_kv"], self.exchange.form))

        self.propose(command, done, grows=True)

    def delete(self, m: Message) -> None:
        """``/kv/deleterange``."""
        key = convert.need_key(m["key"])
        end = convert.end_of(m["range_end"])
        if m["prev_kv"]:
            self.need(auth.READ, key, end)

        def done(result: Any) -> None:
            revision = result["revision"]
            prevs = result["prevs"]
            if m["prev_kv"] and is_large(prevs):
                fields = convert.delete_answer(prevs, True, lean, deferred)
                self.backend.large_reads.add(LargeAnswer(self, revision, fields, revision - 1))
            else:
                self.respond(revision, convert.delete_answer(prevs, m["prev_kv"], self.exchange.form))

        self._delete(key, end, done)

    def _delete(self, key: bytes, end: bytes | None, done: Then) -> None:
        """Delete keys that this user may write."""
        self.need(auth.WRITE, key, end)
        if end is None and key.startswith(OWN_PREFIX):
            raise auth_error("permission denied")
        self.propose(commands.client_delete(key, end), done)

    def txn(self, m: Message) -> None:
        """``/kv/txn``; a transaction that only reads does not write to the log."""
        txn = TxnView(convert.txn_of(m))
        limit = self._limit_of(txn)
        for need in convert.needs_of_txn(m):
            self.need(*need)
        if self.backend.policy.closes_leases or self.is_restricted:
            for lease in convert.leases_of_txn(m):
                self.need_lease(lease)

        def done(result: Any) -> None:
            revision = result["revision"]
            if is_large_txn(result["responses"]):
                fields = convert.txn_answer(m, result, revision, lean, deferred)
                self.backend.large_reads.add(LargeAnswer(self, revision, fields))
            else:
                self.respond(revision, convert.txn_answer(m, result, revision, self.exchange.form))

        compares = txn.compares
        success = txn.success
        failure = txn.failure
        if kv.is_read(success) and kv.is_read(failure):
            self.query(
                lambda store: kv.read_txn(store, compares, success, failure, True, limit), done, _is_serializable(m)
            )
        elif limit == kv.TXN_OPERATIONS_MAX:
            self.propose(commands.client_txn(compares, success, failure), done, grows=_has_put(txn))
        else:
            self.propose(commands.long_txn(compares, success, failure, limit), done, grows=_has_put(txn))

    def _limit_of(self, txn: TxnView) -> int:
        """The limit of operations that the store is to apply: its own, unless the transaction needs a higher one."""
        limit = self.backend.settings.txn_operations
        if limit == kv.TXN_OPERATIONS_MAX:
            return limit
        if not kv.is_within(txn, limit):
            raise convert.refusal("too_many_operations")
        if kv.is_within(txn, kv.TXN_OPERATIONS_MAX):
            return kv.TXN_OPERATIONS_MAX
        if not retention.allows_long_txns(self.backend.store()):
            text = "etcdserver: too many operations in txn request: not all members are known to support more yet"
            raise V3Error(Grpc.UNAVAILABLE, text)
        return limit

    def compaction(self, m: Message) -> None:
        """``/kv/compaction``; revision 0 does nothing, and is accepted only if nothing was compacted yet."""

        def checked(compacted: int) -> None:
            if compacted:
                raise convert.refusal("compacted")
            self.reply()

        if self.is_restricted or self.backend.policy.needs_token(self.exchange, self.user):
            self.need(auth.WRITE, b"\0", b"")  # the history of all keys
        if m["revision"]:
            quota = self.backend.replica().settings.quota_bytes
            self.query(
                lambda store: retention.compaction_at(store, m["revision"], quota),
                lambda command: self.propose(command, lambda _: self.reply()),
            )
        else:
            self.query(lambda store: max(store.compacted, store.compact_revision), checked)

    # -- leases --------------------------------------------------------------------------------

    def lease_grant(self, m: Message) -> None:
        """``/lease/grant``."""
        self.need_own_lease(m["ID"])
        lease = m["ID"] or self.new_lease()
        ttl = max(m["TTL"], convert.LEASE_TTL_S_MIN)
        if ttl > convert.LEASE_TTL_S_MAX:
            raise convert.refusal("lease_ttl")
        if lease < 0:
            raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: the ID of a lease must not be negative")

        def done(_: Any) -> None:
            self.reply(**lean(ID=lease, TTL=ttl))

        self.propose(commands.lease_grant(lease, ttl * 1000), done, grows=True)

    def lease_revoke(self, m: Message) -> None:
        """``/lease/revoke``."""
        lease = m["ID"]
        if lease <= 0:
            raise convert.refusal("lease_not_found")
        self.need_own_lease(lease)

        def done(result: Any) -> None:
            if not result["revoked"]:
                raise convert.refusal("lease_not_found")
            self.reply(result["revision"])

        def checked(keys: list[bytes]) -> None:
            for key in keys:
                self.need(auth.WRITE, key)
            self.propose(commands.client_lease_revoke([lease]), done)

        self.query(lambda store: _lease_keys(store, lease), checked)

    def lease_keepalive(self, messages: Messages) -> None:
        """``/lease/keepalive``: an answer for every message."""
        KeepAlives(self, messages).start()

    def lease_time_to_live(self, m: Message) -> None:
        """``/lease/timetolive``."""
        lease = m["ID"]
        self.need_own_lease(lease)
        keys: list[bytes] = []

        def done(answer: Any) -> None:
            left_ms, granted_ms = answer
            if left_ms < 0:
                self.reply(**lean(ID=lease), TTL="-1")
                return
            shown = [b64(key) for key in keys] if m["keys"] else []
            self.reply(**lean(ID=lease, TTL=left_ms // 1000, grantedTTL=granted_ms // 1000, keys=shown))

        def checked(found: list[bytes]) -> None:
            keys.extend(found)
            if any(key.startswith(OWN_PREFIX) for key in keys):  # a machine's lease is hidden from clients
                done([-1, 0])
                return
            for key in keys if m["keys"] else []:
                self.need(auth.READ, key)
            if lease > 0:
                self.ask(TimeToLive(lease), done)
            else:
                done([-1, 0])

        self.query(lambda store: _lease_keys(store, lease), checked)

    def lease_leases(self, _: Message) -> None:
        """``/lease/leases``."""

        def read_store(store: Store) -> tuple[list[int], list[bytes]]:
            leases = [lease for lease in sorted(store.leases) if not store.is_own_lease(lease)]
            leases = list(filter(self.may_see_lease, leases))
            if not self.is_restricted and self.backend.policy.is_limited(self.exchange, self.user):
                leases = [lease for lease in leases if self.may_list_lease(store.leases[lease].keys)]
            checked = leases if self.is_restricted else []
            return leases, sorted([key for lease in checked for key in store.leases[lease].keys])

        def done(found: tuple[list[int], list[bytes]]) -> None:
            self.need_keys(auth.READ, found[1])
            self.reply(**lean(leases=[lean(ID=lease) for lease in found[0]]))

        self.query(read_store, done)

    # -- watching ------------------------------------------------------------------------------

    def watch(self, messages: Messages) -> None:
        """``/watch``: several watches on one stream."""
        WatchStream(self, messages).start()

    # -- locks and elections -------------------------------------------------------------------

    def lock(self, m: Message) -> None:
        """``/lock/lock``: answered when the lock is held."""
        if not m["name"]:
            raise convert.refusal("key_not_found")

        def held(claim: Campaign) -> None:
            self.reply(key=b64(claim.key))

        Campaign(self, m["name"], m["lease"], b"", held).start()

    def unlock(self, m: Message) -> None:
        """``/lock/unlock``."""
        self._delete(convert.need_key(m["key"]), None, lambda result: self.reply(result["revision"]))

    def campaign(self, m: Message) -> None:
        """``/election/campaign``: answered when elected."""

        def elected(claim: Campaign) -> None:
            leader = lean(name=m["name"], key=claim.key, rev=claim.created, lease=claim.lease)
            self.reply(leader=leader)

        Campaign(self, m["name"], m["lease"], m["value"], elected).start()

    def proclaim(self, m: Message) -> None:
        """``/election/proclaim``: another value, while still elected."""
        leader = m["leader"] or read("LeaderKey", {})
        put = convert.put_of(
            {**read("PutRequest", {}), "key": leader["key"], "value": m["value"], "lease": leader["lease"]}
        )
        self.need(auth.WRITE, leader["key"])
        self.need_lease(leader["lease"])

        def done(result: Any) -> None:
            if not result["succeeded"]:
                raise V3Error(Grpc.UNKNOWN, "election: not leader")
            self.reply(result["revision"])

        held = [commands.created_at(leader["key"], leader["rev"])]
        self.propose(commands.client_txn(held, [put]), done, grows=True)

    def leader(self, m: Message) -> None:
        """``/election/leader``."""
        self.need(auth.READ, m["name"] + b"/", prefix_end(m["name"] + b"/"))

        def done(found: Any) -> None:
            if found is None:
                raise V3Error(Grpc.UNKNOWN, "election: no leader")
            self.reply(kv=convert.pair_answer(*found))

        self.query(lambda store: self.backend.queues.leaders.find(store, m["name"]), done)

    def observe(self, m: Message) -> None:
        """``/election/observe``: the leader, whenever it changes."""
        self.need(auth.READ, m["name"] + b"/", prefix_end(m["name"] + b"/"))
        self.exchange.begin()
        Observe(self, m["name"]).start()

    def resign(self, m: Message) -> None:
        """``/election/resign``."""
        leader = m["leader"] or read("LeaderKey", {})
        key = convert.need_key(leader["key"])
        self.need(auth.WRITE, key)
        held = [commands.created_at(key, leader["rev"])]
        self.propose(commands.client_txn(held, [commands.delete(key)]), lambda result: self.reply(result["revision"]))


def _lease_keys(store: Store, lease: int) -> list[bytes]:
    held = store.leases.get(lease)
    return sorted(held.keys) if held is not None else []


def _is_serializable(txn: Message) -> bool:
    """Whether a transaction has operations, and all of them are ranges that may be stale."""
    ranges = [operation["request_range"] for operation in txn["success"] + txn["failure"]]
    return bool(ranges) and all(asked is not None and asked["serializable"] for asked in ranges)


def _has_put(txn: TxnView) -> bool:
    """Whether a branch of a transaction, or of one nested in it, writes a key."""
    for operation in txn.success + txn.failure:
        name = commands.name_of(operation)
        if name == commands.PUT or (name == commands.TXN and _has_put(TxnView(operation))):
            return True
    return False


#: The handler of each path below ``/v3``; it gets the call and its message, or its :class:`Messages`.
PATHS: Final[dict[str, Callable[..., None]]] = {
    "/kv/range": V3Request.range,
    "/kv/put": V3Request.put,
    "/kv/deleterange": V3Request.delete,
    "/kv/txn": V3Request.txn,
    "/kv/compaction": V3Request.compaction,
    "/watch": V3Request.watch,
    "/lease/grant": V3Request.lease_grant,
    "/lease/revoke": V3Request.lease_revoke,
    "/lease/keepalive": V3Request.lease_keepalive,
    "/lease/timetolive": V3Request.lease_time_to_live,
    "/lease/leases": V3Request.lease_leases,
    "/lock/lock": V3Request.lock,
    "/lock/unlock": V3Request.unlock,
    "/election/campaign": V3Request.campaign,
    "/election/proclaim": V3Request.proclaim,
    "/election/leader": V3Request.leader,
    "/election/observe": V3Request.observe,
    "/election/resign": V3Request.resign,
    "/cluster/member/list": cluster.member_list,
    "/cluster/member/add": cluster.member_add,
    "/cluster/member/remove": cluster.member_remove,
    "/cluster/member/update": cluster.member_update,
    "/cluster/member/promote": cluster.member_promote,
    "/maintenance/status": cluster.status,
    "/maintenance/alarm": cluster.alarm,
    "/maintenance/defragment": cluster.defragment,
    "/maintenance/hash": cluster.hash_all,
    "/maintenance/hashkv": cluster.hash_kv,
    "/maintenance/snapshot": cluster.snapshot,
    "/maintenance/transfer-leadership": cluster.transfer_leadership,
    "/maintenance/downgrade": cluster.downgrade,
    "/auth/enable": users.auth_enable,
    "/auth/disable": users.auth_disable,
    "/auth/status": users.auth_status,
    "/auth/authenticate": users.authenticate,
    "/auth/user/add": users.user_add,
    "/auth/user/get": users.user_get,
    "/auth/user/list": users.user_list,
    "/auth/user/delete": users.user_delete,
    "/auth/user/changepw": users.user_password,
    "/auth/user/grant": users.user_grant,
    "/auth/user/revoke": users.user_revoke,
    "/auth/role/add": users.role_add,
    "/auth/role/get": users.role_get,
    "/auth/role/list": users.role_list,
    "/auth/role/delete": users.role_delete,
    "/auth/role/grant": users.role_grant,
    "/auth/role/revoke": users.role_revoke,
}
#: Older spellings that etcd still takes.
ALIASES: Final = {f"/kv{path}": path for path in ("/lease/revoke", "/lease/timetolive", "/lease/leases")}
PATHS.update({alias: PATHS[path] for alias, path in ALIASES.items()})
