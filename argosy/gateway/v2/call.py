"""A request to v2's administration, and the means to answer it."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from typing import Any

from actors.replica.messages import ReplicaStatus, Status
from argosy_core.store import auth

from ..http.request import HttpError, Request
from . import convert
from .keys import Keys

logger = logging.getLogger("argosy.gateway")

#: Paths whose answers do not name the cluster.
_WITHOUT_CLUSTER_ID = ("/v2/machines", "/v2/stats")


class PlainError(Exception):
    """An error that is answered in plain text."""

    def __init__(self, status: int, text: str, allow: str = "") -> None:
        super().__init__(text)
        self.status = status
        self.allow = allow


class AdminCall:
    """One request to ``/v2/members``, ``/v2/stats``, ``/v2/auth`` or ``/v2/machines``."""

    def __init__(self, keys: Keys, request: Request) -> None:
        self.backend = keys.backend
        self.keys = keys
        self.request = request

    def message(self, status: int, text: str) -> None:
        """etcd's error of these paths."""
        headers = dict(self.backend.cors) if status == 401 else self.headers()
        self.request.answer(status, convert.dumps({"message": text})[:-1], headers=headers)

    def headers(self) -> dict[str, str]:
        """Headers of an answer; most of them name the cluster."""
        if self.request.path.startswith(_WITHOUT_CLUSTER_ID):
            return dict(self.backend.cors)
        return {**self.backend.cors, "X-Etcd-Cluster-Id": self.backend.cluster_id}

    def reply(self, value: object, status: int = 200, newline: bool = True) -> None:
        """An answer in JSON."""
        body = convert.dumps(value)
        self.request.answer(status, body if newline else body[:-1], headers=self.headers())

    def ask(self, message: object, then: Callable[[Any], None]) -> None:
        """Ask the Raft peer; errors are answered."""

        def done(value: Any, error: BaseException | None) -> None:
            if isinstance(error, auth.AuthError):
                self.message(*_auth_refusal(error))
            elif error is not None:
                self.message(getattr(error, "status", 503), str(error))
            else:
                try:
                    then(value)
                except HttpError as refusal:
                    self.message(refusal.status, str(refusal))
                except Exception:
                    logger.exception("request for %s failed", self.request.path)
                    self.message(503, "the request could not be answered")

        self.backend.ask_peer(message, done)

    def with_status(self, then: Callable[[ReplicaStatus], None]) -> None:
        """Ask for the Raft peer's status, as the caller may see it."""
        self.ask(Status(), lambda status: then(self.backend.shown_status(status, self.request.caller)))

    def json_body(self, reads: str) -> dict[str, Any]:
        """The object in the body; ``reads``: the resource, since etcd words its refusals differently."""
        content = self.request.header("content-type").split(";")[0].strip()
        if reads == "members" and content != "application/json":
            raise HttpError(415, f"Bad Content-Type {content}, accept application/json")
        try:
            value = json.loads(self.request.body)
        except ValueError, RecursionError:
            raise HttpError(
                400, "Invalid JSON in request body." if reads == "auth" else "the body is not JSON"
            ) from None
        if type(value) is not dict:
            raise HttpError(400, "Invalid JSON in request body.")
        return value


def _auth_refusal(error: auth.AuthError) -> tuple[int, str]:
    if error.code.startswith("root user does not"):
        return 409, "auth: No root user available, please create one"
    return (404 if "not found" in error.code else 409), f"auth: {error}"
