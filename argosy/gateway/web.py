"""The web page of a host: a read-only overview of the fleet.

The page is the console's, with only the verbs of :mod:`.public_views`.  Reading is
for everybody who reaches the port, as with fleet's API; with authentication on, for its users.
Every answer passes the allow-list of :mod:`.public_answers`.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs

from actors.operator.command import Command
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from argosy_core.rules.severity import severity, up_and_wanted
from argosy_core.rules.version import VERSION
from kernel.address import Address
from kernel.errors import BadRequest

from . import page_calls, page_files, public_views
from .backend import Backend
from .http.request import Request
from .page_calls import Reply
from .page_files import HEADERS
from .public_answers import OVERVIEW
from .public_views import PublicViews
from .v2.keys import identify

#: Seconds for which one overview is served to all clients.
OVERVIEW_S = 0.5
#: Rows of units in one answer; those in trouble come first.
ROWS_MAX = 1000
#: Events that the page gets at once.
EVENTS_MAX = 100
#: Parts of the overview, and the commands that give them.
PARTS = {
    "cluster": cluster_verbs.STATUS(),
    "machines": machine_verbs.LIST(),
    "units": unit_verbs.LIST(),
    "locks": lock_verbs.STATUS(),
    "rollouts": deploy_verbs.ROLLOUTS(),
}


def is_page(path: str) -> bool:
    """Whether a path belongs to the page."""
    return path == "/" or path.startswith("/ui/")


def overview_of(parts: dict[str, Any]) -> dict[str, Any]:
    """What the page shows, from the answers to all :data:`PARTS`; an answer is None if its command failed."""
    units = parts["units"] or []
    order = sorted(units, key=_urgency)
    counts = Counter(map(_counted_as, units))
    up, wanted = up_and_wanted(units)
    overview = {
        "cluster": parts["cluster"],
        "machines": parts["machines"] or [],
        "units": order[:ROWS_MAX],
        "units_in_all": len(units),
        "counts": dict(counts),
        "up": up,
        "wanted": wanted,
        "locks": [row for row in parts["locks"] or [] if row["holders"] or row["queue"]],
        "rollouts": [row for row in parts["rollouts"] or [] if not row["ended"]],
        "trouble": sorted(name for name in PARTS if parts[name] is None),
    }
    shown: dict[str, Any] = OVERVIEW(overview)
    return shown


def _urgency(row: dict[str, Any]) -> tuple[int, str]:
    return severity(row["active"], row["health"], row["waits"], row.get("completed", False)), row["unit"]


def _counted_as(row: dict[str, Any]) -> str:
    if row.get("completed"):
        return "completed"
    return "failing" if row["health"] == "failing" else "waiting" if row["waits"] else str(row["active"])


class OverviewCache:
    """The last overview of the fleet, and the clients that wait for the next one."""

    def __init__(self, control: Address, now: Callable[[], float]) -> None:
        """``control``: the control actor."""
        self._control = control
        self._now = now
        self._taken = float("-inf")
        self._body = b""
        self._tag = ""
        self._waiting: list[Callable[[bytes, str], None]] = []

    def get(self, then: Callable[[bytes, str], None]) -> None:
        """``then(body, tag)``: the JSON of :func:`overview_of`, and its ETag."""
        if self._now() - self._taken < OVERVIEW_S:
            then(self._body, self._tag)
            return
        self._waiting.append(then)
        if len(self._waiting) > 1:
            return
        parts: dict[str, Any] = {}
        for name, command in PARTS.items():
            self._control.ask_back(command, self._taker(parts, name))

    def _taker(self, parts: dict[str, Any], name: str) -> Callable[[Any, BaseException | None], None]:
        def take(value: Any, error: BaseException | None) -> None:
            parts[name] = value if error is None else None
            if len(parts) == len(PARTS):
                self._done(parts)

        return take

    def _done(self, parts: dict[str, Any]) -> None:
        self._body = json.dumps(overview_of(parts), separators=(",", ":")).encode()
        self._tag = f'"{hashlib.sha256(self._body).hexdigest()[:32]}"'
        self._taken = self._now()
        waiting = self._waiting
        self._waiting = []
        for then in waiting:
            then(self._body, self._tag)


@dataclass(frozen=True, slots=True)
class Page:
    """What all requests of the web page share."""

    backend: Backend
    overview: OverviewCache
    views: PublicViews


class PageRequest:
    """One request of the page, or for it."""

    def __init__(self, page: Page, request: Request) -> None:
        self._page = page
        self.request = request

    def run(self) -> None:
        """Authenticate the client, then handle the request."""
        request = self.request
        if request.method not in ("GET", "HEAD"):
            self._text(405, "the page is read-only: only GET and HEAD are accepted", {"Allow": "GET, HEAD"})
            return
        identify(self._page.backend, request, self._identified)

    def _identified(self, known: bool, user: str | None) -> None:
        if not known or not self._page.backend.policy.may_view_page(self.request, user):
            self._text(401, "a user's name and password are needed", {"WWW-Authenticate": 'Basic realm="Argosy"'})
            return
        path = self.request.path
        if file := page_files.find(path, "index.html"):
            page_files.serve(self.request, file, HEADERS)
        elif path == "/ui/v1/session":
            self._page.views.get(cluster_verbs.STATUS(), self._session)
        elif path == "/ui/v1/call":
            self._call()
        elif path == "/ui/v1/overview":
            self._page.overview.get(self._overview)
        elif path == "/ui/v1/events":
            self._events()
        elif path == "/ui/v1/unit":
            self._unit()
        else:
            self._text(404, "no such page; the web page is at /")

    def _session(self, status: Reply) -> None:
        """What the console says about its caller, for a visitor."""
        cluster = json.loads(status.body).get("name", "")
        visitor = {"name": "", "role": "public", "units": [], "applications": [], "verbs": sorted(public_views.VERBS)}
        self._json({**visitor, "cluster": cluster, "context": "", "version": VERSION})

    def _call(self) -> None:
        """``?verb=VERB&arguments=JSON``."""
        try:
            command = page_calls.read_query(self._argument("verb"), self._argument("arguments"))
        except BadRequest as error:
            self._reply(page_calls.failure(error))
        else:
            self._page.views.get(command, self._reply)

    def _reply(self, reply: Reply) -> None:
        self.request.answer(reply.status, reply.body, headers=HEADERS)

    def _overview(self, body: bytes, tag: str) -> None:
        if self.request.header("if-none-match") == tag:
            self.request.answer(304, b"", "", {**HEADERS, "ETag": tag})
        else:
            self.request.answer(200, body, headers={**HEADERS, "ETag": tag})

    def _events(self) -> None:
        """``?since=REVISION``: what happened after it; without it the latest events."""
        since = self._argument("since")
        if since and not (since.isascii() and since.isdigit() and len(since) < 20):
            self._text(400, f"since: {since[:40]!r} is not a revision")
            return
        command = cluster_verbs.EVENTS(since=int(since)) if since else cluster_verbs.EVENTS(lines=EVENTS_MAX)
        self._ask(command, self._json)

    def _unit(self) -> None:
        """``?name=UNIT``: why it is where it is, its runs and its moves."""
        name = self._argument("name")

        def explained(why: dict[str, object]) -> None:
            def past(history: Reply) -> None:
                self._json({**why, "history": json.loads(history.body) if history.status == 200 else None})

            self._page.views.get(unit_verbs.HISTORY(name), past)

        self._ask(unit_verbs.WHY(name), explained)

    def _argument(self, name: str) -> str:
        return parse_qs(self.request.query).get(name, [""])[0]

    def _ask(self, command: Command, then: Callable[[dict[str, object]], None]) -> None:
        """``then`` gets the answer; an error is sent as text."""

        def done(reply: Reply) -> None:
            answer = json.loads(reply.body)
            if reply.status == 200:
                then(answer)
            else:
                self._text(reply.status, answer["error"]["message"])

        self._page.views.get(command, done)

    def _json(self, value: object) -> None:
        self.request.answer(200, json.dumps(value, separators=(",", ":")).encode(), headers=HEADERS)

    def _text(self, status: int, text: str, headers: dict[str, str] | None = None) -> None:
        self.request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8", {**HEADERS, **(headers or {})})
