"""Users and roles of etcd's v2 and v3 APIs, kept together in one key of the store.

Every change is decided when it is applied, on every peer alike.  A role has ranges of keys that it may
read or write; a v2 pattern is a range, too (``/app/*`` is the prefix ``/app/``).  The role ``root`` may
do everything and needs no entry; the role ``guest``, if it exists, applies to clients without a name.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from .commands import AuthView
from .keyspace import OWN_PREFIX, Keyspace, StoreError, prefix_end

KEY = OWN_PREFIX + b"auth"
ROOT = "root"
GUEST = "guest"
READ = "r"
WRITE = "w"
#: Users, and roles, that one cluster may have.
NAMES_MAX = 10_000
#: Size of the stored auth state, in bytes, above which no change that enlarges it is proposed.
BYTES_MAX = 4 * 1024 * 1024
#: Ranges that one role may hold.
RANGES_MAX = 1_000


class AuthError(StoreError):
    """A change of users or roles that is refused; ``code`` selects etcd's message."""


#: (right, first key, end); the right is r, w or rw.  An end of None is one key, an empty one is no bound.
Grant = tuple[str, bytes, bytes | None]


class User(NamedTuple):
    """A user; ``text`` is its stored form."""

    hash: str
    roles: tuple[str, ...]
    text: str

    @classmethod
    def of(cls, name: str, hash: str, roles: Iterable[str]) -> User:
        """A user with its stored form."""
        if type(name) is not str:
            raise TypeError("a name must be a string")
        entry = {"hash": hash, "roles": list(roles)}
        return cls(hash, tuple(entry["roles"]), f"{json.dumps(name)}: {json.dumps(entry)}")


@dataclass(slots=True)
class AuthState:
    """The parsed state; never changed once it is shared."""

    enabled: bool = False
    revision: int = 1
    secret: str = ""
    users: dict[str, User] = field(default_factory=dict)
    roles: dict[str, list[Grant]] = field(default_factory=dict)

    def allows(self, roles: list[str], what: str, key: bytes, end: bytes | None) -> bool:
        """Whether one of these roles covers the whole range for reading (r) or writing (w)."""
        if ROOT in roles and not key.startswith(OWN_PREFIX):
            return True
        return covers([grant for role in roles for grant in self.roles.get(role, ())], what, key, end)


def covers(grants: Iterable[Grant], what: str, key: bytes, end: bytes | None) -> bool:
    """Whether these ranges together cover the whole range for reading (r) or writing (w)."""
    if key.startswith(OWN_PREFIX):
        return False
    spans = sorted((low, _above(low, high)) for right, low, high in grants if what in right)
    at = key
    goal = _above(key, end)
    for low, high in spans:  # ranges that touch cover together
        if low <= at and (not high or at < high):
            if not high or (goal and high >= goal):
                return True
            at = high
    return False


def _above(key: bytes, end: bytes | None) -> bytes:
    """The first key above a range; empty for none."""
    return key + b"\0" if end is None else end


def load(value: bytes | None) -> AuthState:
    """Users and roles from their stored form; raises ``ValueError`` if it is damaged."""
    if value is None:
        return AuthState()
    raw = json.loads(value)
    roles = {
        name: [
            (right, bytes.fromhex(low), None if high is None else bytes.fromhex(high)) for right, low, high in grants
        ]
        for name, grants in raw["roles"].items()
    }
    users = {name: User.of(name, entry["hash"], entry["roles"]) for name, entry in raw["users"].items()}
    return AuthState(raw["enabled"], raw["revision"], raw["secret"], users, roles)


def dump(state: AuthState) -> bytes:
    """The reverse of :func:`load`."""
    roles = {
        name: [[right, low.hex(), None if high is None else high.hex()] for right, low, high in grants]
        for name, grants in state.roles.items()
    }
    raw = {"enabled": state.enabled, "revision": state.revision, "roles": roles, "secret": state.secret}
    users = ", ".join([state.users[name].text for name in sorted(state.users)])
    return f'{json.dumps(raw, sort_keys=True)[:-1]}, "users": {{{users}}}}}'.encode()


