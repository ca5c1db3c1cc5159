"""The administrative paths of the v2 API."""

from __future__ import annotations

from collections.abc import Callable
from urllib.parse import unquote

from ..http.request import HttpError
from . import cluster, users
from .call import AdminCall, PlainError
from .keys import REFUSED, identify

#: The ``Allow`` header of each resource, in etcd's order.
_ALLOW = {"machines": "GET,HEAD", "members": "GET,POST,DELETE,PUT", "stats": "GET", "auth": "GET,PUT,DELETE"}
_ADMIN: dict[tuple[str, str], Callable[[AdminCall, list[str]], None]] = {
    ("machines", "GET"): cluster.machines,
    ("members", "GET"): cluster.members_get,
    ("members", "POST"): cluster.members_post,
    ("members", "PUT"): cluster.members_put,
    ("members", "DELETE"): cluster.members_delete,
    ("stats", "GET"): cluster.stats,
    ("auth", "GET"): users.auth_get,
    ("auth", "PUT"): users.auth_put,
    ("auth", "DELETE"): users.auth_delete,
}


class AdminRequest(AdminCall):
    """Authenticates, authorizes and routes one request."""

    def run(self) -> None:
        """Authenticate the client, then handle the request."""
        identify(self.backend, self.request, self._identified)

    def _identified(self, known: bool, user: str | None) -> None:
        parts = [unquote(part) for part in self.request.path.split("/")[2:] if part]
        method = self.request.method
        heads = method == "HEAD" and parts[0] == "machines"
        function = _ADMIN.get((parts[0], "GET" if heads else method))
        try:
            if function is None:
                verbs = _ALLOW.get(parts[0])
                raise PlainError(405, "Method Not Allowed", verbs) if verbs else PlainError(404, "404 page not found")
            policy = self.backend.policy
            if not known or not policy.may_use_v2_admin(self.request, user, parts):
                reason = policy.administrators_only if known else ""
                raise HttpError(403, reason) if reason else HttpError(401, REFUSED)
            if method not in ("GET", "HEAD"):
                policy.audit(self.request, user, method, self.request.path)
            function(self, parts[1:])
        except PlainError as error:
            self.backend.plain(self.request, error.status, str(error), error.allow)
        except HttpError as error:
            self.message(error.status, str(error))
