"""Progress notifications of a watch stream: those that the client requests, and the periodic ones.

A notification with revision R promises that every event up to R was sent and no later one was.  Clients resume from
R + 1, and Kubernetes serves reads of R from its cache.  While a watch is catching up, its notification waits.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from kernel.timer import Timer
from kernel.util.backoff import Backoff

from ..backend import Backend
from ..subscriptions import WatchSubscription

#: The id in messages that concern no single watch.
NO_WATCH = -1
#: Seconds until a waiting notification is tried again: the first time, and at most.  They double in between.
RETRY_S_MIN = 0.001
RETRY_S_MAX = 0.5
#: Requests of one stream that wait for their answers; further ones share an answer.
REQUESTS_MAX = 10_000


class Watch(Protocol):
    """What notifications depend on."""

    subscription: WatchSubscription
    #: whether the client was told that the watch exists
    is_created: bool
    #: whether it has asked for periodic notifications
    wants_progress: bool
    #: whether it has had no event in this period
    is_quiet: bool
    #: the revision after which the client would resume it
    position: int


class Progress:
    """The notifications of one stream."""

    def __init__(
        self,
        backend: Backend,
        watches: Mapping[int, Watch],
        send: Callable[[int, int], None],
        is_full: Callable[[], bool],
    ) -> None:
        """``watches``: those of the stream, by id; ``send(id, revision)``; ``is_full``: whether the client lags."""
        self._backend = backend
        self._watches = watches
        self._send = send
        self._is_full = is_full
        self._requests = 0  # that wait for an answer
        self._oldest = self._newest = 0  # the store's revision at the first and the last of them
        self._due: dict[int, int] = {}  # watch -> the store's revision when its periodic notification became due
        self._round: list[int] = []  # the due watches that are still to be tried
        self._period: Timer | None = None
        self._retry: Timer | None = None
        self._pauses = Backoff(RETRY_S_MIN, RETRY_S_MAX)

    def request(self) -> None:
        """Notify the stream once all of its watches have reached the store's present revision."""
        self._newest = self._backend.store().revision
        if not self._requests:
            self._oldest = self._newest
        self._requests = min(self._requests + 1, REQUESTS_MAX)
        self.resume()

    def notify_periodically(self) -> None:
        """Start the period, unless it runs."""
        if self._period is None:
            self._period = self._backend.after(self._backend.settings.progress_s, self._end_period)

    def resume(self) -> None:
        """Try the waiting notifications now."""
        self._pauses.reset()
        self._try()

    def forget(self, ident: int) -> None:
        """A watch has ended."""
        self._due.pop(ident, None)

    def close(self) -> None:
        """The stream has ended."""
        self._requests = 0
        self._due.clear()
        for timer in (self._period, self._retry):
            if timer is not None:
                timer.cancel()
        self._send, self._is_full = lambda ident, revision: None, lambda: True  # they refer to the stream

    def _end_period(self) -> None:
        self._period = None
        revision = self._backend.store().revision
        for ident, watch in self._watches.items():
            if watch.wants_progress:
                if watch.is_quiet:
                    self._due.setdefault(ident, revision)
                watch.is_quiet = True
                self.notify_periodically()
        self.resume()

    def _try(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        if self._requests or self._due:
            self._round = self._round or list(self._due)
            self._backend.turns.add(self)

    def step(self) -> bool:
        """Try one periodic notification, or after the last one those that were requested."""
        if self._is_full():
            return False  # until ``resume``
        if self._round:
            self._notify(self._round.pop())
            return True
        if self._requests:
            self._answer_requests()
        if (self._requests or self._due) and self._retry is None:
            self._retry = self._backend.after(self._pauses.take(), self._try)
        return False

    def _answer_requests(self) -> None:
        revision = self._reached(list(self._watches.values()))
        if revision < self._oldest:
            return
        # a steady flow of requests must not keep the oldest one waiting
        answers = self._requests if revision >= self._newest else 1
        self._requests = max(self._requests - answers, int(revision < self._newest))
        self._oldest = self._newest
        for watch in self._watches.values():
            watch.position = revision
        for _ in range(answers):
            self._send(NO_WATCH, revision)

    def _notify(self, ident: int) -> None:
        if ident not in self._due:
            return
        watch = self._watches[ident]
        revision = self._reached([watch])
        if revision >= self._due[ident]:
            del self._due[ident]
            watch.position = revision
            self._send(ident, revision)

    def _reached(self, watches: list[Watch]) -> int:
        """The revision up to which all of these watches have had their events; -1 if one of them is beyond it."""
        revision = min([self._backend.store().revision, *(watch.subscription.delivered_up_to for watch in watches)])
        return revision if all(watch.is_created and watch.position <= revision for watch in watches) else -1
