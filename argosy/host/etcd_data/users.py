"""Converts etcd's users and roles.  Passwords stay the bcrypt hashes that they are."""

from __future__ import annotations

from argosy.gateway.v3.convert import end_of
from argosy_core.store import auth
from argosy_core.store.auth import AuthState, Grant, User

from .bolt import Bolt, DamagedError
from .fields import Fields

_RIGHTS = {0: auth.READ, 1: auth.WRITE, 2: auth.READ + auth.WRITE}
#: The hash of a user who has no password.
_NO_HASH = "none"


def read_users(bolt: Bolt, secret: str, notes: list[str]) -> AuthState:
    """``secret`` signs the tokens; what had to be changed is added to ``notes``.  Raises :class:`DamagedError`."""
    settings = dict(bolt.items(b"auth"))
    revision = int.from_bytes(settings.get(b"authRevision", b"\1")[:8])
    state = AuthState(settings.get(b"authEnabled") == b"\1", revision, secret)
    for key, value in bolt.items(b"authRoles"):
        permissions = [Fields(one, "a role") for one in Fields(value, "a role").each(2)]
        state.roles[_text(key)] = [_grant(one) for one in permissions if one.integer(1) in _RIGHTS]
    guest = auth.GUEST
    while guest in state.roles:  # here, that role would apply to every client without a name
        guest = f"etcd-{guest}"
    if guest != auth.GUEST:
        state.roles[guest] = state.roles.pop(auth.GUEST)
        notes.append(f"the role guest is now {guest}: in Argosy, guest is the role of anonymous clients")
    for key, value in bolt.items(b"authUsers"):
        user, name = Fields(value, "a user"), _text(key)
        has_password = user.data(2) and not Fields(user.data(4), "a user").integer(1)
        roles = sorted(guest if role == auth.GUEST else role for role in map(_text, user.each(3)))
        state.users[name] = User.of(name, _text(user.data(2)) if has_password else _NO_HASH, roles)
    return state


def _grant(permission: Fields) -> Grant:
    return _RIGHTS[permission.integer(1)], permission.data(2), end_of(permission.data(3))


def _text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise DamagedError("a user or a role has a name or password that is not UTF-8") from None
