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

from kernel._aliases import keep_old_names

from .commands import AuthView
from .keyspace import OWN_PREFIX, Keyspace, StoreError, prefix_end

KEY = OWN_PREFIX + b"auth"
ROOT, GUEST = "root", "guest"
READ, WRITE = "r", "w"
#: Users, and roles, that one cluster may have.
NAMES_MAX = 10_000
#: Bytes of the whole book, above which no change that makes it larger is proposed.
BYTES_MAX = 4 * 1024 * 1024
#: Ranges that one role may hold.
RANGES_MAX = 1_000


class AuthError(StoreError):
    """A change of users or roles that is refused; ``code`` selects etcd's message."""


#: [what (r, w or rw), first key, end]: end None is one key, empty is everything above.
Grant = tuple[str, bytes, bytes | None]


class User(NamedTuple):
    """A user; ``text`` is its stored form."""

    hash: str
    roles: tuple[str, ...]
    text: str

    @classmethod
    def of(cls, name: str, hash: str, roles: Iterable[str]) -> User:
        """The user of this name."""
        if type(name) is not str:
            raise TypeError("a name is text")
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
    at, goal = key, _above(key, end)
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


def dump(book: AuthState) -> bytes:
    """The reverse of :func:`load`."""
    roles = {
        name: [[right, low.hex(), None if high is None else high.hex()] for right, low, high in grants]
        for name, grants in book.roles.items()
    }
    raw = {"enabled": book.enabled, "revision": book.revision, "roles": roles, "secret": book.secret}
    users = ", ".join([book.users[name].text for name in sorted(book.users)])
    return f'{json.dumps(raw, sort_keys=True)[:-1]}, "users": {{{users}}}}}'.encode()


def book_of(store: Keyspace) -> AuthState:
    """Users and roles of a store; raises ``ValueError`` if they are damaged."""
    item = store.live.get(KEY)
    if item is None:
        return AuthState()
    if store.book is None or store.book[0] is not item.value:
        store.book = item.value, load(item.value)
    return store.book[1]  # type: ignore[no-any-return]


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

    Asked before a command is proposed.  What is in the log is applied whatever its size: peers of a version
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
        raise AuthError("invalid auth management", f"bytes_max: the book of users has at most {BYTES_MAX} bytes")


def _changed(store: Keyspace, verb: str, arguments: dict[str, Any]) -> AuthState:
    """Users and roles after a change; raises :class:`AuthError`."""
    known = book_of(store)
    book = replace(known, revision=known.revision + 1, users=dict(known.users), roles=dict(known.roles))
    for name, given in arguments.get("changes", ()) if verb == "all" else [(verb, arguments)]:
        change = _VERBS.get(name)
        if change is None:
            raise AuthError("invalid auth management", f"no change is called {name!r}")
        try:
            change(book, **given)
        except (TypeError, ValueError, AttributeError):
            raise AuthError("invalid auth management", f"{name}: an argument is missing or wrong") from None
    return book


