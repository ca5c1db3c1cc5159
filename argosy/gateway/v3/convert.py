"""Translation between etcd's v3 messages and the store's commands: pure, both ways."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from argosy_core.store import auth, commands
from argosy_core.store.commands import Compare, Operation, Operator, Options, Target
from argosy_core.store.kv import Found, Pair
from argosy_core.store.store import OWN_PREFIX, Event, Item, StoreError
from kernel.errors import OUTCOMES, ArgosyError, Grpc, code_of

from ..subscriptions import DENIED
from .encoding import Form, b64, lean
from .messages import COMPARED, PERMISSION, RESULT, TARGET

#: Largest request, in bytes of its JSON body (etcd's default is 1.5 MiB of protobuf).
REQUEST_BYTES_MAX: Final = 3 * 1024 * 1024
#: Seconds that a lease lives at least, and at most.
LEASE_TTL_S_MIN = 2
LEASE_TTL_S_MAX = 9_000_000_000
#: etcd's messages for the errors that it has too.
SENTENCES: Final = {
    "key_not_found": "etcdserver: key not found",
    "lease_not_found": "etcdserver: requested lease not found",
    "lease_exists": "etcdserver: lease already exists",
    "lease_ttl": "etcdserver: too large lease TTL",
    "duplicate_key": "etcdserver: duplicate key given in txn request",
    "too_many_operations": "etcdserver: too many operations in txn request",
    "compacted": "etcdserver: mvcc: required revision has been compacted",
    "future_revision": "etcdserver: mvcc: required revision is a future revision",
    "own_key": "etcdserver: permission denied",
    "no_space": "etcdserver: mvcc: database space exceeded",
    "too_large": "etcdserver: request is too large",
    "overloaded": "etcdserver: too many requests",
    "watches_max": "etcdserver: too many watches on this member",
    "no_leader": "etcdserver: no leader",
    "timeout": "etcdserver: request timed out",
    "missing": "etcdserver: member not found",
    "not_caught_up": "etcdserver: can only promote a learner member which is in sync with leader",
    "config_busy": "etcdserver: unhealthy cluster",
    "corrupt": "etcdserver: corrupt cluster",
    "not_leader": "etcdserver: not leader",
}
#: HTTP statuses of gRPC's codes, as etcd's JSON gateway has them.
STATUS: dict[int, int] = {
    Grpc.CANCELED: 408,
    Grpc.UNKNOWN: 500,
    Grpc.INVALID_ARGUMENT: 400,
    Grpc.DEADLINE_EXCEEDED: 504,
    Grpc.NOT_FOUND: 404,
    Grpc.ALREADY_EXISTS: 409,
    Grpc.PERMISSION_DENIED: 403,
    Grpc.RESOURCE_EXHAUSTED: 429,
    Grpc.FAILED_PRECONDITION: 412,
    Grpc.OUT_OF_RANGE: 400,
    Grpc.UNIMPLEMENTED: 501,
    Grpc.INTERNAL: 500,
    Grpc.UNAVAILABLE: 503,
    Grpc.DATA_LOSS: 500,
    Grpc.UNAUTHENTICATED: 401,
}
_AUTH_CODES: Final = {
    "user name is empty": Grpc.INVALID_ARGUMENT,
    "role name is empty": Grpc.INVALID_ARGUMENT,
    "permission not given": Grpc.INVALID_ARGUMENT,
    "invalid auth management": Grpc.INVALID_ARGUMENT,
    "authentication failed, invalid user ID or password": Grpc.INVALID_ARGUMENT,
    "permission denied": Grpc.PERMISSION_DENIED,
    "invalid auth token": Grpc.UNAUTHENTICATED,
}
#: For each target of a comparison: the store's name of it, and the field that has the operand.
_TARGETS: Final[dict[str, tuple[Target, str]]] = {
    "VERSION": ("version", "version"),
    "CREATE": ("create", "create_revision"),
    "MOD": ("mod", "mod_revision"),
    "VALUE": ("value", "value"),
    "LEASE": ("lease", "lease"),
}
_OPERATORS: Final[dict[str, Operator]] = {"EQUAL": "=", "GREATER": ">", "LESS": "<", "NOT_EQUAL": "!="}
_CODE_NAMES: dict[int, str] = {
    Grpc.INVALID_ARGUMENT: "InvalidArgument",
    Grpc.PERMISSION_DENIED: "PermissionDenied",
    Grpc.UNAUTHENTICATED: "Unauthenticated",
}


class V3Error(ArgosyError):
    """An error of the v3 API: gRPC's code, and etcd's own message where it has one."""

    def __init__(self, grpc: int, text: str) -> None:
        super().__init__(text)
        self.code = "etcd"
        self.grpc = grpc

    @property
    def reason(self) -> str:
        """The reason why a watch was not created, in etcd's words."""
        return f"rpc error: code = {_CODE_NAMES.get(self.grpc, 'Unknown')} desc = {self}"


