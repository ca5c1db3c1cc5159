"""``/v2/auth``: users and roles."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from typing import Any

from actors.replica.messages import Propose
from argosy_core.store import auth, commands
from argosy_core.store.auth import READ, ROOT, WRITE
from argosy_core.store.commands import AuthChange, Command

from ..http.request import HttpError
from .call import AdminCall, PlainError
from .keys import REQUEST_S_MAX, TOO_MANY_PASSWORDS


def auth_get(call: AdminCall, rest: list[str]) -> None:
    """Show whether authentication is enabled, or users or roles."""
    state = call.backend.access.state()
    if rest == ["enable"]:
        call.reply({"enabled": state.enabled})
    elif rest == ["users"]:
        users = [_user_json(call, state, name) for name in sorted(state.users)]
        call.reply({"users": users or None})
    elif rest == ["roles"]:
        names = sorted({*state.roles, ROOT})
        call.reply({"roles": [_role_json(state, name) for name in names]})
    elif len(rest) == 2 and rest[0] == "users":
        if rest[1] not in state.users:
            raise HttpError(404, f"auth: User {rest[1]} does not exist.")
        call.reply(_user_json(call, state, rest[1]))
    elif len(rest) == 2 and rest[0] == "roles":
        if rest[1] not in state.roles and rest[1] != ROOT:
            raise HttpError(404, f"auth: Role {rest[1]} does not exist.")
        call.reply(_role_json(state, rest[1]))
    else:
        raise PlainError(404, "404 page not found")


def _user_json(call: AdminCall, state: auth.AuthState, name: str) -> dict[str, Any]:
    roles = state.users[name].roles
    for role in roles:
        if role not in state.roles and role != ROOT:
            raise HttpError(404, f"auth: Role {role} does not exist.")
    shown = [_role_json(state, role) for role in roles]
    return {"user": name, "roles": shown} if shown else {"user": name}


def auth_put(call: AdminCall, rest: list[str]) -> None:
    """Enable authentication, or create or change a user or role."""
    if rest == ["enable"]:
        state = call.backend.access.state()
        if state.enabled:
            raise HttpError(409, "auth: already enabled")
        _commit(call, commands.auth(commands.auth_enable(secrets.token_hex(32), guest=True)))
    elif len(rest) == 2 and rest[0] == "users":
        _put_user(call, rest[1], call.json_body("auth"))
    elif len(rest) == 2 and rest[0] == "roles":
        _put_role(call, rest[1], call.json_body("auth"))
    else:
        raise PlainError(405, "Method Not Allowed")


def _commit(call: AdminCall, command: Command, then: Callable[[], None] | None = None) -> None:
    def done(_: object) -> None:
        if then is not None:
            then()
        else:
            call.request.answer(200, b"", "application/json", call.headers())

    call.ask(Propose(command, REQUEST_S_MAX), done)


def _put_user(call: AdminCall, name: str, given: dict[str, Any]) -> None:
    state = call.backend.access.state()
    if given.get("user") != name:
        raise HttpError(400, "User JSON name does not match the name in the URL")
    password = given.get("password") or ""
    if type(password) is not str or not _is_text(password) or not _is_text(name):
        raise HttpError(400, "Invalid JSON in request body.")
    roles, grant, revoke = (_names(given, field) for field in ("roles", "grant", "revoke"))
    exists = name in state.users
    if roles and (grant or revoke):
        raise HttpError(400, "User JSON contains both roles and grant/revoke")
    if (grant or revoke) and not exists:
        raise HttpError(404, f"auth: User {name} does not exist.")
    if not password and (roles or not exists):
        raise HttpError(400, f"auth: Cannot create user {name} with an empty password")
    if roles and exists:
        raise HttpError(409, f"auth: User {name} already exists.")
    mine = set(state.users[name].roles) if exists else set(roles) | ({ROOT} if name == ROOT else set())
    if mine & set(grant):
        raise HttpError(409, f"auth: Granting duplicate role {min(mine & set(grant))} for user {name}")
    if set(revoke) - mine:
        raise HttpError(409, f"auth: Revoking ungranted role {min(set(revoke) - mine)} for user {name}")
    result = roles or sorted((mine | set(grant)) - set(revoke))

    def hashed(digest: str | None) -> None:
        if digest is None:
            call.message(429, TOO_MANY_PASSWORDS)
            return
        changes: list[AuthChange] = []
        if not exists:
            changes.append(commands.user_add(name, digest, result))
        elif password:
            changes.append(commands.user_set_password(name, digest))
        if exists and (grant or revoke):  # v2 checks whether a role exists only when it is used
            changes.append(commands.user_set_roles(name, result))
        created = not exists and not roles  # etcd says 200 for one that is created with roles
        _commit(
            call,
            commands.auth_batch(changes),
            lambda: call.reply({"user": name, "roles": result or ([] if exists else None)}, 201 if created else 200),
        )

    if password:
        call.backend.access.hash(call.request.client, name, password, hashed)
    else:
        hashed("")


def _put_role(call: AdminCall, name: str, given: dict[str, Any]) -> None:
    state = call.backend.access.state()
    if given.get("role") != name:
        raise HttpError(400, "Role JSON name does not match the name in the URL")
    if name == ROOT:
        raise HttpError(403, f"auth: Cannot modify role {name}: is root role.")
    exists = name in state.roles
    changes: list[AuthChange] = []
    if not (given.get("grant") or given.get("revoke")):
        if exists:
            raise HttpError(409, f"auth: Role {name} already exists.")
        changes.append(commands.role_add(name))
        wanted = _rights(given.get("permissions"))
    else:
        if not exists:
            raise HttpError(404, f"auth: Role {name} does not exist.")
        wanted = _rights(given.get("grant"))
    held = {(key, end): right for right, key, end in state.roles.get(name, ())}
    for letter, kind in ((READ, "read"), (WRITE, "write")):
        for where, right in wanted.items():
            if letter in right and letter in held.get(where, ""):
                shown = auth.range_pattern(*where)
                raise HttpError(409, f"auth: Granting duplicate {kind} permission {shown}")
    for where, right in wanted.items():
        both = "".join(r for r in READ + WRITE if r in right + held.get(where, ""))
        changes.append(commands.role_grant(name, both, *where))
    for where, right in _rights(given.get("revoke")).items():
        if not set(right) & set(held.get(where, "")):
            continue
        changes.append(commands.role_revoke(name, *where, right))

    if exists and changes:
        changes.append(commands.role_sort(name))
    if exists and not changes:
        raise HttpError(400, "auth: Role not updated. Use grant/revoke to update the role.")

    def done() -> None:
        call.reply(_role_json(call.backend.access.state(), name), 200 if exists else 201)

    _commit(call, commands.auth_batch(changes), done)


def auth_delete(call: AdminCall, rest: list[str]) -> None:
    """Disable authentication, or delete a user or role."""
    state = call.backend.access.state()
    if rest == ["enable"]:
        if not state.enabled:
            raise HttpError(409, "auth: already disabled")
        _commit(call, commands.auth(commands.auth_disable()))
    elif len(rest) == 2 and rest[0] == "users":
        if state.enabled and rest[1] == ROOT:
            raise HttpError(403, "auth: Cannot delete root user while auth is enabled.")
        if rest[1] not in state.users:
            raise HttpError(404, f"auth: User {rest[1]} does not exist")
        _commit(call, commands.auth(commands.user_delete(rest[1])))
    elif len(rest) == 2 and rest[0] == "roles":
        if rest[1] == ROOT:
            raise HttpError(403, f"auth: Cannot modify role {rest[1]}: is root role.")
        if rest[1] not in state.roles:
            raise HttpError(404, f"auth: Role {rest[1]} doesn't exist.")
        _commit(call, commands.auth(commands.role_drop(rest[1])))
    else:
        raise PlainError(405, "Method Not Allowed")


def _names(given: dict[str, Any], field: str) -> list[str]:
    names = given.get(field) or []
    if type(names) is not list or not all(type(name) is str for name in names):
        raise HttpError(400, "Invalid JSON in request body.")
    return names


def _is_text(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def _rights(permissions: Any) -> dict[tuple[bytes, bytes | None], str]:
    """``{"kv": {"read": [PATTERN], "write": [PATTERN]}}`` as rights by range."""
    if permissions is None:
        return {}
    if type(permissions) is not dict or type(permissions.get("kv") or {}) is not dict:
        raise HttpError(400, "Invalid JSON in request body.")
    out: dict[tuple[bytes, bytes | None], str] = {}
    for field, right in (("read", READ), ("write", WRITE)):
        for pattern in _names(permissions.get("kv") or {}, field):
            where = auth.pattern_range(pattern)
            out[where] = out.get(where, "") + right
    return out


def _role_json(state: auth.AuthState, name: str) -> dict[str, Any]:
    rights: dict[str, list[str]] = {READ: [], WRITE: []}
    grants = state.roles.get(name, [])
    if name == ROOT:
        grants = [(READ + WRITE, *auth.pattern_range("/*"))]
    for right, key, end in grants:
        pattern = auth.range_pattern(key, end)
        for letter in right if pattern is not None else "":
            rights[letter].append(pattern)  # type: ignore[arg-type]
    return {"role": name, "permissions": {"kv": {"read": rights[READ], "write": rights[WRITE]}}}
