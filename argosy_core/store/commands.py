"""This module has a constructor for each command of the store, and views that read a command's arguments by name.

A command is a plain list, ``[name, argument, ...]``, because that is what the log and the messages between hosts
hold.  This module alone knows the positions; ``argosy_core/store/shapes.py`` checks them before a command is applied.
Hosts of every version apply the same log, so the list that a constructor returns must never change.

The types cost nothing at run time: they only keep comparisons, operations and commands from being mixed up.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, Literal, NamedTuple, NewType

#: What is proposed to the store.
Command = NewType("Command", list[Any])
#: One step of a transaction.  All but :func:`get` are also commands of their own.
Operation = NewType("Operation", Command)
#: One condition of a transaction.
Compare = NewType("Compare", list[Any])
#: One change of users or roles, for :func:`auth` and :func:`auth_batch`.
AuthChange = NewType("AuthChange", list[Any])

Target = Literal["value", "create", "mod", "version", "lease"]
Operator = Literal["=", "!=", "<", ">"]

PUT: Final = "put"
DELETE: Final = "delete"
RANGE: Final = "range"
TXN: Final = "txn"
LONG_TXN: Final = "long_txn"
COMPACT: Final = "compact"
HISTORY: Final = "history"
LEASE_GRANT: Final = "lease_grant"
LEASE_EXTEND: Final = "lease_extend"
LEASE_REVOKE: Final = "lease_revoke"
AUTH: Final = "auth"
LOCK: Final = "lock"
LOCKSMITH: Final = "locksmith"
EXPIRE: Final = "expire"
V2_SET: Final = "v2_set"
V2_CREATE: Final = "v2_create"
V2_UPDATE: Final = "v2_update"
V2_CAS: Final = "v2_cas"
V2_DELETE: Final = "v2_delete"
V2_CAD: Final = "v2_cad"


class Options(NamedTuple):
    """These are the options of a range read. By default it returns every key, at the current revision, in key order."""

    revision: int = 0
    limit: int = 0
    order: str = ""  # "", "ascend" or "descend"
    target: str = "key"
    count_only: bool = False
    min_mod: int = 0
    max_mod: int = 0
    min_create: int = 0
    max_create: int = 0
    #: asked by a client of the etcd APIs, from whom Argosy's own keys are hidden
    outer: bool = False


# -- keys and transactions ---------------------------------------------------------------------------


def put(key: bytes, value: bytes) -> Operation:
    """Write a key without a lease."""
    return Operation(Command([PUT, key, value]))


def put_leased(key: bytes, value: bytes | None, lease: int | None) -> Operation:
    """Write a key and attach it to a lease, 0 for none.  None keeps the key's present value, or lease."""
    return Operation(Command([PUT, key, value, lease]))


def with_value(operation: Operation, value: bytes) -> Operation:
    """Return the same put with another value."""
    return Operation(Command([PUT, operation[1], value, *operation[3:]]))


def delete(key: bytes) -> Operation:
    """Delete one key."""
    return Operation(Command([DELETE, key]))


def delete_range(key: bytes, end: bytes | None) -> Operation:
    """Delete [key, end); an empty ``end`` is no bound, and None means ``key`` alone."""
    return Operation(Command([DELETE, key, end]))


def client_delete(key: bytes, end: bytes | None) -> Command:
    """Delete a range as :func:`delete_range` does, for a client of the etcd APIs. Argosy's own keys are spared."""
    return Command([DELETE, key, end, True])


def get(key: bytes, end: bytes | None = None, options: Options | None = None) -> Operation:
    """Read a key or a range. This is valid only inside a transaction."""
    return Operation(Command([RANGE, key, end] if options is None else [RANGE, key, end, [*options]]))


def txn(compares: Iterable[Compare], success: Iterable[Operation], failure: Iterable[Operation] = ()) -> Operation:
    """Run ``success`` if all comparisons hold, else ``failure``, in one revision."""
    return Operation(Command([TXN, [*compares], [*success], [*failure]]))


def client_txn(compares: Iterable[Compare], success: Iterable[Operation], failure: Iterable[Operation] = ()) -> Command:
    """Run a :func:`txn` for a client of the etcd APIs, which neither sees nor changes Argosy's own keys."""
    return Command([TXN, [*compares], [*success], [*failure], True])


