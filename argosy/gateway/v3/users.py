"""The ``Auth`` service of the v3 API."""

from __future__ import annotations

import base64
import secrets
from collections.abc import Callable
from functools import wraps

from argosy_core.store import commands
from argosy_core.store.commands import AuthChange
from kernel.errors import Grpc

from ..auth.bcrypt_hashes import is_bcrypt
from ..policy import Right
from . import convert
from .call import Call
from .convert import V3Error, auth_error
from .encoding import lean
from .exchange import Message
from .messages import PERMISSION


def _commit(call: Call, change: AuthChange) -> None:
    call.propose(commands.auth(change), lambda _: call.reply())


def _current(handler: Callable[[Call, Message], None]) -> Callable[[Call, Message], None]:
    """Let a handler see every change of users and roles that was made before the call, through whichever member.

    Without a quorum it sees this member's copy, so that clients can still log in for serializable reads.
    """

    @wraps(handler)
    def delayed(call: Call, m: Message) -> None:
        call.when_current_or_alone(lambda: handler(call, m))

    return delayed


def auth_enable(call: Call, _: Message) -> None:
    """``/auth/enable``; if authentication is on already, tokens stay valid."""

    def enable() -> None:
        if call.backend.access.state().enabled:
            call.reply()
        else:
            _commit(call, commands.auth_enable(secrets.token_hex(32), guest=False))

    call.when_current(enable)


def auth_disable(call: Call, _: Message) -> None:
    """``/auth/disable``."""
    _commit(call, commands.auth_disable())


@_current
def auth_status(call: Call, _: Message) -> None:
    """``/auth/status``."""
    state = call.backend.access.state()
    call.reply(**lean(enabled=state.enabled, authRevision=state.revision))


@_current
def authenticate(call: Call, m: Message) -> None:
    """``/auth/authenticate``: a token for name and password."""
    if not call.backend.access.state().enabled:
        raise auth_error("authentication is not enabled")

    def verified(right: bool | None) -> None:
        if right:
            call.reply(token=call.backend.access.token(m["name"]))
        elif right is None:
            call.exchange.refuse(convert.refusal("overloaded"))
        else:
            call.exchange.refuse(auth_error("authentication failed, invalid user ID or password"))

    call.backend.access.verify(call.exchange.client, m["name"], m["password"], verified)


def _hashed(call: Call, m: Message, then: Callable[[str], None]) -> None:
    options = m.get("options")
    if options is not None and options["no_password"]:
        then("none")
        return
    if m["hashedPassword"] and not m["password"]:
        then(_given_hash(m["hashedPassword"]))
        return

    def hashed(digest: str | None) -> None:
        if digest is None:
            call.exchange.refuse(convert.refusal("overloaded"))
        else:
            then(digest)

    call.backend.access.hash(call.exchange.client, m["name"], m["password"], hashed)


def _given_hash(encoded: str) -> str:
    try:
        text = base64.b64decode(encoded, validate=True).decode()
    except ValueError:
        text = ""
    if not is_bcrypt(text):
        raise V3Error(Grpc.INVALID_ARGUMENT, "hashedPassword must be a bcrypt hash in base64")
    return text


def user_add(call: Call, m: Message) -> None:
    """``/auth/user/add``."""
    if not m["name"]:
        raise auth_error("user name is empty")
    _hashed(call, m, lambda digest: _commit(call, commands.user_add(m["name"], digest)))


def user_password(call: Call, m: Message) -> None:
    """``/auth/user/changepw``."""
    _hashed(call, m, lambda digest: _commit(call, commands.user_set_password(m["name"], digest)))


def user_delete(call: Call, m: Message) -> None:
    """``/auth/user/delete``."""
    _commit(call, commands.user_delete(m["name"]))


@_current
def user_get(call: Call, m: Message) -> None:
    """``/auth/user/get``."""
    if call.user != m["name"]:
        call.need_right(Right.USERS)
    user = call.backend.access.state().users.get(m["name"])
    if user is None:
        raise auth_error("user name not found")
    call.reply(**lean(roles=list(user.roles)))


@_current
def user_list(call: Call, _: Message) -> None:
    """``/auth/user/list``."""
    call.reply(**lean(users=sorted(call.backend.access.state().users)))


def user_grant(call: Call, m: Message) -> None:
    """``/auth/user/grant``."""
    _commit(call, commands.user_grant(m["user"], m["role"]))


def user_revoke(call: Call, m: Message) -> None:
    """``/auth/user/revoke``."""
    _commit(call, commands.user_revoke(m["name"], m["role"]))


def role_add(call: Call, m: Message) -> None:
    """``/auth/role/add``."""
    _commit(call, commands.role_add(m["name"]))


def role_delete(call: Call, m: Message) -> None:
    """``/auth/role/delete``."""
    _commit(call, commands.role_delete(m["role"]))


@_current
def role_get(call: Call, m: Message) -> None:
    """``/auth/role/get``."""
    if m["role"] not in call.backend.access.roles(call.user):
        call.need_right(Right.USERS)
    grants = call.backend.access.state().roles.get(m["role"])
    if grants is None:
        raise auth_error("role name not found")
    call.reply(**lean(perm=[convert.grant_answer(grant) for grant in sorted(grants, key=lambda grant: grant[1])]))


@_current
def role_list(call: Call, _: Message) -> None:
    """``/auth/role/list``."""
    call.reply(**lean(roles=sorted(call.backend.access.state().roles)))


def role_grant(call: Call, m: Message) -> None:
    """``/auth/role/grant``."""
    perm = m["perm"]
    if perm is None:
        raise auth_error("permission not given")
    right = {"READ": "r", "WRITE": "w", "READWRITE": "rw"}.get(PERMISSION.name(perm["permType"]))
    if right is None:
        raise V3Error(Grpc.INVALID_ARGUMENT, f"permType must be one of {', '.join(PERMISSION.names)}")
    key = perm["key"]
    end = convert.end_of(perm["range_end"])
    if (end is None and not key) or (end and end <= key):  # a range without keys
        raise auth_error("invalid auth management")
    _commit(call, commands.role_grant(m["name"], right, key, end))


def role_revoke(call: Call, m: Message) -> None:
    """``/auth/role/revoke``."""
    _commit(call, commands.role_revoke(m["role"], m["key"], convert.end_of(m["range_end"])))