def refusal(code: str) -> V3Error:
    """The refusal with this code, as etcd words it."""
    return V3Error(OUTCOMES[code].grpc, SENTENCES[code])


def auth_error(sentence: str) -> V3Error:
    """One of etcd's errors about users and roles."""
    return V3Error(_AUTH_CODES.get(sentence, Grpc.FAILED_PRECONDITION), f"etcdserver: {sentence}")


def error_of(error: BaseException) -> V3Error:
    """What the store refused, as etcd words it."""
    if isinstance(error, V3Error):
        return error
    if isinstance(error, auth.AuthError):
        return auth_error(error.code)
    code = code_of(error)
    if code in SENTENCES:
        return refusal(code)
    if code == DENIED:
        return V3Error(Grpc.PERMISSION_DENIED, f"etcdserver: permission denied: {error}")
    if isinstance(error, StoreError):
        return V3Error(Grpc.INVALID_ARGUMENT, f"etcdserver: {error}")
    return V3Error(Grpc.UNAVAILABLE, "etcdserver: the store is not available on this host at the moment")


# -- requests --------------------------------------------------------------------------------------


def end_of(range_end: bytes) -> bytes | None:
    """etcd's ``range_end`` as the store's end: none is one key, one zero byte is no bound."""
    return None if not range_end else b"" if range_end == b"\0" else range_end


def need_key(key: bytes) -> bytes:
    """Return the key; raises :class:`V3Error` if it is empty."""
    if not key:
        raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: key is not provided")
    return key


def options_of(m: dict[str, Any]) -> Options:
    """What a range request asks for."""
    target = TARGET.name(m["sort_target"]).lower()
    if not target:
        raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: invalid sort option")
    order = {0: "" if target == "key" else "ascend", 1: "ascend", 2: "descend"}.get(m["sort_order"], "")
    if not order:  # an unknown order sorts by key
        target = "key"
    return Options(
        max(0, m["revision"]),
        max(0, m["limit"]),
        order,
        target,
        m["count_only"],
        max(0, m["min_mod_revision"]),
        max(0, m["max_mod_revision"]),
        max(0, m["min_create_revision"]),
        max(0, m["max_create_revision"]),
        outer=True,
    )


def put_of(m: dict[str, Any]) -> Operation:
    """A put, as a command or an operation of a transaction."""
    key = need_key(m["key"])
    if key.startswith(OWN_PREFIX):
        raise auth_error("permission denied")
    if m["ignore_value"] and m["value"]:
        raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: value is provided")
    if m["ignore_lease"] and m["lease"]:
        raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: lease is provided")
    if m["lease"] < 0:
        raise refusal("lease_not_found")
    value = None if m["ignore_value"] else m["value"]
    return commands.put_leased(key, value, None if m["ignore_lease"] else m["lease"])


def delete_of(m: dict[str, Any]) -> Operation:
    """A deletion as an operation of a transaction."""
    return commands.delete_range(need_key(m["key"]), end_of(m["range_end"]))


