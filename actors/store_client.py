"""Other actors use the store through this module, to commit commands, read keys, and mirror ranges of keys.

A mirror reads a range, then follows it from the next revision.  When the peer restarts, the history is gone or the
actor is too far behind, it reads the range again; the copy never goes back in time.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, cast

from argosy_core.rules.records import DONE, MOVES, PLACES, STATES, UNITS
from argosy_core.store.records import Change
from argosy_core.store.store import Event, Item, StoreError, prefix_end
from kernel.actor import Actor, handles
from kernel.defects import report_if_defect
from kernel.errors import ArgosyError
from kernel.task import Resume, Wait
from kernel.util.weak import weakly

from .replica.messages import (
    PEER_S,
    WATCH_REFUSED,
    WATCH_S,
    Propose,
    Query,
    Range,
    ReplicaUp,
    Unwatch,
    Watch,
    Watched,
    WatchEnded,
    Watching,
)
from .replica.window import Window

Then = Callable[[Any, BaseException | None], None]
#: Gets a key that has changed, its item and its previous one; None where it does not exist.
OnChange = Callable[[bytes, Item | None, Item | None], None]
#: Prefixes that may have a key for each unit of the fleet.
PER_UNIT = (UNITS, PLACES, STATES, MOVES, DONE)
#: Seconds between attempts to start a mirror.
RETRY_S = 0.3
#: Seconds between those attempts while a voter refuses the mirror's watch.
_REFUSED_RETRY_S = 5.0
#: Keys that a mirror reads at a time: a million at once would take longer than the election timeout.
PAGE_KEYS = 10_000


def to_json(value: Any) -> bytes:
    """Encode one of Argosy's own records for the store. The form is canonical, so equal records have equal bytes."""
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


@dataclass(frozen=True, slots=True)
class _Behind:
    """An actor sends itself this message in order to continue after the events that are already queued."""

    resume: Resume


class Feed:
    """A feed passes a watch's events to an actor.

    It stops when the actor's mailbox is half full, because a full one would drop events unnoticed.
    """

    def __init__(self, owner: Actor, on_end: Callable[[bool], None]) -> None:
        """``on_end`` is called when no more events will come, with whether a voter has refused the watch."""
        self._ref = owner.actor_ref
        self._messages_max = owner.mailbox_messages_max // 2
        self._on_end = owner.in_turn(on_end)
        self._has_stopped = False

    def offer(self, message: Watched | WatchEnded) -> bool:
        """Pass events on unless the feed has stopped. Return False if the actor has ended."""
        if not self._has_stopped:
            if isinstance(message, WatchEnded):
                self._stop(message.is_refused)
            elif len(self._ref.actor_inbox.user) >= self._messages_max:
                self._stop(False)
        return self._ref.is_alive() if self._has_stopped else self._ref.offer(message)

    def _stop(self, is_refused: bool) -> None:
        self._has_stopped = True
        self._on_end(is_refused)