def state_of(store: Keyspace) -> AuthState:
    """Users and roles of a store; raises ``ValueError`` if they are damaged."""
    item = store.live.get(KEY)
    if item is None:
        return AuthState()
    if store.auth_cache is None or store.auth_cache[0] is not item.value:
        store.auth_cache = item.value, load(item.value)
    return store.auth_cache[1]  # type: ignore[no-any-return]


def pattern_range(pattern: str) -> tuple[bytes, bytes | None]:
    """A v2 pattern as a range: ``/a/*`` is a prefix, ``/a`` one key."""
    path = pattern if pattern.startswith("/") else "/" + pattern
    if path.endswith("*"):
        prefix = path[:-1].encode()
        return prefix, prefix_end(prefix)
    return path.encode(), None


def range_pattern(key: bytes, end: bytes | None) -> str | None:
    """The v2 pattern of a range; None if v2 cannot express it."""
    try:
        text = key.decode()
    except UnicodeDecodeError:
        return None
    if end is None:
        return text
    return text + "*" if end == prefix_end(key) else None


def check_size(store: Keyspace, command: list[Any], size: int) -> None:
    """Raise :class:`AuthError` if a command of ``size`` bytes would exceed the limit for users and roles.

    Called before a command is proposed.  A logged command is applied whatever its size: peers of a version
    with another limit, or none, must come to the same state.
    """
    item = store.live.get(KEY)
    length = len(item.value) if item is not None else 0
    if length + 6 * size + 100 <= BYTES_MAX:  # JSON writes one byte as six at most
        return
    asked = AuthView(command)
    try:
        larger = len(dump(_changed(store, asked.verb, asked.arguments)))
    except StoreError:
        return  # this copy may be older than the leader's, which decides
    if larger > max(BYTES_MAX, length):
        raise AuthError("invalid auth management", f"bytes_max: users and roles may take at most {BYTES_MAX} bytes")


def _changed(store: Keyspace, verb: str, arguments: dict[str, Any]) -> AuthState:
    """Users and roles after a change; raises :class:`AuthError`."""
    known = state_of(store)
    state = replace(known, revision=known.revision + 1, users=dict(known.users), roles=dict(known.roles))
    for name, given in arguments.get("changes", ()) if verb == "all" else [(verb, arguments)]:
        change = _VERBS.get(name)
        if change is None:
            raise AuthError("invalid auth management", f"unknown change {name!r}")
        try:
            change(state, **given)
        except TypeError, ValueError, AttributeError:
            raise AuthError("invalid auth management", f"{name}: an argument is missing or wrong") from None
    return state