def txn_of(m: dict[str, Any]) -> Operation:
    """A transaction as an operation of another one."""
    compares = [_compare_of(c) for c in m["compare"]]
    return commands.txn(compares, [_op_of(op) for op in m["success"]], [_op_of(op) for op in m["failure"]])


def _compare_of(m: dict[str, Any]) -> Compare:
    key = need_key(m["key"])
    end = end_of(m["range_end"])
    compared = COMPARED.name(m["target"])
    result = RESULT.name(m["result"])
    if not compared or not result:
        return _compare_unknown(key, end, compared, result)
    target, field = _TARGETS[compared]
    return commands.compare_range(key, end, target, _OPERATORS[result], m[field])


def _compare_unknown(key: bytes, end: bytes | None, compared: str, result: str) -> Compare:
    """A comparison with an unknown target or result, as etcd evaluates it.

    An unknown target compares as equal, and an unknown result holds, except that the value of a missing key cannot be
    compared.  A comparison of the version with -1 or 0 has the same outcome.
    """
    if result not in ("", "EQUAL"):
        return commands.compare_range(key, end, "version", "<", 0)
    return commands.compare_range(key, end, "version", ">", 0 if compared == "VALUE" else -1)


def _op_of(m: dict[str, Any]) -> Operation:
    if m["request_range"] is not None:
        asked = m["request_range"]
        return commands.get(need_key(asked["key"]), end_of(asked["range_end"]), options_of(asked))
    if m["request_put"] is not None:
        return put_of(m["request_put"])
    if m["request_delete_range"] is not None:
        return delete_of(m["request_delete_range"])
    if m["request_txn"] is not None:
        return txn_of(m["request_txn"])
    raise V3Error(Grpc.INVALID_ARGUMENT, "etcdserver: key not found")


def needs_of_txn(m: dict[str, Any]) -> list[tuple[str, bytes, bytes | None]]:
    """(right, key, end) of everything a transaction may touch, or show."""
    needs: list[tuple[str, bytes, bytes | None]] = []
    needs += [(auth.READ, c["key"], end_of(c["range_end"])) for c in m["compare"]]
    for op in (*m["success"], *m["failure"]):
        if op["request_txn"] is not None:
            needs += needs_of_txn(op["request_txn"])
        elif op["request_range"] is not None:
            asked = op["request_range"]
            needs.append((auth.READ, asked["key"], end_of(asked["range_end"])))
        else:
            asked = op["request_put"] or op["request_delete_range"]
            end = end_of(asked.get("range_end", b""))
            needs.append((auth.WRITE, asked["key"], end))
            if asked["prev_kv"]:
                needs.append((auth.READ, asked["key"], end))
    return needs


def leases_of_txn(m: dict[str, Any]) -> set[int]:
    """The leases that a transaction may attach keys to."""
    leases: set[int] = set()
    for op in m["success"] + m["failure"]:
        if op["request_txn"] is not None:
            leases |= leases_of_txn(op["request_txn"])
        elif op["request_put"] is not None:
            leases.add(op["request_put"]["lease"])
    return leases


# -- answers ---------------------------------------------------------------------------------------


def pair_answer(key: bytes, item: Item, keys_only: bool = False, form: Form = lean) -> dict[str, Any]:
    """A key with its value and numbers."""
    return form(
        key=key,
        create_revision=item.create,
        mod_revision=item.mod,
        version=item.version,
        value=b"" if keys_only else item.value,
        lease=item.lease,
    )


#: Makes the field of an answer that lists pairs, with or without their values; by default :func:`pair_answer` does.
Listing = Callable[[list[Pair], bool], object] | None


def _listed(pairs: list[Pair], keys_only: bool, form: Form, listing: Listing) -> object:
    if listing is not None:
        return listing(pairs, keys_only)
    return [pair_answer(key, item, keys_only, form) for key, item in pairs]


def range_answer(found: Found, keys_only: bool, form: Form = lean, listing: Listing = None) -> dict[str, Any]:
    """What a range found."""
    return form(kvs=_listed(found.items, keys_only, form, listing), more=found.more, count=found.count)


