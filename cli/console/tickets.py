"""Admits one browser whose connections the kernel does not attribute to the console's user, as under WSL."""

from __future__ import annotations

import secrets


class Ticket:
    """A token that works once.  It stays in the browser's history, so the page exchanges it for a secret."""

    def __init__(self) -> None:
        self.token = secrets.token_urlsafe(24)
        self._secret = ""

    def redeem(self, token: str) -> str:
        """The secret; empty if the token is wrong or used."""
        if self._secret or not secrets.compare_digest(token.encode(errors="replace"), self.token.encode()):
            return ""
        self._secret = secrets.token_urlsafe(24)
        return self._secret

    def admits(self, secret: str) -> bool:
        """Whether a request comes from the browser that has redeemed the token."""
        return bool(self._secret) and secrets.compare_digest(secret.encode(errors="replace"), self._secret.encode())