def change(store: Keyspace, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
    """Apply one change (see ``_VERBS``), or a list of changes completely or not at all."""
    state = _changed(store, verb, arguments)
    value = dump(state)
    store.write(KEY, value)
    store.auth_cache = value, state
    return {"revision": store.commit()}


def _user(state: AuthState, name: str) -> User:
    if name not in state.users:
        raise AuthError("user name not found", f"there is no user {name!r}")
    return state.users[name]


def _role(state: AuthState, name: str) -> list[Grant]:
    if name not in state.roles:
        raise AuthError("role name not found", f"there is no role {name!r}")
    return state.roles[name]


def _refuse_full(names: dict[str, Any]) -> None:
    if len(names) >= NAMES_MAX:
        raise AuthError("invalid auth management", f"names_max: {NAMES_MAX} exist already")


def _user_add(state: AuthState, name: str, hash: str, roles: list[str] | None = None) -> None:
    if not name:
        raise AuthError("user name is empty", "a user has a name")
    if name in state.users:
        raise AuthError("user name already exists", f"there is a user {name!r} already")
    _refuse_full(state.users)
    state.users[name] = User.of(name, str(hash), dict.fromkeys(map(str, roles or ())))


def _user_delete(state: AuthState, name: str) -> None:
    _user(state, name)
    if state.enabled and name == ROOT:
        raise AuthError("invalid auth management", "root cannot be deleted while authentication is on")
    del state.users[name]


def _user_password(state: AuthState, name: str, hash: str) -> None:
    state.users[name] = User.of(name, str(hash), _user(state, name).roles)


def _user_roles(state: AuthState, name: str, roles: list[str]) -> None:
    """Replace a user's roles; as in v2, they need not exist."""
    if state.enabled and name == ROOT and ROOT not in roles:
        raise AuthError("invalid auth management", "root keeps its role while authentication is on")
    state.users[name] = User.of(name, _user(state, name).hash, sorted({str(role) for role in roles}))


def _user_grant(state: AuthState, name: str, role: str) -> None:
    user = _user(state, name)
    if role != ROOT:
        _role(state, role)
    state.users[name] = User.of(name, user.hash, sorted({*user.roles, role}))


def _user_revoke(state: AuthState, name: str, role: str) -> None:
    user = _user(state, name)
    if role not in user.roles:
        raise AuthError("role is not granted to the user", f"{name!r} does not have {role!r}")
    if state.enabled and (name, role) == (ROOT, ROOT):
        raise AuthError("invalid auth management", "root keeps its role while authentication is on")
    _remove_role(state, name, role)


def _remove_role(state: AuthState, name: str, role: str) -> None:
    user = state.users[name]
    state.users[name] = User.of(name, user.hash, [other for other in user.roles if other != role])


def _role_add(state: AuthState, name: str) -> None:
    if not name:
        raise AuthError("role name is empty", "a role has a name")
    if name in state.roles:
        raise AuthError("role name already exists", f"there is a role {name!r} already")
    _refuse_full(state.roles)
    state.roles[name] = []


def _role_delete(state: AuthState, name: str) -> None:
    if state.enabled and name == ROOT:
        raise AuthError("invalid auth management", "the role root stays while authentication is on")
    _role(state, name)
    del state.roles[name]
    for user in [user for user, entry in state.users.items() if name in entry.roles]:
        _remove_role(state, user, name)


def _role_drop(state: AuthState, name: str) -> None:
    """Delete a role as v2 does: its users keep the name, so a new role of that name applies to them."""
    _role(state, name)
    del state.roles[name]


def _role_sort(state: AuthState, name: str) -> None:
    """v2 orders a role's patterns when it is changed."""
    state.roles[name] = sorted(_role(state, name), key=lambda grant: (grant[1], grant[2] or b""))


def _role_grant(state: AuthState, name: str, right: str, key: bytes, end: bytes | None) -> None:
    grants = _role(state, name)
    if right not in (READ, WRITE, READ + WRITE) or type(key) is not bytes:
        raise ValueError(right)
    kept = [grant for grant in grants if grant[1:] != (key, end)]
    if len(kept) >= RANGES_MAX:
        raise AuthError("invalid auth management", f"ranges_max: {RANGES_MAX} in one role")
    state.roles[name] = [*kept, (right, key, end)]


def _role_revoke(state: AuthState, name: str, key: bytes, end: bytes | None, right: str = READ + WRITE) -> None:
    """Revoke a range, or one of its two rights (v2)."""
    grants = _role(state, name)
    found = [grant for grant in grants if grant[1:] == (key, end)]
    if not found:
        raise AuthError("permission is not granted to the role", f"{name!r} does not have that range")
    kept = [grant for grant in grants if grant[1:] != (key, end)]
    left = "".join(letter for letter in found[0][0] if letter not in right)
    state.roles[name] = kept + ([(left, key, end)] if left else [])


def _enable(state: AuthState, secret: str, guest: bool) -> None:
    if ROOT not in state.users:
        raise AuthError("root user does not exist", "a user named root comes first")
    if ROOT not in state.users[ROOT].roles:
        raise AuthError("root user does not have root role", "grant root to root first")
    if guest and GUEST not in state.roles:
        everything, end = pattern_range("/*")
        state.roles[GUEST] = [(READ + WRITE, everything, end)]
    state.enabled, state.secret = True, str(secret)


def _disable(state: AuthState) -> None:
    state.enabled = False


_VERBS: dict[str, Any] = {
    "user_add": _user_add,
    "user_delete": _user_delete,
    "user_password": _user_password,
    "user_roles": _user_roles,
    "user_grant": _user_grant,
    "user_revoke": _user_revoke,
    "role_add": _role_add,
    "role_delete": _role_delete,
    "role_drop": _role_drop,
    "role_sort": _role_sort,
    "role_grant": _role_grant,
    "role_revoke": _role_revoke,
    "enable": _enable,
    "disable": _disable,
}