def prev_answer(key: bytes, prev: Item | None, wanted: bool, form: Form) -> dict[str, Any]:
    """What a put replaced, if that was asked for."""
    return form(prev_kv=pair_answer(key, prev, form=form) if wanted and prev is not None else None)


def delete_answer(prevs: list[Pair], wanted: bool, form: Form, listing: Listing = None) -> dict[str, Any]:
    """What a deletion removed."""
    return form(deleted=len(prevs), prev_kvs=_listed(prevs, False, form, listing) if wanted else [])


def txn_answer(
    asked: dict[str, Any], result: dict[str, Any], revision: int, form: Form, listing: Listing = None
) -> dict[str, Any]:
    """The branch that was taken, operation by operation.

    Each answer's header has the revision as of that operation: the transaction's own one from
    its first write on, the one before it until then.
    """
    return _branch(asked, result, [revision - _wrote(asked, result)], revision, form, listing)


def _taken(asked: dict[str, Any], result: dict[str, Any]) -> Iterator[tuple[dict[str, Any], Any]]:
    return zip(asked["success"] if result["succeeded"] else asked["failure"], result["responses"], strict=True)


def _wrote(asked: dict[str, Any], result: dict[str, Any]) -> bool:
    for op, got in _taken(asked, result):
        if op["request_put"] is not None or (op["request_delete_range"] is not None and got):
            return True
        if op["request_txn"] is not None and _wrote(op["request_txn"], got):
            return True
    return False


def _branch(
    asked: dict[str, Any], result: dict[str, Any], at: list[int], revision: int, form: Form, listing: Listing
) -> dict[str, Any]:
    """``at``: the revision so far, in a list because the levels below move it as well."""
    responses: list[dict[str, Any]] = []
    for op, got in _taken(asked, result):
        if op["request_txn"] is not None:
            nested = _branch(op["request_txn"], got, at, revision, form, listing)
            responses.append({"response_txn": {"header": {}, **nested}})
            continue
        if op["request_put"] is not None or (op["request_delete_range"] is not None and got):
            at[0] = revision
        header = {"header": form(revision=at[0])}
        if op["request_range"] is not None:
            keys_only = op["request_range"]["keys_only"]
            answer = {"response_range": {**header, **range_answer(got, keys_only, form, listing)}}
        elif op["request_put"] is not None:
            put = op["request_put"]
            answer = {"response_put": {**header, **prev_answer(put["key"], got, put["prev_kv"], form)}}
        else:
            wanted = op["request_delete_range"]["prev_kv"]
            answer = {"response_delete_range": {**header, **delete_answer(got, wanted, form, listing)}}
        responses.append(answer)
    return form(succeeded=result["succeeded"], responses=responses)


def event_answers(
    event: Event, key: bytes, end: bytes | None, no_put: bool, no_delete: bool, prev: bool
) -> list[dict[str, Any]]:
    """What a watcher of [key, end) sees of a revision; Argosy's own keys are hidden."""
    out = []
    for change in event.changes:
        name = change.key
        inside = name == key if end is None else name >= key and (not end or name < end)
        if not inside or name.startswith(OWN_PREFIX):
            continue
        before = {"prev_kv": pair_answer(name, change.prev)} if prev and change.prev is not None else {}
        if change.item is not None and not no_put:
            out.append({"kv": pair_answer(name, change.item), **before})
        elif change.item is None and not no_delete:
            gone: dict[str, Any] = {"type": "DELETE", "kv": lean(key=name, mod_revision=event.revision)}
            out.append(gone | before)
    return out


def grant_answer(grant: auth.Grant) -> dict[str, Any]:
    """A permission of a role."""
    right, key, end = grant
    kind = {"r": "READ", "w": "WRITE", "rw": "READWRITE"}[right]
    out: dict[str, Any] = {} if kind == PERMISSION.names[0] else {"permType": kind}
    out["key"] = b64(key)
    return out | lean(range_end=b"\0" if end == b"" else end)