class Follower[Items: Mapping[bytes, Item]](ABC):
    """A follower reads the keys with a prefix for one actor, and then follows their changes."""

    items: Items

    def __init__(
        self, owner: StoreClient, prefix: bytes, end: bytes, on_reset: Callable[[Items], None], on_change: OnChange
    ) -> None:
        self._owner = owner
        self.prefix = prefix
        self._end = end
        self._on_reset = on_reset
        self._on_change = on_change
        self.revision = 0
        self.ready = False
        self.last_error = ""  # the code of the error with which a read has last failed
        self._watch = 0
        self._overflowed = 0  # the previous watch: it keeps a window as it is, until the range is read again
        self._attempt = 0
        self.restart()

    @property
    def follows(self) -> bool:
        """Return whether the follower gets all events, which it does not while it reads the range."""
        return self._watch != 0

    def restart(self) -> None:
        """Read the range again, then follow it."""
        self._watch = self._overflowed = 0
        self._attempt += 1
        self._owner.start_task(self._begin(self._attempt))

    def _on_end(self, attempt: int, is_refused: bool) -> None:
        if attempt == self._attempt:
            if is_refused:  # the copy may stay out of date for long
                self.ready = False
            self._watch, self._overflowed = 0, self._watch or self._overflowed
            self._attempt += 1
            self._owner.after(RETRY_S, partial(self._begin, self._attempt))

    def stop(self) -> None:
        """Stop following the range."""
        self._attempt += 1
        self._unwatch()

    def _unwatch(self) -> None:
        if watch := self._watch or self._overflowed:
            self._owner.unwatch(watch)

    async def _begin(self, attempt: int) -> None:
        owner = self._owner
        page = PAGE_KEYS
        while attempt == self._attempt:
            feed = Feed(owner, partial(weakly(self._on_end), attempt))
            try:
                revision, found, subscriber = await self._read(attempt, page, feed)
                if attempt != self._attempt:
                    return
                start = Watch(self.prefix, self._end, revision + 1, subscriber)
                watch, early = await owner.watch_events(start, self._take)
            except Exception as error:  # the peer is busy, cut off or starting
                report_if_defect(error)
                self.last_error = error.code if isinstance(error, ArgosyError) else ""
                if is_refusal(error, "compacted"):  # writes have outrun the pages
                    page *= 2
                is_refused = self.last_error == WATCH_REFUSED
                if is_refused and attempt == self._attempt:
                    self.ready = False
                await owner.sleep(_REFUSED_RETRY_S if is_refused else RETRY_S)
                continue
            if attempt != self._attempt or self._is_obsolete(found):
                owner.unwatch(watch)
                continue
            self._unwatch()
            self._watch = watch
            self._overflowed = 0
            self.items = found
            self.revision = revision
            self.ready = True
            self._on_reset(self.items)
            self._take(early)
            return

    @abstractmethod
    async def _read(self, attempt: int, page: int, feed: Feed) -> tuple[int, Items, Any]:
        """Return the current revision, the range as of then, and the subscriber that passes its events to ``feed``."""

    def _is_obsolete(self, found: Items) -> bool:
        """Return whether the items that were read do not belong to the watch that has just begun."""
        return False

    def _take(self, events: list[Event]) -> None:
        for event in events:
            if event.revision <= self.revision:
                continue
            self.revision = event.revision
            for change in event.changes:
                self._apply(change)
                self._on_change(change.key, change.item, change.prev)

    @abstractmethod
    def _apply(self, change: Change) -> None:
        """Apply a change to the items."""


class Mirror(Follower[dict[bytes, Item]]):
    """A mirror is one actor's local copy of all keys with a prefix."""

    def __init__(
        self,
        owner: StoreClient,
        prefix: bytes,
        on_reset: Callable[[dict[bytes, Item]], None],
        on_change: OnChange,
        is_single: bool = False,
        may_start_stale: bool = False,
    ) -> None:
        """Begin to mirror the keys with a prefix or, with ``is_single``, only the key ``prefix`` itself.

        With ``may_start_stale``, a voter takes the first copy from its own replica, which needs no quorum. Events then
        bring the copy up to date.
        """
        self.items = {}
        self._may_start_stale = may_start_stale
        super().__init__(owner, prefix, prefix + b"\0" if is_single else prefix_end(prefix), on_reset, on_change)

    async def _read(self, attempt: int, page: int, feed: Feed) -> tuple[int, dict[bytes, Item], Any]:
        items: dict[bytes, Item] = {}
        key = self.prefix
        revision = 0
        while attempt == self._attempt:
            # linearizable: a peer that has just restarted holds an old store until it has heard from the
            # leader, and a stale copy would miss placements on this machine, or show removed ones
            request = Range(key, self._end, revision, page, linearizable=self.ready or not self._may_start_stale)
            current, found = await self._owner.ask(self._owner.raft_ref, request, PEER_S)
            revision = revision or current
            items.update(found)
            if len(found) < page:
                break
            key = found[-1][0] + b"\0"
        return revision, items, feed

    def _apply(self, change: Change) -> None:
        if change.item is None:
            self.items.pop(change.key, None)
        else:
            self.items[change.key] = change.item


class ReplicaMirror(Follower[Mapping[bytes, Item]]):
    """This mirror reads a voter's replica instead of copying it, so it starts at once, however many keys it has."""

    def __init__(
        self, owner: StoreClient, prefix: bytes, on_reset: Callable[[Mapping[bytes, Item]], None], on_change: OnChange
    ) -> None:
        self.items = {}
        super().__init__(owner, prefix, prefix_end(prefix), on_reset, on_change)

    async def _read(self, attempt: int, page: int, feed: Feed) -> tuple[int, Mapping[bytes, Item], Any]:
        query = Query(partial(Window, prefix=self.prefix, subscriber=feed), linearizable=True)
        window: Window = await self._owner.ask(self._owner.raft_ref, query, 6.0)
        return window.revision, window, window

    def _is_obsolete(self, found: Mapping[bytes, Item]) -> bool:
        """Return whether a snapshot or a restart of the peer has replaced the store that was read."""
        replica = self._owner.raft_ref.view
        return replica is None or cast("Window", found).store is not replica.store

    def _apply(self, change: Change) -> None:
        cast("Window", self.items).take(change.key, change.item, change.prev)


