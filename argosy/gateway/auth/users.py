"""Authenticates clients with etcd's users: by name and password (v2), or by token (v3).

A password costs 50 ms of a thread once; what was verified is remembered as a keyed digest
for as long as the user's entry stays as it is.  Tokens are signed with a secret of the
cluster, so every host accepts what any host gave out.  A host also accepts a token beyond its
end for as long as it is used there.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import logging
import math
import os
from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from argosy_core.store import auth
from argosy_core.store.auth import AuthState
from argosy_core.store.store import Store

from .bcrypt_hashes import is_bcrypt, verify_bcrypt
from .password_queue import PasswordQueue, Run

logger = logging.getLogger("argosy.access")

#: Seconds that a token is valid for after it was issued or last used.
TOKEN_S: Final = 300.0
#: Tokens whose last use is remembered; beyond that, the one that was used longest ago is forgotten.
TOKENS_MAX: Final = 100_000
#: Verified credentials remembered.
VERIFIED_MAX: Final = 10_000
#: Longest password, in bytes.
PASSWORD_BYTES_MAX: Final = 1024
_SCRYPT: Final = {"n": 2**14, "r": 8, "p": 1, "maxmem": 64 * 1024 * 1024}


def hash_password(password: str) -> str:
    """A salted digest of a password.  It takes 50 ms: never call this on the event loop."""
    salt = os.urandom(16)
    digest = hashlib.scrypt(password.encode()[:PASSWORD_BYTES_MAX], salt=salt, **_SCRYPT)  # type: ignore[arg-type]
    return f"scrypt${salt.hex()}${digest.hex()}"


def verify_password(password: str, stored: str) -> bool:
    """Whether it is the password; costs 50 ms, so never on the loop."""
    if is_bcrypt(stored):
        return verify_bcrypt(password, stored)
    kind, _, rest = stored.partition("$")
    salt, _, digest = rest.partition("$")
    has_password = kind == "scrypt"  # a user without a password takes as long, so timing reveals nothing
    found = hashlib.scrypt(
        password.encode()[:PASSWORD_BYTES_MAX],
        salt=bytes.fromhex(salt) if has_password else bytes(16),
        **_SCRYPT,  # type: ignore[arg-type]
    )
    return has_password and hmac.compare_digest(found.hex(), digest)


def basic(header: str) -> tuple[str, str] | None:
    """(name, password) of a Basic header; None for another header."""
    kind, _, rest = header.partition(" ")
    if kind.lower() != "basic":
        return None
    try:
        name, colon, password = base64.b64decode(rest, validate=True).decode().partition(":")
    except binascii.Error, ValueError:
        return None
    return (name, password) if colon else None


class Access:
    """Looks up users in this host's replica and verifies passwords in a separate thread."""

    def __init__(
        self, store: Callable[[], Store], run: Run, now: Callable[[], float], token_s: float = TOKEN_S
    ) -> None:
        """``store``: this host's copy; ``run(work, then)``: runs work in a thread, then calls back on the loop."""
        self._store = store
        self.queue = PasswordQueue(run)
        self._now = now
        self._token_s = token_s
        self._used: OrderedDict[str, float] = OrderedDict()  # signature of a token -> its last use, oldest first
        self._mod = -1
        self._state = AuthState()
        self._key = os.urandom(32)
        self._verified: OrderedDict[bytes, None] = OrderedDict()
        #: requests of one client that wait for the same check
        self._checked: dict[tuple[str, bytes], list[Callable[[bool | None], None]]] = {}

    def state(self) -> AuthState:
        """The current users and roles."""
        store = self._store()
        item = store.live.get(auth.KEY)
        mod = item.mod if item is not None else 0
        if mod != self._mod:
            try:
                self._state = auth.state_of(store)
            except ValueError, KeyError, TypeError, AttributeError:
                logger.critical("the users and roles cannot be read: all requests are refused")
                self._state = AuthState(enabled=True)
            self._mod = mod
        return self._state

    def roles(self, user: str | None) -> list[str]:
        """The roles of a user; for an anonymous caller, the guest role if it exists."""
        state = self.state()
        if user is None:
            return [auth.GUEST] if auth.GUEST in state.roles else []
        return list(state.users[user].roles) if user in state.users else []

    def allows(self, user: str | None, what: str, key: bytes, end: bytes | None = None) -> bool:
        """Whether ``user`` may read (r) or write (w) all of a range; yes while authentication is off."""
        state = self.state()
        return not state.enabled or state.allows(self.roles(user), what, key, end)

    def is_root(self, user: str | None) -> bool:
        """Whether ``user`` may manage the cluster; everybody while authentication is off."""
        return not self.state().enabled or auth.ROOT in self.roles(user)

    def hash(self, client: str, name: str, password: str, then: Callable[[str | None], None]) -> None:
        """The digest of a new password; None if too many passwords of the client wait."""
        self.queue.add(client, name, lambda: hash_password(password), then)

    def verify(self, client: str, name: str, password: str, then: Callable[[bool | None], None]) -> None:
        """Whether the password is right; None if too many passwords of the client wait.

        ``then`` is called at once when it is known already.
        """
        stored = self._stored(name)
        proof = hmac.digest(self._key, f"{name}\0{password}\0{stored}".encode(), "sha256")
        if proof in self._verified:
            self._verified.move_to_end(proof)
            then(True)
            return
        if (client, proof) in self._checked:
            self._checked[client, proof].append(then)
            return
        self._checked[client, proof] = [then]

        def done(right: bool | None) -> None:
            if stored != self._stored(name):  # the password was changed meanwhile
                right = False
            if right:
                self._verified[proof] = None
                while len(self._verified) > VERIFIED_MAX:
                    self._verified.popitem(last=False)
            for answer in self._checked.pop((client, proof)):
                try:
                    answer(right)
                except Exception:  # the others are answered all the same
                    logger.exception("a request could not be answered after its password was checked")

        # unknown names share one turn, because there can be any number of them
        user = name if name in self.state().users else ""
        self.queue.add(client, user, lambda: verify_password(password, stored), done)

    def _stored(self, name: str) -> str:
        """The digest of a user's password; empty for a user who does not exist."""
        user = self.state().users.get(name)
        return user.hash if user is not None else ""

    def token(self, user: str) -> str:
        """A token for a user whose password was right."""
        text = f"{math.ceil(self._now() + self._token_s)}.{self._entry(user)}.{user}"
        return f"{base64.urlsafe_b64encode(text.encode()).decode().rstrip('=')}.{self._sign(text)}"

    def user_of(self, token: str) -> str | None:
        """The user of a token; None if it is forged, expired, or the user was deleted."""
        body, _, signature = token.partition(".")
        try:
            text = base64.urlsafe_b64decode(body + "=" * (-len(body) % 4)).decode()
        except binascii.Error, ValueError:
            return None
        if not hmac.compare_digest(self._sign(text).encode(), signature.encode("utf-8", "replace")):
            return None
        expires, _, rest = text.partition(".")
        entry, _, user = rest.partition(".")
        known = user in self.state().users and entry == self._entry(user)
        return user if known and self._renew(signature, int(expires)) else None

    def _renew(self, signature: str, expires: int) -> bool:
        """Note the use of a token; False if it has expired."""
        now = self._now()
        used = self._used
        if expires < now and used.get(signature, -math.inf) + self._token_s < now:
            return False
        used[signature] = now
        used.move_to_end(signature)
        while len(used) > TOKENS_MAX or next(iter(used.values())) + self._token_s < now:
            used.popitem(last=False)
        return True

    def _entry(self, user: str) -> str:
        """A fingerprint of the user's password hash; a token is invalid once it changes."""
        return hashlib.sha256(self.state().users[user].hash.encode()).hexdigest()[:16]

    def _sign(self, text: str) -> str:
        return hmac.digest(self.state().secret.encode(), text.encode(), "sha256").hex()
