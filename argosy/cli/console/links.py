"""The console's connections to a cluster.  They move to another host when theirs dies, hangs or loses its leader."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from queue import Empty, LifoQueue
from typing import Protocol

from actors.operator.command import Command
from actors.operator.verbs import cluster as cluster_verbs
from kernel.errors import CodedError
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

#: Seconds that a host has to say whether it knows a leader, and for which its answer is trusted.
PROBE_S = 5.0
TRUST_S = 2.0
#: Seconds that a host has to answer a view, and an action.
VIEW_S = 30.0
ACTION_S = 70.0


class Client(Protocol):
    """A connection to one host."""

    def ask(self, message: Command, timeout: float) -> object:
        """Execute a command; raises ``RemoteError``, ``ClientTimeout`` or ``UnreachableError``."""

    def close(self) -> None:
        """Drop the connection."""


@dataclass(slots=True)
class _Link:
    endpoint: str
    client: Client
    probed: float  # monotonic seconds


class Links:
    """A pool of connections; each calling thread takes one for the time of its command."""

    def __init__(self, endpoints: Sequence[str], connect: Callable[[str], Client]) -> None:
        self._endpoints = tuple(endpoints)  # the last good one first
        self._connect = connect
        self._idle: LifoQueue[_Link] = LifoQueue()
        self._leaderless = ""  # the host that answers views, because the last search has found no leader
        self._searching = threading.Lock()

    def view(self, command: Command) -> object:
        """Execute a command that changes nothing, once more if the link breaks; raises ``ArgosyError``."""
        try:
            try:
                return self._send(self._take_for_view(), command, VIEW_S)
            except UnreachableError:
                return self._send(self._take(0.0), command, VIEW_S)
        except (UnreachableError, ClientTimeout) as error:
            raise CodedError("unreachable", f"the cluster does not answer: {error}") from None

    def act(self, command: Command) -> object:
        """Execute a command at most once, on a host that has just answered; raises ``ArgosyError``."""
        try:
            return self._send(self._take(0.0), command, ACTION_S)
        except (UnreachableError, ClientTimeout) as error:
            text = f"{command.verb} was sent, but not answered ({error}); check its effect before you repeat it"
            raise CodedError("no_answer", text) from None

    def _send(self, link: _Link, command: Command, seconds: float) -> object:
        client = link.client
        try:
            answer = client.ask(command, seconds)
        except RemoteError:
            self._idle.put(link)
            raise
        except BaseException:
            self._drop(link)
            raise
        self._idle.put(link)
        return answer

    def _take_for_view(self) -> _Link:
        """A link that is at hand.  Without a quorum, each search waits for the silent hosts, so views must not."""
        endpoint = self._leaderless
        if not endpoint:
            return self._take(TRUST_S)
        if self._searching.acquire(blocking=False):
            threading.Thread(target=self._search, daemon=True).start()
        with suppress(Empty):
            while (link := self._idle.get_nowait()).endpoint != endpoint:
                link.client.close()
            return link
        return _Link(endpoint, self._connect(endpoint), time.monotonic())

    def _search(self) -> None:
        """Look for a host that knows a leader, and pause before the next search."""
        try:
            with suppress(CodedError):  # The next view reports that no host answers.
                self._open().client.close()
            time.sleep(TRUST_S)
        finally:
            self._searching.release()

    def _take(self, trust_s: float) -> _Link:
        """An idle link if its host is still well, or else a new one."""
        try:
            link = self._idle.get_nowait()
        except Empty:
            return self._open()
        if time.monotonic() - link.probed < trust_s:
            return link
        try:
            if _knows_leader(link.client):
                return _Link(link.endpoint, link.client, time.monotonic())
        except UnreachableError, ClientTimeout:
            pass  # the search reports it, unless another host answers
        self._drop(link)
        return self._open()

    def _drop(self, link: _Link) -> None:
        """Close a link, and try its host last from now on."""
        link.client.close()
        self._endpoints = tuple(sorted(self._endpoints, key=lambda endpoint: endpoint == link.endpoint))

    def _open(self) -> _Link:
        """A link to the first host that knows a leader; without a quorum, to the first that answers."""
        endpoints = self._endpoints
        reasons = []
        leaderless = ""
        for at, endpoint in enumerate(endpoints):
            client = self._connect(endpoint)
            try:
                if _knows_leader(client):
                    self._endpoints = endpoints[at:] + endpoints[:at]
                    self._leaderless = ""
                    return _Link(endpoint, client, time.monotonic())
                leaderless = leaderless or endpoint
            except UnreachableError as error:
                reasons.append(str(error))
            except ClientTimeout as error:
                reasons.append(f"{endpoint}: {error}")
            client.close()
        self._leaderless = leaderless
        if not leaderless:
            raise CodedError("unreachable", f"the cluster is not reachable: {'; '.join(reasons)}")
        return _Link(leaderless, self._connect(leaderless), time.monotonic())


def _knows_leader(client: Client) -> bool:
    try:
        status = client.ask(cluster_verbs.RAFT_STATUS(), PROBE_S)
    except RemoteError:  # it is starting, or refuses the caller, which the command itself will report
        return False
    return isinstance(status, dict) and bool(status.get("leader"))
