"""A mailbox runs the life cycle of an actor: it delivers messages, restarts the actor, and announces its end.

The mailbox is Pykka's actor inbox, and outlives restarts of its actor. At most one dispatcher thread runs it at a time,
so an actor never handles two messages at once. It is bounded, and counts the messages that it drops. A sender that
waits for an actor which has ended gets an error instead of waiting forever.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Coroutine
from typing import Any, Final, Protocol

from pykka import ActorDeadError, ActorRegistry

from kernel.errors import ArgosyError

from .defects import report_if_defect, witness
from .dispatch import Turn
from .inbox import Inbox, MailboxFullError, lock
from .messages import Terminated
from .pykka_internals import Envelope
from .task import Asked, Promise, Task

logger = logging.getLogger("argosy.actor")

#: Seconds between checks whether the children of a failed actor have ended.
CHILDREN_S: Final = 0.005
#: Seconds after which a run soon ends, although its budget of messages is not used up.
RUN_S_MAX: Final = 0.005

#: Whether a type is one of coroutines; asking the abstract class each time costs more than many handlers.
_coroutine_types: dict[type, bool] = {}


class Killed(Exception):
    """An operator or a chaos test asked for this actor to crash."""


def _is_coroutine(value: Any) -> bool:
    kind = type(value)
    known = _coroutine_types.get(kind)
    if known is None:
        known = _coroutine_types[kind] = issubclass(kind, Coroutine)
    return known


def _stop_all() -> None:
    ActorRegistry.stop_all()


class Supervisor(Protocol):
    """A supervisor creates a failed actor again, or gives up on it."""

    def create(self, mailbox: Mailbox) -> Any:
        """Create a new actor for the mailbox."""

    def child_failed(self, mailbox: Mailbox, error: BaseException) -> None:
        """Handle the failure of the actor behind the mailbox."""

    def forget(self, mailbox: Mailbox) -> None:
        """Forget the actor behind the mailbox, which has ended for good."""


class Mailbox(Inbox):
    """A mailbox queues the messages of one actor and runs its life cycle. It implements Pykka's ``ActorInbox``."""

    __slots__ = (
        "_suspended",
        "actor",
        "broken",
        "children",
        "handled",
        "incarnation",
        "number",
        "parent",
        "promises",
        "restart_at",
        "restarts",
        "started",
        "stop_event",
        "stopped",
        "supervision",
        "tasks",
        "timers",
        "view",
        "watchers",
    )

    def __init__(self, actor_class: Any, number: int) -> None:
        super().__init__(actor_class)
        self.number = number  # of the actor, in this process
        self.actor: Any = None
        self.started = False
        self.stopped = False  # as Pykka sees it: before ``on_stop``, whereas ``closed`` is set after it
        self.stop_event: Any = None  # for those who wait for that
        self._suspended = False
        self.broken = False  # failed, and not restarted yet
        self.supervision: Supervisor | None = None
        self.parent: Mailbox | None = None
        self.children: dict[str, Mailbox] | None = None
        self.watchers: list[Mailbox] | None = None
        self.timers: dict[Any, None] | None = None
        self.promises: dict[Promise, None] | None = None  # asks that this incarnation has not answered yet
        self.tasks: dict[Task, None] | None = None  # waiting handlers of this incarnation
        self.view: Any = None  # what the actor shows to others
        self.handled = 0
        self.restarts = 0
        self.restart_at: list[float] | None = None
        self.incarnation = 0

    @property
    def suspended(self) -> bool:
        """Return whether messages are held back, as before a restart. Actions run all the same."""
        return self._suspended

    @suspended.setter
    def suspended(self, value: bool) -> None:
        self._suspended = value
        self._look_again()

    # -- running -----------------------------------------------------------------

    def run(self, budget: int, turn: Turn) -> None:
        """Give the actor one turn of at most ``budget`` messages. The dispatcher sets ``turn.now`` and calls this."""
        previous = turn.mailbox
        begun = turn.now
        turn.mailbox = self
        try:
            if not self.started:
                self._start()
            count = self._handle(budget, begun + RUN_S_MAX)
        finally:
            turn.mailbox = previous
        now = turn.now = self.dispatcher.clock()
        self.handled += count
        if self.stats is not None and count:
            self.stats.observe(count, now - begun, begun - self.scheduled_at)
        if self.closed:
            self.awake = False
            self.bury_all()
        elif self.actions or (self.user and not self._suspended):
            self.scheduled_at = now
            self.dispatcher.enqueue(self)
        else:
            self.awake = False
            if self.actions or (self.user and not self._suspended):
                self.wake()

    def _handle(self, budget: int, until: float) -> int:
        """Run queued actions and handle messages, and return how many.

        This ends when nothing is left to do, the budget is used up, or the clock has passed ``until``.
        """
        queue = self.user
        take = self.take
        actor = self.actor
        handlers = self.actor_class._handlers
        for count in range(budget):
            if count & 7 == 2 and self.dispatcher.clock() >= until:  # the clock costs as much as a short handler
                return count
            try:
                if self.urgent:
                    if not self._act():
                        return count
                    actor = self.actor
                    continue
                if not queue:
                    # the first message creates them
                    queue = self.user
                    take = self.take
                    if not queue:
                        return count
                try:
                    item = take()
                except IndexError:  # another thread has dropped the oldest message, because there were too many
                    return count
                handler = handlers.get(type(item))
                if handler is not None:
                    result = handler(actor, item)
                elif isinstance(item, Asked):
                    self._answer(item.message, item)
                    continue
                elif type(item) is Envelope:
                    self._answer(item.message, item.reply_to)
                    continue
                else:
                    result = actor.deliver(item)
                if result is not None and _is_coroutine(result):
                    self.start(result)
            except Exception:
                self._fail(sys.exc_info(), during="a handler")
            except BaseException:
                self._fail_hard(sys.exc_info())
        return budget

    def _act(self) -> bool:
        """Run the next action, if there is one. Return False if there is none and messages are held back."""
        if self.closed or not self.actions:
            self._look_again()
            return not self.urgent
        action = self.actions.popleft()
        try:
            if not self.broken or action in (self.restart, self.stop_now):
                result = action()
                if result is not None and _is_coroutine(result):
                    self.start(result)
        finally:
            self._look_again()
        return True

    def _look_again(self) -> None:
        """Recompute ``urgent``. Clear it first, so that an action which another thread adds meanwhile is not missed."""
        self.urgent = False
        if self.actions or self._suspended or self.closed:
            self.urgent = True

    def _start(self) -> None:
        self.started = True
        try:
            self.actor.on_start()
        except Exception:
            self._fail(sys.exc_info(), during="on_start")
        except BaseException:
            self._fail_hard(sys.exc_info())

    def start(self, coroutine: Coroutine[Any, Any, Any], reply_to: Any = None) -> None:
        """Run a coroutine of the actor up to its first suspension. See :mod:`kernel.task`."""
        Task(coroutine, self, reply_to).step()

    def _answer(self, message: Any, reply_to: Any) -> None:
        actor = self.actor
        try:
            response = actor.deliver(message)
        except Exception as error:
            if self.supervision is not None:
                report_if_defect(error)
            elif not isinstance(error, ArgosyError):  # Pykka logs it like this; a refusal is not a failure.
                logger.info(f"Exception returned from {actor} to caller:", exc_info=sys.exc_info())
            reply_to.set_exception()
        except BaseException:
            reply_to.set_exception()
            raise
        else:
            if type(response) is Promise:
                response.bind(reply_to, self)
            elif response is not None and _is_coroutine(response):
                self.start(response, reply_to)
            else:
                reply_to.set(response)

    # -- failing -----------------------------------------------------------------

    def _fail_hard(self, exc_info: Any) -> None:
        """Handle a ``BaseException``. A supervised actor fails alone; any other stops all actors, as in Pykka."""
        if self.supervision is not None:
            self._fail(exc_info, during="BaseException")
            return
        actor = self.actor
        logger.debug(f"{exc_info[1]!r} in {actor}. Stopping all actors.")
        actor._stop()
        if self.dispatcher.may_block:
            ActorRegistry.stop_all()
        else:
            self.dispatcher.spare(_stop_all)

    def _fail(self, exc_info: Any, during: str) -> None:
        actor = self.actor
        supervision = self.supervision
        expected = supervision is not None and issubclass(exc_info[0], Killed)
        if supervision is None:
            actor._handle_failure(*exc_info)
        elif expected:
            logger.warning("actor %s was killed", self.path)
        else:
            logger.error("actor %s failed in %s", self.path, during, exc_info=exc_info)
            witness.note(f"actor {self.path} failed in {during}", exc_info[1])
        if during != "on_start" or supervision is not None:
            try:
                actor.on_failure(*exc_info)
            except BaseException:
                if supervision is None:
                    actor._handle_failure(*sys.exc_info())
                else:
                    logger.exception("on_failure of actor %s failed", self.path)
        if supervision is None:
            self.close("failed")
        else:
            self.broken = True  # this incarnation handles nothing more
            self._discard_life()
            supervision.child_failed(self, exc_info[1])

    def restart(self) -> None:
        """Create the actor again behind the same reference, and keep its queued messages."""
        if self.closed:
            return
        self._discard_life()
        if self.children:  # they end in turns of their own; their names must be free first
            self.dispatcher.call_later(CHILDREN_S, lambda: self.post(self.restart))
            return
        self.restarts += 1
        self.incarnation += 1
        if self.stats is not None:
            self.stats.restarted()
        assert self.supervision is not None
        self.suspended = False
        self.broken = False
        previous = self.actor
        try:
            self.actor = self.supervision.create(self)
        except Exception:
            self._fail(sys.exc_info(), during="constructor")
            return
        if self.actor_class.is_dismantled:
            previous.dismantle()
        self._start()

    def _discard_life(self) -> None:
        """End the timers, children and waiting handlers of this incarnation, and fail its unanswered asks."""
        tasks = self.tasks
        self.tasks = None
        for task in tasks or ():
            task.close()
        if self.timers:
            for timer in list(self.timers):
                timer.cancel()
            self.timers = None
        if self.promises or tasks:
            owed = self.promises
            self.promises = None
            error = ActorDeadError(f"{self.ref} ended before it answered")
            for debt in (*(tasks or ()), *(owed or ())):
                debt.fail(error)
        if self.children:
            for child in list(self.children.values()):
                child.post(child.stop_now)

    # -- ending ------------------------------------------------------------------

    def mark_stopped(self) -> None:
        """Set Pykka's ``actor_stopped`` flag, and wake the threads that wait for it."""
        self.stopped = True
        if self.stop_event is not None:
            self.stop_event.set()

    def stop_now(self) -> None:
        """Stop in this turn, without handling what is queued."""
        if not self.closed and self.actor is not None:
            self.actor._stop()

    def close(self, reason: str) -> None:
        """End the actor for good. Each watcher is told exactly once, and remaining messages become dead letters."""
        was_awake = self.awake
        if not self.shut():
            return
        self._discard_life()
        if self.parent is not None and self.parent.children:
            if self.parent.children.get(self.path) is self:
                del self.parent.children[self.path]
        if self.supervision is not None:
            self.supervision.forget(self)
        watchers = self.watchers
        self.watchers = None
        for watcher in watchers or ():
            watcher.push(Terminated(self.path, self.incarnation, reason))
        if self.actor_class.is_dismantled:
            self.actor.dismantle()
            self.actor = self.ref = None  # both refer to this mailbox
        if not was_awake:  # closed outside of :meth:`run`, which would do this otherwise
            self.bury_all()

    def watch(self, watcher: Mailbox) -> None:
        """Tell ``watcher`` when this actor ends, or at once if it has already ended."""
        with lock:
            if not self.closed:
                if self.watchers is None:
                    self.watchers = []
                if watcher not in self.watchers:
                    self.watchers.append(watcher)
                return
        watcher.push(Terminated(self.path, self.incarnation, "not_found"))


__all__ = ["Killed", "Mailbox", "MailboxFullError", "Promise"]
