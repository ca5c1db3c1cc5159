"""This table has each way in which the ingress refuses an HTTP request, for HAProxy's rules and for the request log."""

from __future__ import annotations

from typing import NamedTuple


class Refusal(NamedTuple):
    """A refusal has a status and a text for the visitor, and a text for the request log."""

    #: The HTTP status, or None if a login service chooses it.
    status: int | None
    #: The text that follows the status in the body. It is empty if the body comes from elsewhere.
    for_visitor: str
    for_log: str

    def answer(self) -> str:
        """Return the arguments of HAProxy's ``http-request return`` that send the status and the visitor's text."""
        return f'status {self.status} content-type text/plain string "{self.status} {self.for_visitor}\\n"'


#: The key is the word that the refusing rule puts into HAProxy's variable ``txn.reason``, which is logged.
REFUSALS = {
    "path": Refusal(
        400,
        "Bad Request: this spelling of the path is ambiguous",
        "the path is ambiguous, and could evade a route's protection",
    ),
    "password": Refusal(401, "Unauthorized", "the password is missing or wrong"),
    "address": Refusal(
        403, "Forbidden: this route is not open to your address", "the route does not allow this address"
    ),
    "challenge": Refusal(
        404, "Not Found: not a challenge of ACME", "the route forwards only a GET for a token, without query or body"
    ),
    "misdirected": Refusal(
        421,
        "Misdirected Request: this host name needs a connection of its own, which names it in the handshake",
        "the host name is passed through, but the handshake named another",
    ),
    "rate": Refusal(429, "Too Many Requests", "the client has exceeded the route's rate limit"),
    "guesses": Refusal(
        429, "Too Many Requests: too many wrong passwords", "the client has sent too many wrong passwords"
    ),
    "secret": Refusal(
        503,
        "Service Unavailable: the passwords of this route cannot be read",
        "the secret with the route's passwords is missing or unusable",
    ),
    "login": Refusal(
        503,
        "Service Unavailable: the login service of this route does not answer",
        "the login service has no instance, or did not answer in time",
    ),
    "maintenance": Refusal(503, "", "the application is in maintenance"),
    "stranger": Refusal(None, "", "the login service has not admitted the request"),
}