class StoreClient(Actor):
    """This is the base of actors that use the store. ``raft_ref`` refers to this host's Raft peer."""

    def __init__(self, raft_ref: Any) -> None:
        super().__init__()
        self.raft_ref = raft_ref
        self._mirrors: list[Follower[Any]] = []
        self._watches: dict[int, Callable[[list[Event]], None]] = {}
        self._watches_starting = 0
        self._early: dict[int, list[Event]] = {}  # of watches whose number has not arrived yet

    def change(self, command: list[Any], timeout: float = 5.0, term: int = 0) -> Wait[Any]:
        """Return an awaitable that commits a command. It gives the result, or raises the store's or peer's refusal."""
        return self.ask(self.raft_ref, Propose(command, timeout, term), timeout + 1.0)

    def propose(self, command: list[Any], then: Then | None = None, timeout: float = 5.0, term: int = 0) -> None:
        """Commit a command, and call ``then(result, error)`` in this actor's turn."""
        message = Propose(command, timeout, term)
        self.ask_then(self.raft_ref, message, timeout + 1.0, then or (lambda value, error: None))

    def mirror(
        self,
        prefix: bytes,
        on_reset: Callable[[dict[bytes, Item]], None] = lambda items: None,
        on_change: OnChange = lambda key, item, before: None,
        *,
        is_single: bool = False,
        may_start_stale: bool = False,
    ) -> Mirror:
        """Keep a copy of all keys with a prefix; see :class:`Mirror`."""
        mirror = Mirror(self, prefix, on_reset, on_change, is_single, may_start_stale)
        self._mirrors.append(mirror)
        self.system.subscribe(ReplicaUp, self.actor_ref)
        return mirror

    def mirror_fleet(
        self, prefix: bytes, on_reset: Callable[[Mapping[bytes, Item]], None], on_change: OnChange
    ) -> Mirror | ReplicaMirror:
        """Mirror a prefix as :meth:`mirror` does, but without a copy if it is in ``PER_UNIT``.

        Only voters may read those prefixes.
        """
        if prefix not in PER_UNIT:
            return self.mirror(prefix, on_reset, on_change)
        mirror = ReplicaMirror(self, prefix, on_reset, on_change)
        self._mirrors.append(mirror)
        self.system.subscribe(ReplicaUp, self.actor_ref)
        return mirror

    def drop_mirror(self, mirror: Follower[Any]) -> None:
        """Stop a mirror."""
        mirror.stop()
        self._mirrors.remove(mirror)

    def drop_mirrors(self) -> None:
        """Stop all mirrors."""
        for mirror in self._mirrors:
            mirror.stop()
        self._mirrors = []

    async def watch_events(self, message: Watch, deliver: Callable[[list[Event]], None]) -> tuple[int, list[Event]]:
        """Begin a watch, and return its number and the events that arrived first. Later ones go to ``deliver``."""
        self._watches_starting += 1
        try:
            answer: Watching = await self.ask(self.raft_ref, message, WATCH_S + 5.0)
            self._watches[answer.watch] = deliver
            return answer.watch, self._early.pop(answer.watch, [])
        finally:
            self._watches_starting -= 1
            if not self._watches_starting:
                for unknown in self._early:
                    self.unwatch(unknown)
                self._early = {}

    def events_taken(self) -> Wait[None]:
        """Wait until the mirrors have the events that are already queued: a reply can overtake them."""
        return Wait(lambda resume: self.actor_ref.tell(_Behind(resume)))

    @handles(_Behind)
    def _on_behind(self, message: _Behind) -> None:
        message.resume(None, None)

    def unwatch(self, watch: int) -> None:
        """End a watch."""
        self._watches.pop(watch, None)
        self.raft_ref.offer(Unwatch(watch))

    @handles(ReplicaUp)
    def _on_replica_up(self, _: ReplicaUp) -> None:
        self._watches = {}
        self._early = {}
        for mirror in self._mirrors:
            mirror.restart()

    @handles(Watched)
    def _on_watched(self, message: Watched) -> None:
        deliver = self._watches.get(message.watch)
        if deliver is not None:
            deliver(message.events)
        elif self._watches_starting:
            self._early.setdefault(message.watch, []).extend(message.events)
        else:
            self.unwatch(message.watch)


def is_refusal(error: BaseException | None, code: str) -> bool:
    """Return whether an error is the store's refusal with this code."""
    return isinstance(error, StoreError) and error.code == code