def long_txn(
    compares: Iterable[Compare], success: Iterable[Operation], failure: Iterable[Operation], operations_max: int
) -> Command:
    """Run a :func:`client_txn` with a higher limit of operations."""
    return Command([LONG_TXN, [*compares], [*success], [*failure], True, operations_max])


def compare(key: bytes, target: Target, operator: Operator, operand: bytes | int) -> Compare:
    """Compare a field of a key: its value with bytes, the others with a number, which is 0 for a missing key."""
    return Compare([key, target, operator, operand])


def compare_range(key: bytes, end: bytes | None, target: Target, operator: Operator, operand: bytes | int) -> Compare:
    """Apply :func:`compare` to every key of a range. ``end`` is as in :func:`delete_range`."""
    return Compare([key, target, operator, operand, end])


def modified_at(key: bytes, revision: int) -> Compare:
    """Require that the key was last written at this revision or, for 0, that it does not exist."""
    return Compare([key, "mod", "=", revision])


def created_at(key: bytes, revision: int) -> Compare:
    """Require that the key was created at this revision or, for 0, that it does not exist."""
    return Compare([key, "create", "=", revision])


def absent(key: bytes) -> Compare:
    """Require that the key does not exist."""
    return Compare([key, "version", "=", 0])


# -- history and leases ------------------------------------------------------------------------------


def compact(revision: int, inclusive: bool = False) -> Command:
    """Drop the history before a revision. With ``inclusive``, also drop the events of that revision."""
    return Command([COMPACT, revision, True] if inclusive else [COMPACT, revision])


def set_history(revisions: int, age_ms: int) -> Command:
    """Keep at most so many revisions of history, and none older than ``age_ms``."""
    return Command([HISTORY, revisions, age_ms])


def lease_grant(lease: int, ttl_ms: int) -> Command:
    """Create a lease with this id."""
    return Command([LEASE_GRANT, lease, ttl_ms])


def lease_extend(leases: Iterable[int], ttl_ms: int) -> Command:
    """Raise the TTL of leases to at least ``ttl_ms``."""
    return Command([LEASE_EXTEND, [*leases], ttl_ms])


def lease_revoke(leases: Iterable[int]) -> Command:
    """Revoke leases and delete their keys."""
    return Command([LEASE_REVOKE, [*leases]])


def client_lease_revoke(leases: Iterable[int]) -> Command:
    """Revoke leases as :func:`lease_revoke` does, for a client of the etcd APIs. Argosy's own leases are spared."""
    return Command([LEASE_REVOKE, [*leases], True])


# -- the v2 tree; a TTL of None is no expiry, and a ``prev_index`` of 0 is no condition ---------------


def v2_set(path: str, value: bytes, ttl_ms: int | None, directory: bool, refresh: bool | None = None) -> Command:
    """Set a node, as a PUT without conditions does. A ``refresh`` of None is left out, and means False."""
    if refresh is None:
        return Command([V2_SET, path, value, ttl_ms, directory])
    return Command([V2_SET, path, value, ttl_ms, directory, refresh])


def v2_create(path: str, value: bytes, ttl_ms: int | None, directory: bool, in_order: bool) -> Command:
    """Create a node, as a PUT with ``prevExist=false`` does or, with ``in_order``, as a POST does."""
    return Command([V2_CREATE, path, value, ttl_ms, directory, in_order])


def v2_update(path: str, value: bytes | None, ttl_ms: int | None, refresh: bool) -> Command:
    """Update an existing node, as a PUT with ``prevExist=true`` does."""
    return Command([V2_UPDATE, path, value, ttl_ms, refresh])


def v2_compare_and_swap(
    path: str, value: bytes, ttl_ms: int | None, prev_value: bytes | None, prev_index: int, refresh: bool
) -> Command:
    """Update a node on a condition, as a PUT with ``prevValue`` or ``prevIndex`` does."""
    return Command([V2_CAS, path, value, ttl_ms, prev_value, prev_index, refresh])


def v2_delete(path: str, directory: bool, recursive: bool) -> Command:
    """Delete a node, as a DELETE without conditions does."""
    return Command([V2_DELETE, path, directory, recursive])


def v2_compare_and_delete(path: str, prev_value: bytes | None, prev_index: int) -> Command:
    """Delete a node on a condition, as a DELETE with ``prevValue`` or ``prevIndex`` does."""
    return Command([V2_CAD, path, prev_value, prev_index])


def expire() -> Command:
    """Delete the keys and directories whose TTL has run out."""
    return Command([EXPIRE])


