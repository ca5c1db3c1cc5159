"""The v3 JSON gateway: each path one message in, one message or a stream of them out.

A request is checked against its schema, then against the book of users, and becomes a
command or a read of the store; what it means is in ``gateway/v3.py``.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from enum import Enum
from typing import Any, Final

from actors.replica.messages import TimeToLive
from brain import auth, kv
from brain.kv import Found
from brain.store import OWN_PREFIX, Store, prefix_end
from kernel.errors import Grpc

from ..members import MemberError
from . import cluster, convert, users
from .call import Call, Then
from .convert import V3Error, auth_error
from .encoding import BadMessage, b64, documents, lean, read
from .large_range import LargeRange
from .messages import BY_PATH, STREAMS
from .services import Campaign, Observe
from .stream import KeepAlives, Messages, OpenMessages
from .watch import WatchStream


class Right(Enum):
    """Which callers may use a method."""

    ANY = "everybody; where keys are concerned, the method looks at the user's roles"
    ROOT = "etcd's root user; everybody while authentication is off"
    USERS = "who manages users: Gateway.manages_users"
    OPERATE = "who operates the cluster: Gateway.operates"


#: Methods with these rights that change nothing.
_SHOW: Final = ("/list", "/get", "/snapshot")


class V3Request(Call):
    """One request to ``/v3``."""

    def run(self, path: str) -> None:
        """``path`` is what follows ``/v3``."""
        known = PATHS.get(path)
        if known is None:
            self.plain(404, "Not Found")
        elif self.request.method == "OPTIONS":
            self.request.answer(200, b"", "", self.door.cors)
        elif self.request.method != "POST":
            self.plain(405, "Method Not Allowed")
        else:
            try:
                self._run(path, *known)
            except BadMessage as malformed:
                self.refuse(V3Error(Grpc.UNKNOWN if path in STREAMS else Grpc.INVALID_ARGUMENT, str(malformed)))
            except MemberError as of_members:
                self.refuse(of_members.v3)
            except V3Error as error:
                self.refuse(error)

    def _run(self, path: str, method: Callable[..., None], right: Right) -> None:
        """``method`` gets the message, or all of them."""
        asked = BY_PATH[ALIASES.get(path, path)].request
        if self.request.open:
            self._admit(path, right)
            method(self, OpenMessages(self, asked))
            return
        if self.request.message is not None:
            given = self.request.message.read(self.request.body)
            self._admit(path, right)
            method(self, given)
            return
        if len(self.request.body) > convert.REQUEST_BYTES_MAX:
            raise convert.refusal("too_large")
        messages = [read(asked, document) for document in documents(self.request.body, path in STREAMS)]
        self._admit(path, right)
        if path in STREAMS:
            method(self, Messages(messages))
        else:
            method(self, messages[0] if messages else read(asked, {}))

    def _admit(self, path: str, right: Right) -> None:
        if path not in NAMELESS:
            self.identify()
        if path.startswith(_OF_KEYS):
            self.need_token()
        if right is Right.OPERATE:
            self.need_operator()
        elif right is Right.USERS:
            self.need_manager()
        elif right is Right.ROOT and not self.request.caller.administrator:
            if not self.door.access.is_root(self.user):
                raise auth_error("permission denied")
        if right in (Right.OPERATE, Right.USERS) and not path.endswith(_SHOW):
            self.door.log_change(self.request, self.user)

    # -- keys ----------------------------------------------------------------------------------

    def range(self, m: dict[str, Any]) -> None:
        """``/kv/range``."""
        key, end, options = convert.need_key(m["key"]), convert.end_of(m["range_end"]), convert.options_of(m)
        self.need(auth.READ, key, end)

        def look(store: Store) -> tuple[int, Found | None]:
            return store.revision, None if kv.is_large(store, key, end, options) else kv.find(store, key, end, options)

        def done(answer: tuple[int, Found | None]) -> None:
            revision, found = answer
            if found is not None:
                self.respond(revision, convert.range_answer(found, m["keys_only"], self.form))
            elif end is not None:
                self.door.large_ranges.add(LargeRange(self, key, end, options, m["keys_only"]))

        self.query(look, done, m["serializable"])

    def put(self, m: dict[str, Any]) -> None:
        """``/kv/put``."""
        command = convert.put_of(m)
        self.need(auth.WRITE, command[1])
        if m["prev_kv"]:
            self.need(auth.READ, command[1])

        def done(result: Any) -> None:
            self.respond(result["revision"], convert.prev_answer(command[1], result["prev"], m["prev_kv"], self.form))

        self.propose(command, done, grows=True)

    def delete(self, m: dict[str, Any]) -> None:
        """``/kv/deleterange``."""
        command = convert.delete_of(m)
        if m["prev_kv"]:
            self.need(auth.READ, command[1], command[2])

        def done(result: Any) -> None:
            self.respond(result["revision"], convert.delete_answer(result["prevs"], m["prev_kv"], self.form))

        self._delete(command, done)

    def _delete(self, command: list[Any], done: Then) -> None:
        """Delete keys that this user may write."""
        self.need(auth.WRITE, command[1], command[2])
        if command[2] is None and command[1].startswith(OWN_PREFIX):
            raise auth_error("permission denied")
        self.propose([*command, True], done)

    def txn(self, m: dict[str, Any]) -> None:
        """``/kv/txn``; a transaction that only reads does not write to the log."""
        command = convert.txn_of(m)
        for need in convert.needs_of_txn(m):
            self.need(*need)

        def done(result: Any) -> None:
            revision = result["revision"]
            self.respond(revision, convert.txn_answer(m, result, revision, self.form))

        _, compares, success, failure = command
        if kv.is_read(success) and kv.is_read(failure):
            self.query(lambda store: kv.read_txn(store, compares, success, failure, True), done)
        else:
            self.propose([*command, True], done, grows=_puts(success) or _puts(failure))

    def compaction(self, m: dict[str, Any]) -> None:
        """``/kv/compaction``; to revision 0 it does nothing, and may, where nothing was compacted yet."""

        def looked(compacted: int) -> None:
            if compacted:
                raise convert.refusal("compacted")
            self.reply()

        if self.door.needs_token(self.request, self.user):
            self.need(auth.WRITE, b"\0", b"")  # the history of all keys
        if m["revision"]:
            self.propose(["compact", m["revision"]], lambda _: self.reply())
        else:
            self.query(lambda store: max(store.compacted, store.compact_revision), looked)

    # -- leases --------------------------------------------------------------------------------

    def lease_grant(self, m: dict[str, Any]) -> None:
        """``/lease/grant``."""
        lease, ttl = m["ID"] or secrets.randbits(62) + 1, max(m["TTL"], convert.LEASE_TTL_S_MIN)
        if ttl > convert.LEASE_TTL_S_MAX:
            raise convert.refusal("lease_ttl")
        if lease < 0:
            raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: the ID of a lease is not negative here")

        def done(_: Any) -> None:
            self.reply(**lean(ID=lease, TTL=ttl))

        self.propose(["lease_grant", lease, ttl * 1000], done, grows=True)

    def lease_revoke(self, m: dict[str, Any]) -> None:
        """``/lease/revoke``."""
        lease = m["ID"]
        if lease <= 0:
            raise convert.refusal("lease_not_found")

        def done(result: Any) -> None:
            if not result["revoked"]:
                raise convert.refusal("lease_not_found")
            self.reply(result["revision"])

        def looked(keys: list[bytes]) -> None:
            for key in keys:
                self.need(auth.WRITE, key)
            self.propose(["lease_revoke", [lease], True], done)

        self.query(lambda store: _lease_keys(store, lease), looked)

    def lease_keepalive(self, messages: Messages) -> None:
        """``/lease/keepalive``: an answer for every message."""
        KeepAlives(self, messages).start()

    def lease_time_to_live(self, m: dict[str, Any]) -> None:
        """``/lease/timetolive``."""
        lease = m["ID"]
        keys: list[bytes] = []

        def done(answer: Any) -> None:
            left_ms, granted_ms = answer
            if left_ms < 0:
                self.reply(**lean(ID=lease), TTL="-1")
                return
            shown = [b64(key) for key in keys] if m["keys"] else []
            self.reply(**lean(ID=lease, TTL=left_ms // 1000, grantedTTL=granted_ms // 1000, keys=shown))

        def looked(found: list[bytes]) -> None:
            keys.extend(found)
            if any(key.startswith(OWN_PREFIX) for key in keys):  # a machine's: not there for clients
                done([-1, 0])
                return
            for key in keys if m["keys"] else []:
                self.need(auth.READ, key)
            if lease > 0:
                self.ask(TimeToLive(lease), done)
            else:
                done([-1, 0])

        self.query(lambda store: _lease_keys(store, lease), looked)

    def lease_leases(self, _: dict[str, Any]) -> None:
        """``/lease/leases``."""

        def look(store: Store) -> list[int]:
            return [lease for lease in sorted(store.leases) if not store.is_own_lease(lease)]

        self.query(look, lambda found: self.reply(**lean(leases=[lean(ID=lease) for lease in found])))

    # -- watching ------------------------------------------------------------------------------

    def watch(self, messages: Messages) -> None:
        """``/watch``: several watches on one stream."""
        WatchStream(self, messages).start()

    # -- locks and elections -------------------------------------------------------------------

    def lock(self, m: dict[str, Any]) -> None:
        """``/lock/lock``: answered when the lock is held."""
        if not m["name"]:
            raise convert.refusal("key_not_found")

        def held(claim: Campaign) -> None:
            self.reply(key=b64(claim.key))

        Campaign(self, m["name"], m["lease"], b"", held).start()

    def unlock(self, m: dict[str, Any]) -> None:
        """``/lock/unlock``."""
        self._delete(["delete", convert.need_key(m["key"]), None], lambda result: self.reply(result["revision"]))

    def campaign(self, m: dict[str, Any]) -> None:
        """``/election/campaign``: answered when elected."""

        def elected(claim: Campaign) -> None:
            leader = lean(name=m["name"], key=claim.key, rev=claim.created, lease=claim.lease)
            self.reply(leader=leader)

        Campaign(self, m["name"], m["lease"], m["value"], elected).start()

    def proclaim(self, m: dict[str, Any]) -> None:
        """``/election/proclaim``: another value, while still elected."""
        leader = m["leader"] or read("LeaderKey", {})
        put = convert.put_of(
            {**read("PutRequest", {}), "key": leader["key"], "value": m["value"], "lease": leader["lease"]}
        )
        self.need(auth.WRITE, put[1])

        def done(result: Any) -> None:
            if not result["succeeded"]:
                raise V3Error(Grpc.UNKNOWN, "election: not leader")
            self.reply(result["revision"])

        held = [[put[1], "create", "=", leader["rev"]]]
        self.propose(["txn", held, [put], [], True], done, grows=True)

    def leader(self, m: dict[str, Any]) -> None:
        """``/election/leader``."""
        self.need(auth.READ, m["name"] + b"/", prefix_end(m["name"] + b"/"))

        def done(found: Any) -> None:
            if found is None:
                raise V3Error(Grpc.UNKNOWN, "election: no leader")
            self.reply(kv=convert.pair_answer(*found))

        self.query(lambda store: self.door.leaders.find(store, m["name"]), done)

    def observe(self, m: dict[str, Any]) -> None:
        """``/election/observe``: the leader, whenever it changes."""
        self.need(auth.READ, m["name"] + b"/", prefix_end(m["name"] + b"/"))
        self.begin()
        Observe(self, m["name"]).start()

    def resign(self, m: dict[str, Any]) -> None:
        """``/election/resign``."""
        leader = m["leader"] or read("LeaderKey", {})
        key = convert.need_key(leader["key"])
        self.need(auth.WRITE, key)
        held = [[key, "create", "=", leader["rev"]]]
        self.propose(["txn", held, [["delete", key]], [], True], lambda result: self.reply(result["revision"]))


def _lease_keys(store: Store, lease: int) -> list[bytes]:
    held = store.leases.get(lease)
    return sorted(held.keys) if held is not None else []


def _puts(steps: list[Any]) -> bool:
    return any(step[0] == "put" or (step[0] == "txn" and (_puts(step[2]) or _puts(step[3]))) for step in steps)


#: Path below /v3 -> (method, who may call it).
PATHS: dict[str, tuple[Any, Right]] = {
    "/kv/range": (V3Request.range, Right.ANY),
    "/kv/put": (V3Request.put, Right.ANY),
    "/kv/deleterange": (V3Request.delete, Right.ANY),
    "/kv/txn": (V3Request.txn, Right.ANY),
    "/kv/compaction": (V3Request.compaction, Right.ANY),
    "/watch": (V3Request.watch, Right.ANY),
    "/lease/grant": (V3Request.lease_grant, Right.ANY),
    "/lease/revoke": (V3Request.lease_revoke, Right.ANY),
    "/lease/keepalive": (V3Request.lease_keepalive, Right.ANY),
    "/lease/timetolive": (V3Request.lease_time_to_live, Right.ANY),
    "/lease/leases": (V3Request.lease_leases, Right.ANY),
    "/lock/lock": (V3Request.lock, Right.ANY),
    "/lock/unlock": (V3Request.unlock, Right.ANY),
    "/election/campaign": (V3Request.campaign, Right.ANY),
    "/election/proclaim": (V3Request.proclaim, Right.ANY),
    "/election/leader": (V3Request.leader, Right.ANY),
    "/election/observe": (V3Request.observe, Right.ANY),
    "/election/resign": (V3Request.resign, Right.ANY),
    "/cluster/member/list": (cluster.member_list, Right.ANY),
    "/cluster/member/add": (cluster.member_add, Right.OPERATE),
    "/cluster/member/remove": (cluster.member_remove, Right.OPERATE),
    "/cluster/member/update": (cluster.member_update, Right.OPERATE),
    "/cluster/member/promote": (cluster.member_promote, Right.OPERATE),
    "/maintenance/status": (cluster.status, Right.ANY),
    "/maintenance/alarm": (cluster.alarm, Right.ROOT),
    "/maintenance/defragment": (cluster.defragment, Right.OPERATE),
    "/maintenance/hash": (cluster.hash_all, Right.ROOT),
    "/maintenance/hashkv": (cluster.hash_kv, Right.ROOT),
    "/maintenance/snapshot": (cluster.snapshot, Right.OPERATE),
    "/maintenance/transfer-leadership": (cluster.transfer_leadership, Right.OPERATE),
    "/auth/enable": (users.auth_enable, Right.USERS),
    "/auth/disable": (users.auth_disable, Right.USERS),
    "/auth/status": (users.auth_status, Right.ANY),
    "/auth/authenticate": (users.authenticate, Right.ANY),
    "/auth/user/add": (users.user_add, Right.USERS),
    "/auth/user/get": (users.user_get, Right.ANY),
    "/auth/user/list": (users.user_list, Right.USERS),
    "/auth/user/delete": (users.user_delete, Right.USERS),
    "/auth/user/changepw": (users.user_password, Right.USERS),
    "/auth/user/grant": (users.user_grant, Right.USERS),
    "/auth/user/revoke": (users.user_revoke, Right.USERS),
    "/auth/role/add": (users.role_add, Right.USERS),
    "/auth/role/get": (users.role_get, Right.ANY),
    "/auth/role/list": (users.role_list, Right.USERS),
    "/auth/role/delete": (users.role_delete, Right.USERS),
    "/auth/role/grant": (users.role_grant, Right.USERS),
    "/auth/role/revoke": (users.role_revoke, Right.USERS),
}
#: Older spellings that etcd 3.4 still takes.
ALIASES: Final = {f"/kv{path}": path for path in ("/lease/revoke", "/lease/timetolive", "/lease/leases")}
PATHS |= {alias: PATHS[path] for alias, path in ALIASES.items()}
#: Paths that are about keys; members, status and alarms stay open where keys are closed.
_OF_KEYS: Final = ("/kv/", "/watch", "/lease/", "/lock/", "/election/")
#: Paths that need no name while authentication is on.
NAMELESS: Final = frozenset({"/auth/authenticate", "/auth/status"})
