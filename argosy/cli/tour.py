"""``argosy ingress test``: has the floating address moved to each machine, while a visitor keeps fetching a URL."""

from __future__ import annotations

import secrets
import socket
import ssl
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from urllib.parse import quote, urlsplit

from actors.operator.verb import Query
from actors.operator.verbs.traffic import steering as steering_verbs
from actors.operator.verbs.traffic.steering import TourProgress
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from .following import Advice, Follower, Pulse
from .session import ClientSession, warn

#: Seconds between two visits, that one visit may take, and between two questions to the cluster.
_VISIT_S = 0.25
_PATIENCE_S = 5.0
_POLL_S = 0.5
#: Seconds after a move within which the URL must work again.
_RECOVERY_S = 15.0


@dataclass(frozen=True, slots=True)
class TourStop:
    """The result for one machine."""

    machine: str
    move_s: float | None = None  # until the provider reported the address there
    waited_s: float | None = None  # the longest time from a visit's beginning to the next answer
    problem: str = ""


class Visitor:
    """Fetches a URL at the floating address, whatever the DNS says, over a new connection each time."""

    def __init__(self, url: str, addresses: Sequence[str]) -> None:
        """Raises ``ValueError`` for an unsuitable URL."""
        self._url = urlsplit(url)
        if self._url.scheme not in ("http", "https") or not self._url.hostname or self._url.username:
            raise ValueError(f"{url[:200]!r} is not a URL such as https://shop.example.com/")
        self._port = self._url.port or (443 if self._url.scheme == "https" else 80)
        self.address = min(addresses, key=lambda address: ":" in address)
        # Only the time of the answer matters and nothing secret is sent, so the cluster's own certificates will do.
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname = False
        self._tls.verify_mode = ssl.CERT_NONE
        self.began: list[float] = []
        self.answered: list[tuple[float, float]] = []  # when each successful visit began and ended

    def fetch(self) -> str:
        """Visit once; returns what went wrong, if anything."""
        target = quote(f"{self._url.path or '/'}?{self._url.query}".removesuffix("?"), safe="/?&=%+:@,;")
        began = time.monotonic()
        self.began.append(began)
        try:
            with ExitStack() as stack:
                link = stack.enter_context(socket.create_connection((self.address, self._port), _PATIENCE_S))
                if self._url.scheme == "https":
                    link = stack.enter_context(self._tls.wrap_socket(link, server_hostname=self._url.hostname))
                connection = HTTPConnection(self.address)
                connection.sock = link
                connection.request("GET", target, headers={"Host": self._url.netloc})
                status = stack.enter_context(connection.getresponse()).status
        except (OSError, HTTPException, UnicodeError) as error:
            return str(error) or type(error).__name__
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.NOT_FOUND:
            return f"status {status}"
        self.answered.append((began, time.monotonic()))
        return ""

    @contextmanager
    def visiting(self) -> Iterator[None]:
        """Begin a new visit at short intervals, without waiting for the earlier ones."""
        has_ended = threading.Event()

        def keep_visiting() -> None:
            while not has_ended.wait(_VISIT_S):
                threading.Thread(target=self.fetch, daemon=True).start()

        threading.Thread(target=keep_visiting, daemon=True).start()
        try:
            yield
        finally:
            has_ended.set()

    def wait_from(self, moment: float) -> float | None:
        """How long a visitor who arrived then, and kept retrying, has waited; None if there is no answer yet."""
        return min((ended - moment for began, ended in self.answered if began >= moment), default=None)


class _Move(Follower[TourProgress]):
    """Follows the address to one machine.  Each question also tells the cluster that the test is still wanted."""

    def __init__(self, session: ClientSession, visitor: Visitor, tour_id: str, machine: str, move_s: float) -> None:
        super().__init__(session)
        self.pause_s = _POLL_S
        self.result = TourStop(machine)
        self._visitor = visitor
        self._tour_id = tour_id
        self._machine = machine
        self._move_s = move_s
        self._began = time.monotonic()
        self._arrived: float | None = None

    def question(self) -> Query[TourProgress]:
        return steering_verbs.STEP_TOUR.query(self._tour_id, self._machine)

    def advice(self) -> Advice:
        return Advice("the return of the address to its first holder", "argosy ingress list")

    def observe(self, answer: TourProgress) -> Pulse:
        now = time.monotonic()
        visitor = self._visitor
        if self._arrived is None and answer.has_arrived:
            self._arrived = now
        if self._arrived is None:
            if now < self._began + self._move_s:
                return Pulse.ACTIVE
            problem = answer.problem or f"the address has not arrived within {self._move_s:g} s"
            self.result = TourStop(self._machine, problem=problem)
        elif visitor.wait_from(self._arrived) is None:
            if now < self._arrived + _RECOVERY_S:
                return Pulse.ACTIVE
            problem = f"no answer for {_RECOVERY_S:g} s; check its firewall"
            self.result = TourStop(self._machine, self._arrived - self._began, problem=problem)
        else:
            waits = (visitor.wait_from(moment) or 0.0 for moment in visitor.began if moment >= self._began)
            self.result = TourStop(self._machine, self._arrived - self._began, max(waits, default=0.0))
        return Pulse.FINISHED


def tour(session: ClientSession, visitor: Visitor) -> list[TourStop]:
    """Test each machine.  If this process ends early, the leader returns the address by itself."""
    tour_id = secrets.token_hex(8)
    plan = session.fetch(steering_verbs.BEGIN_TOUR.query(tour_id))
    stops = []
    try:
        with visitor.visiting():
            for machine in plan.machines:
                warn(f"moving the address to {machine}")
                move = _Move(session, visitor, tour_id, machine, plan.move_s)
                move.follow()
                stops.append(move.result)
    finally:
        with suppress(RemoteError, ClientTimeout, UnreachableError):
            session.try_call(steering_verbs.STEP_TOUR(tour_id), _PATIENCE_S)
    return stops