def locksmith(change: Command) -> Command:
    """Apply a v2 command to locksmith's semaphore, and then make the same change to the reboot lock."""
    return Command([LOCKSMITH, change])


# -- the reboot lock; ``by`` is who asks, and ``voters`` are the machines whose quorum is guarded -----


def lock_acquire(
    group: str, machine: str, *, reason: str, boot_id: str, wait: bool, by: str, via: str, voters: list[str]
) -> Command:
    """Take a slot or, with ``wait``, join the queue; ``via`` is the machine whose host waits for the grant."""
    arguments = {"machine": machine, "reason": reason, "boot_id": boot_id, "wait": wait, "by": by, "via": via}
    return Command([LOCK, group, "acquire", {**arguments, "voters": voters}])


def lock_release(group: str, machine: str, *, token: int, force: bool, by: str, voters: list[str]) -> Command:
    """Release a slot, or leave the queue."""
    arguments = {"machine": machine, "token": token, "force": force, "by": by, "voters": voters}
    return Command([LOCK, group, "release", arguments])


def lock_set_phase(group: str, machine: str, *, token: int, phase: str, deadline_s: int, voters: list[str]) -> Command:
    """Set a holder's own phase, and the seconds that it may take."""
    arguments = {"machine": machine, "token": token, "phase": phase, "deadline_s": deadline_s, "by": machine}
    return Command([LOCK, group, "phase", {**arguments, "voters": voters}])


def lock_set_max(group: str, max_holders: int, *, by: str, voters: list[str]) -> Command:
    """Change the number of slots."""
    return Command([LOCK, group, "set_max", {"max_holders": max_holders, "by": by, "voters": voters}])


def lock_forget(group: str, machine: str) -> Command:
    """Remove a machine that has left the cluster from the holders and the queue."""
    return Command([LOCK, group, "forget", {"machine": machine}])


def lock_reconcile(group: str, *, by: str, voters: list[str]) -> Command:
    """Drop waiters whose host is gone, and grant free slots."""
    return Command([LOCK, group, "look", {"voters": voters, "by": by}])


# -- users and roles ---------------------------------------------------------------------------------


def auth(change: AuthChange) -> Command:
    """Apply one change of users or roles."""
    return Command([AUTH, *change])


def auth_batch(changes: Iterable[AuthChange]) -> Command:
    """Apply all of these changes, or none."""
    return Command([AUTH, "all", {"changes": [*changes]}])


def auth_enable(secret: str, guest: bool) -> AuthChange:
    """Turn authentication on. ``secret`` signs tokens. With ``guest``, create v2's guest role if it is missing."""
    return AuthChange(["enable", {"secret": secret, "guest": guest}])


def auth_disable() -> AuthChange:
    """Turn authentication off."""
    return AuthChange(["disable", {}])


def user_add(name: str, password_hash: str, roles: list[str] | None = None) -> AuthChange:
    """Add a user."""
    if roles is None:
        return AuthChange(["user_add", {"name": name, "hash": password_hash}])
    return AuthChange(["user_add", {"name": name, "hash": password_hash, "roles": roles}])


def user_delete(name: str) -> AuthChange:
    """Delete a user."""
    return AuthChange(["user_delete", {"name": name}])


def user_set_password(name: str, password_hash: str) -> AuthChange:
    """Change a user's password."""
    return AuthChange(["user_password", {"name": name, "hash": password_hash}])


def user_set_roles(name: str, roles: list[str]) -> AuthChange:
    """Replace a user's roles; as in v2, they need not exist."""
    return AuthChange(["user_roles", {"name": name, "roles": roles}])


def user_grant(name: str, role: str) -> AuthChange:
    """Grant a role to a user."""
    return AuthChange(["user_grant", {"name": name, "role": role}])


def user_revoke(name: str, role: str) -> AuthChange:
    """Revoke a role from a user."""
    return AuthChange(["user_revoke", {"name": name, "role": role}])


def role_add(name: str) -> AuthChange:
    """Add a role."""
    return AuthChange(["role_add", {"name": name}])


def role_delete(name: str) -> AuthChange:
    """Delete a role, and revoke it from its users, as v3 does."""
    return AuthChange(["role_delete", {"name": name}])


def role_drop(name: str) -> AuthChange:
    """Delete a role, but leave its name with its users, as v2 does."""
    return AuthChange(["role_drop", {"name": name}])


