"""All actors derive from :class:`Actor`, a ``pykka.Actor`` with a bounded mailbox that runs on a shared dispatcher.

An actor handles one message at a time, changes only its own state, and sends messages to other actors. It has no thread
of its own. The dispatcher gives it a *turn* whenever its mailbox has work, and its handlers, timers and callbacks all
run in those turns, so they need no locks.

An actor on the event loop must never block. It uses :meth:`Actor.after` to act later, and awaits :meth:`Actor.ask` in
an ``async`` handler to get a reply (see :mod:`kernel.task`).

When an actor fails, its supervisor replaces it with a new instance, called an *incarnation*. The mailbox and all
references to the actor survive. The timers, coroutines and callbacks of the old incarnation are dropped.

Unlike in Pykka, asking an actor that has ended raises ``ActorDeadError`` instead of waiting forever, and a handler that
blocks to wait for an answer gets an error at once. Messages that a mailbox drops are counted.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Coroutine, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

import pykka
from pykka import messages

from metrics.sample import Sample

from .dispatch import default_dispatcher
from .future import Future
from .mailbox import Killed, Mailbox, MailboxFullError, Promise
from .pykka_internals import ActorStop
from .question import AskTimeout, Question
from .ref import Ref
from .registry import Stopped, numbers, register, unregister, urn
from .system import System
from .task import Resume, Wait
from .timer import Timer

logger = logging.getLogger("argosy.actor")


#: The types of Pykka's internal messages, which Pykka handles itself. All others go to a handler or to ``on_receive``.
_PYKKA_MESSAGE_TYPES = frozenset((ActorStop, messages.ProxyCall, messages.ProxyGetAttr, messages.ProxySetAttr))

#: The default capacity of a mailbox, in messages.
MAILBOX_MESSAGES_MAX = 100_000


#: The message types of each handler. They are kept in a table because methods compiled by mypyc cannot have attributes.
_handled_types: dict[Callable[..., Any], tuple[type, ...]] = {}


def handles[F: Callable[..., Any]](*types: type) -> Callable[[F], F]:
    """Return a decorator that makes a method the handler of these message types.

    A message is matched by its exact type, so the handler does not receive instances of subclasses.
    """

    def mark(method: F) -> F:
        _handled_types[method] = types
        return method

    return mark


class Actor(pykka.Actor):
    """An actor handles one message at a time, in turns that a shared dispatcher gives it.

    A subclass marks its handlers with :func:`handles`, and may override the class attributes below.
    """

    #: Where handlers run: ``loop`` is the event loop, where they must not block, and ``pool`` is a pool of threads.
    dispatch: ClassVar[str] = "loop"
    #: The capacity of the mailbox, in messages.
    mailbox_messages_max: ClassVar[int] = MAILBOX_MESSAGES_MAX
    #: Whether each actor of the class keeps its own statistics, in addition to the totals of the class.
    own_stats: ClassVar[bool] = False
    #: The name that metrics and listings show instead of the class's name. It keeps dashboards working after a rename.
    reported_as: ClassVar[str] = ""
    #: What a full mailbox does with a new message: ``reject`` it, or ``drop_oldest`` to make room for it.
    mailbox_overflow: ClassVar[str] = "reject"
    #: Whether :meth:`dismantle` is called on an incarnation that has ended or was replaced. Set this for actors on the
    #: event loop that are numerous or large, because a host never garbage-collects long-lived reference cycles.
    is_dismantled: ClassVar[bool] = False
    #: The handler of each message type, including inherited handlers.
    _handlers: ClassVar[dict[type, Callable[[Any, Any], Any]]] = {}

    # The actor system sets these two attributes before the constructor runs, so that the constructor can use them.
    actor_inbox: Mailbox = None  # type: ignore[assignment]
    system: System = None  # type: ignore[assignment]

    def __init_subclass__(cls, **kwargs: Any) -> None:
        """Build the subclass's table of handlers from the inherited table and its methods marked with ``@handles``."""
        super().__init_subclass__(**kwargs)
        handlers = dict(cls._handlers)
        for attribute in vars(cls).values():
            if callable(attribute):
                for message_type in _handled_types.get(attribute, ()):
                    handlers[message_type] = attribute
        cls._handlers = handlers

    def __init__(self, *_args: Any, **_kwargs: Any) -> None:
        if self.actor_inbox is None:  # An actor that is created outside an actor system makes its own mailbox.
            mailbox = Mailbox(type(self), next(numbers))
            self.actor_inbox = mailbox
            mailbox.ref = Ref(mailbox)
            mailbox.actor = self

    @classmethod
    def start(cls, *args: Any, **kwargs: Any) -> Any:
        """Create and start an unsupervised actor outside any actor system, and return its reference.

        This does what Pykka's ``start`` does, but skips its debug messages, which are formatted even if they are not
        logged.
        """
        actor = cls(*args, **kwargs)
        assert actor.actor_inbox is not None, (
            "Actor.__init__() have not been called. Did you forget to call super() in your override?"
        )
        register(actor.actor_ref)
        actor._start_actor_loop()
        return actor.actor_ref

    # -- Pykka's extension points ---------------------------------------------------

    @staticmethod
    def _create_actor_inbox() -> Mailbox:
        """Refuse Pykka's way to create an inbox, because a :class:`Mailbox` must know its actor's class."""
        raise NotImplementedError

    @staticmethod
    def _create_future() -> Future[Any]:
        return Future()

    def _start_actor_loop(self) -> None:
        """Attach the mailbox to the default dispatcher, instead of starting a thread as Pykka would."""
        mailbox = self.actor_inbox
        mailbox.dispatcher = default_dispatcher()
        mailbox.begin()

    def _stop(self) -> None:
        """Unregister the actor, run its ``on_stop`` hook, and close the mailbox even if the hook fails."""
        mailbox = self.actor_inbox
        unregister(mailbox.ref)
        mailbox.mark_stopped()
        logger.debug("Stopped %s", self)
        try:
            self.on_stop()
        except Exception:
            self._handle_failure(*sys.exc_info())
        mailbox.close("stopped")

    @classmethod
    def takes(cls, message_type: type) -> bool:
        """Return whether the class has a handler for a type of message, or an ``on_receive`` that may handle any."""
        return message_type in cls._handlers or cls.on_receive is not pykka.Actor.on_receive

    def deliver(self, message: Any) -> Any:
        """Pass a message to its handler and return the result, which becomes the reply if the sender asked for one.

        A message without a handler goes to Pykka if it is one of Pykka's own, and otherwise to ``on_receive``.
        """
        message_type = type(message)
        handler = self._handlers.get(message_type)
        if handler is not None:
            return handler(self, message)
        if message_type in _PYKKA_MESSAGE_TYPES:
            return self._handle_receive(message)
        return self.on_receive(message)

    @property
    def actor_ref(self) -> Ref:
        """Return the reference through which others send messages to this actor. It stays valid across restarts."""
        return self.actor_inbox.ref  # type: ignore[no-any-return]

    @property
    def actor_urn(self) -> str:  # type: ignore[override]
        """Return a URN that identifies this actor uniquely, also across processes."""
        return urn(self.actor_inbox)

    @property
    def actor_stopped(self) -> Stopped:  # type: ignore[override]
        """Return an event-like flag that is set once the actor has stopped."""
        return Stopped(self.actor_inbox)

    # -- for subclasses ---------------------------------------------------------------

    @property
    def path(self) -> str:
        """Return the actor's path, in the form ``machine/name``, by which logs and listings identify it."""
        return self.actor_inbox.path

    def now(self) -> float:
        """Return this host's monotonic time in seconds. Only differences between readings are meaningful."""
        return self.actor_inbox.dispatcher.clock()

    def after(self, seconds: float, action: Callable[[], Any]) -> Timer:
        """Run ``action`` once in this actor's turn after a delay, and return a timer that can cancel it.

        ``action`` may be ``async``. It does not run if the actor stops or restarts first.
        """
        return Timer(self.actor_inbox, seconds, action, None)

    def every(self, seconds: float, action: Callable[[], Any]) -> Timer:
        """Run ``action`` in this actor's turn at a fixed interval, and return a timer that can cancel it.

        The first run is after one interval. ``action`` may be ``async``; the next run does not wait for it to finish.
        """
        return Timer(self.actor_inbox, seconds, action, seconds)

    def start_task(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        """Run a coroutine as a background task of this actor. An exception that it raises fails the actor.

        The coroutine runs at once up to its first suspension, and continues in later turns of this actor.
        """
        self.actor_inbox.start(coroutine)

    def sleep(self, seconds: float) -> Wait[None]:
        """Return an awaitable that suspends the calling coroutine for a while. The actor handles other messages."""

        def begin(resume: Resume) -> None:
            self.after(seconds, lambda: resume(None, None))

        return Wait(begin)

    def until_next_poll(self, period: float) -> Wait[None]:
        """Sleep between two runs of a poll. An idle host may end that sooner, to run its polls in one wake-up."""
        return self.sleep(self.actor_inbox.dispatcher.align(period))

    def ask(self, ref: Any, message: Any, timeout: float) -> Wait[Any]:
        """Return an awaitable that sends a request to another actor, and suspends the caller until the reply arrives.

        The actor handles other messages in the meantime. The ``await`` raises the exception with which the other actor
        replied, or :class:`AskTimeout` if there is no reply within ``timeout`` seconds.
        """
        question = Question(self.actor_inbox, ref, message, timeout)
        return Wait(question.begin)

    def ask_all(self, questions: Sequence[tuple[Any, Any]], timeout: float) -> Wait[list[Any]]:
        """Return an awaitable that sends several requests concurrently, and waits until all have ended.

        ``questions`` are pairs of a reference and a message. The result lists the replies in the same order. A request
        that fails or times out does not raise: its exception takes the place of its reply.
        """

        def begin(resume: Resume) -> None:
            answers: list[Any] = [None] * len(questions)
            pending_count = len(questions)

            def on_reply(position: int, value: Any, error: BaseException | None) -> None:
                nonlocal pending_count
                answers[position] = value if error is None else error
                pending_count -= 1
                if not pending_count:
                    resume(answers, None)

            for position, (ref, message) in enumerate(questions):
                self.ask_then(ref, message, timeout, partial(on_reply, position))
            if not questions:
                resume(answers, None)

        return Wait(begin)

    def outcome(self, begin: Callable[[Resume], None]) -> Wait[Any]:
        """Turn a callback-based operation outside the actors, such as a disk write, into an awaitable.

        Awaiting it calls ``begin(done)`` to start the operation, which must call ``done(value, error)`` once, from any
        thread. The ``await`` then returns ``value`` or raises ``error``; it also raises what ``begin`` raises. The
        result is dropped if the actor has stopped or restarted by then.
        """
        inbox = self.actor_inbox
        incarnation = inbox.incarnation

        def start(resume: Resume) -> None:
            def done(value: Any, error: BaseException | None) -> None:
                def resume_unless_restarted() -> None:
                    if inbox.incarnation == incarnation:
                        resume(value, error)

                if inbox.incarnation == incarnation and not inbox.closed:
                    inbox.post(resume_unless_restarted)

            try:
                begin(done)
            except Exception as error:
                done(None, error)

        return Wait(start)

    def metrics(self) -> Iterator[Sample]:
        """Return this actor's metric samples; by default there are none. It is called on the host's event loop."""
        return iter(())

    def broken_invariant(self) -> str:
        """Describe an invariant that this actor's state breaks, or return an empty string.

        The simulator calls this after each of the actor's handlers, so it must be cheap. A host never calls it.
        """
        return ""

    def in_turn(self, action: Callable[..., Any]) -> Callable[..., None]:
        """Wrap ``action`` in a thread-safe callback, which queues it to run in this actor's turn.

        The callback passes its positional arguments on. It does nothing once the actor has stopped or restarted.
        """
        inbox = self.actor_inbox
        incarnation = inbox.incarnation

        def run(arguments: tuple[Any, ...]) -> Any:
            if inbox.incarnation != incarnation:  # The actor restarted while this call was queued.
                return None
            return action(*arguments)

        def callback(*arguments: Any) -> None:
            if inbox.incarnation == incarnation and not inbox.closed:
                inbox.post(lambda: run(arguments))

        return callback

    def dismantle(self) -> None:
        """Drop the attributes of an actor that has ended, to break the reference cycles between it and its parts.

        Reference counting can then free its memory without the garbage collector. See :attr:`is_dismantled`.
        """
        self.__dict__ = {"actor_inbox": self.actor_inbox, "system": self.system}

    def show(self, view: Any) -> None:
        """Expose an object that other code on this actor's thread may read as ``ref.view``, without sending a message.

        The object stays visible until the next call. An actor that calls this in its constructor always has a view:
        between a failure and the restart, readers see the view of the failed incarnation.
        """
        self.actor_inbox.view = view

    def ask_then(
        self, ref: Any, message: Any, timeout: float, on_reply: Callable[[Any, BaseException | None], None]
    ) -> None:
        """Send a request, and call ``on_reply(value, error)`` exactly once, in this actor's turn.

        This is the callback form of :meth:`ask`. If there is no reply within ``timeout`` seconds, ``error`` is an
        :class:`AskTimeout`. The callback is not called if this actor stops or restarts first.
        """
        Question(self.actor_inbox, ref, message, timeout).begin(on_reply)

    def watch(self, ref: Ref) -> None:
        """Have one ``Terminated`` message sent to this actor when the actor behind ``ref`` ends. Restarts send none."""
        ref._mailbox.watch(self.actor_inbox)


__all__ = [
    "MAILBOX_MESSAGES_MAX",
    "Actor",
    "ActorStop",
    "AskTimeout",
    "Killed",
    "MailboxFullError",
    "Promise",
    "Ref",
    "Stopped",
    "Timer",
    "handles",
]