def change(store: Keyspace, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
    """Apply one change (see ``_VERBS``), or a list of changes completely or not at all."""
    book = _changed(store, verb, arguments)
    value = dump(book)
    store.write(KEY, value)
    store.book = value, book
    return {"revision": store.commit()}


def _user(book: AuthState, name: str) -> User:
    if name not in book.users:
        raise AuthError("user name not found", f"there is no user {name!r}")
    return book.users[name]


def _role(book: AuthState, name: str) -> list[Grant]:
    if name not in book.roles:
        raise AuthError("role name not found", f"there is no role {name!r}")
    return book.roles[name]


def _refuse_full(names: dict[str, Any]) -> None:
    if len(names) >= NAMES_MAX:
        raise AuthError("invalid auth management", f"names_max: {NAMES_MAX} exist already")


def _user_add(book: AuthState, name: str, hash: str, roles: list[str] | None = None) -> None:
    if not name:
        raise AuthError("user name is empty", "a user has a name")
    if name in book.users:
        raise AuthError("user name already exists", f"there is a user {name!r} already")
    _refuse_full(book.users)
    book.users[name] = User.of(name, str(hash), dict.fromkeys(map(str, roles or ())))


def _user_delete(book: AuthState, name: str) -> None:
    _user(book, name)
    if book.enabled and name == ROOT:
        raise AuthError("invalid auth management", "root cannot be deleted while authentication is on")
    del book.users[name]


def _user_password(book: AuthState, name: str, hash: str) -> None:
    book.users[name] = User.of(name, str(hash), _user(book, name).roles)


def _user_roles(book: AuthState, name: str, roles: list[str]) -> None:
    """Exactly these, whether they exist (yet) or not; v2 allows that."""
    if book.enabled and name == ROOT and ROOT not in roles:
        raise AuthError("invalid auth management", "root keeps its role while authentication is on")
    book.users[name] = User.of(name, _user(book, name).hash, sorted({str(role) for role in roles}))


def _user_grant(book: AuthState, name: str, role: str) -> None:
    user = _user(book, name)
    if role != ROOT:
        _role(book, role)
    book.users[name] = User.of(name, user.hash, sorted({*user.roles, role}))


def _user_revoke(book: AuthState, name: str, role: str) -> None:
    user = _user(book, name)
    if role not in user.roles:
        raise AuthError("role is not granted to the user", f"{name!r} does not have {role!r}")
    if book.enabled and (name, role) == (ROOT, ROOT):
        raise AuthError("invalid auth management", "root keeps its role while authentication is on")
    _take_role(book, name, role)


def _take_role(book: AuthState, name: str, role: str) -> None:
    user = book.users[name]
    book.users[name] = User.of(name, user.hash, [other for other in user.roles if other != role])


def _role_add(book: AuthState, name: str) -> None:
    if not name:
        raise AuthError("role name is empty", "a role has a name")
    if name in book.roles:
        raise AuthError("role name already exists", f"there is a role {name!r} already")
    _refuse_full(book.roles)
    book.roles[name] = []


def _role_delete(book: AuthState, name: str) -> None:
    if book.enabled and name == ROOT:
        raise AuthError("invalid auth management", "the role root stays while authentication is on")
    _role(book, name)
    del book.roles[name]
    for user in [user for user, entry in book.users.items() if name in entry.roles]:
        _take_role(book, user, name)


def _role_drop(book: AuthState, name: str) -> None:
    """v2 leaves the name with its users, where a new role of that name would find them."""
    _role(book, name)
    del book.roles[name]


def _role_sort(book: AuthState, name: str) -> None:
    """v2 orders a role's patterns when it is changed."""
    book.roles[name] = sorted(_role(book, name), key=lambda grant: (grant[1], grant[2] or b""))


def _role_grant(book: AuthState, name: str, right: str, key: bytes, end: bytes | None) -> None:
    grants = _role(book, name)
    if right not in (READ, WRITE, READ + WRITE) or type(key) is not bytes:
        raise ValueError(right)
    kept = [grant for grant in grants if grant[1:] != (key, end)]
    if len(kept) >= RANGES_MAX:
        raise AuthError("invalid auth management", f"ranges_max: {RANGES_MAX} in one role")
    book.roles[name] = [*kept, (right, key, end)]


def _role_revoke(book: AuthState, name: str, key: bytes, end: bytes | None, right: str = READ + WRITE) -> None:
    """Take the range away, or one of its two rights (v2)."""
    grants = _role(book, name)
    found = [grant for grant in grants if grant[1:] == (key, end)]
    if not found:
        raise AuthError("permission is not granted to the role", f"{name!r} does not have that range")
    kept = [grant for grant in grants if grant[1:] != (key, end)]
    left = "".join(letter for letter in found[0][0] if letter not in right)
    book.roles[name] = kept + ([(left, key, end)] if left else [])


def _enable(book: AuthState, secret: str, guest: bool) -> None:
    if ROOT not in book.users:
        raise AuthError("root user does not exist", "a user named root comes first")
    if ROOT not in book.users[ROOT].roles:
        raise AuthError("root user does not have root role", "grant root to root first")
    if guest and GUEST not in book.roles:
        everything, end = pattern_range("/*")
        book.roles[GUEST] = [(READ + WRITE, everything, end)]
    book.enabled, book.secret = True, str(secret)


def _disable(book: AuthState) -> None:
    book.enabled = False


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


keep_old_names(globals())