def role_sort(name: str) -> AuthChange:
    """Sort a role's permissions by key, as v2 does after a change."""
    return AuthChange(["role_sort", {"name": name}])


def role_grant(name: str, right: str, key: bytes, end: bytes | None) -> AuthChange:
    """Permit a role to read (``r``), write (``w``) or do both (``rw``) in a range."""
    return AuthChange(["role_grant", {"name": name, "right": right, "key": key, "end": end}])


def role_revoke(name: str, key: bytes, end: bytes | None, right: str | None = None) -> AuthChange:
    """Revoke a role's permission for a range, or only one ``right`` of it."""
    if right is None:
        return AuthChange(["role_revoke", {"name": name, "key": key, "end": end}])
    return AuthChange(["role_revoke", {"name": name, "right": right, "key": key, "end": end}])


# -- views; each takes a well-formed list of its kind, and fills in the arguments that were left out --


def name_of(command: list[Any]) -> str:
    """Return the name of a command or an operation, such as :data:`PUT`, or an empty string if it has none."""
    name = command[0]
    return name if type(name) is str else ""


def key_of(operation: list[Any]) -> bytes:
    """Return the key of a put, or the first key of a delete or a get."""
    key: bytes = operation[1]
    return key


class PutView:
    """This view names the arguments of :func:`put` and :func:`put_leased`."""

    __slots__ = ("key", "lease", "value")

    def __init__(self, operation: list[Any]) -> None:
        self.key: bytes = operation[1]
        self.value: bytes | None = operation[2]
        self.lease: int | None = operation[3] if len(operation) > 3 else 0


class DeleteView:
    """This view names the arguments of :func:`delete` and :func:`delete_range`."""

    __slots__ = ("end", "key")

    def __init__(self, operation: list[Any]) -> None:
        self.key: bytes = operation[1]
        self.end: bytes | None = operation[2] if len(operation) > 2 else None


class GetView:
    """This view names the arguments of :func:`get`."""

    __slots__ = ("end", "key", "options")

    def __init__(self, operation: list[Any]) -> None:
        self.key: bytes = operation[1]
        self.end: bytes | None = operation[2] if len(operation) > 2 else None
        self.options = Options(*operation[3]) if len(operation) > 3 else Options()


class TxnView:
    """This view names the arguments of a transaction. Its lists are those of the command, not copies."""

    __slots__ = ("compares", "failure", "success")

    def __init__(self, command: list[Any]) -> None:
        self.compares: list[Compare] = command[1]
        self.success: list[Operation] = command[2]
        self.failure: list[Operation] = command[3]

    @property
    def size(self) -> int:
        """Return the number of comparisons and operations, without those of nested transactions."""
        return len(self.compares) + len(self.success) + len(self.failure)


class CompareView:
    """This view names the arguments of :func:`compare` and :func:`compare_range`."""

    __slots__ = ("end", "key", "operand", "operator", "target")

    def __init__(self, condition: list[Any]) -> None:
        self.key: bytes = condition[0]
        self.target: Target = condition[1]
        self.operator: Operator = condition[2]
        self.operand: bytes | int = condition[3]
        self.end: bytes | None = condition[4] if len(condition) > 4 else None


class LeaseGrantView:
    """This view names the arguments of :func:`lease_grant`."""

    __slots__ = ("lease", "ttl_ms")

    def __init__(self, command: list[Any]) -> None:
        self.lease: int = command[1]
        self.ttl_ms: int = command[2]


class LeaseRevokeView:
    """This view names the arguments of :func:`lease_revoke`."""

    __slots__ = ("leases",)

    def __init__(self, command: list[Any]) -> None:
        self.leases: list[int] = command[1]


class LockView:
    """This view names the arguments of a command of the reboot lock.

    ``argosy_core/store/locks.py`` checks those of its verb.
    """

    __slots__ = ("arguments", "group", "verb")

    def __init__(self, command: list[Any]) -> None:
        self.group: str = command[1]
        self.verb: str = command[2]
        self.arguments: dict[str, Any] = command[3]


class AuthView:
    """This view names the arguments of a change of users or roles.

    ``argosy_core/store/auth.py`` checks those of its verb.
    """

    __slots__ = ("arguments", "verb")

    def __init__(self, command: list[Any]) -> None:
        self.verb: str = command[1]
        self.arguments: dict[str, Any] = command[2]
