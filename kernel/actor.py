"""The actor base: a real ``pykka.Actor`` with a bounded mailbox and a shared dispatcher.

A subclass handles one message at a time, changes its own state and sends messages.  It
never blocks: time comes from :meth:`Actor.after`, answers from :meth:`Actor.ask` in an
``async`` handler (see :mod:`kernel.task`).
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Coroutine, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar, TypeVar

import pykka
from pykka import messages

from metrics.sample import Sample

from ._pykka import ActorStop
from .dispatch import default_dispatcher
from .future import Future
from .mailbox import Killed, Mailbox, MailboxFullError, Promise
from .question import AskTimeout, Question
from .ref import Ref
from .registry import Stopped, numbers, register, unregister, urn
from .system import System
from .task import Resume, Wait
from .timer import Timer

logger = logging.getLogger("argosy.actor")

F = TypeVar("F", bound=Callable[..., Any])

#: What Pykka itself sends; everything else is for ``on_receive`` or a handler.
_PYKKAS_OWN = frozenset((ActorStop, messages.ProxyCall, messages.ProxyGetAttr, messages.ProxySetAttr))

#: Messages one mailbox may hold unless the class says otherwise.
MAILBOX_MESSAGES_MAX = 100_000


#: The message types of each handler.  Not an attribute of the method, because compiled methods have none.
_handled_types: dict[Callable[..., Any], tuple[type, ...]] = {}


def handles(*types: type) -> Callable[[F], F]:
    """Mark a method as the handler of these message types."""

    def mark(method: F) -> F:
        _handled_types[method] = types
        return method

    return mark


class Actor(pykka.Actor):
    """Base of every Argosy actor: handles one message at a time, in turns that a shared dispatcher gives it."""

    #: ``loop`` (handlers never block), or ``pool`` (handlers may block).
    dispatch: ClassVar[str] = "loop"
    mailbox_messages_max: ClassVar[int] = MAILBOX_MESSAGES_MAX
    #: whether each actor of the class has counters of its own beside those of the class
    own_stats: ClassVar[bool] = False
    #: The class's name in metrics and listings, if not its own: dashboards keep working when a class is renamed.
    reported_as: ClassVar[str] = ""
    #: What a full mailbox does: ``reject`` the new message or ``drop_oldest``.
    mailbox_overflow: ClassVar[str] = "reject"
    #: Whether :meth:`dismantle` is called on an incarnation that has ended or was replaced.  For actors on the loop
    #: that are numerous or large: a host never collects old cycles.
    is_dismantled: ClassVar[bool] = False
    _handlers: ClassVar[dict[type, Callable[[Any, Any], Any]]] = {}

    # Both are set before the constructor runs, so that it can use them.
    actor_inbox: Mailbox = None  # type: ignore[assignment]
    system: System = None  # type: ignore[assignment]

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        table = dict(cls._handlers)
        for attribute in vars(cls).values():
            if callable(attribute):
                table.update(dict.fromkeys(_handled_types.get(attribute, ()), attribute))
        cls._handlers = table

    def __init__(self, *_args: Any, **_kwargs: Any) -> None:
        if self.actor_inbox is None:  # not started by a system, which would have set it
            mailbox = self.actor_inbox = Mailbox(type(self), next(numbers))
            mailbox.ref = Ref(mailbox)
            mailbox.actor = self

    @classmethod
    def start(cls, *args: Any, **kwargs: Any) -> Any:
        """Start an actor outside a system; as Pykka's, less the debug lines it always formats."""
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
        raise NotImplementedError  # ours belongs to an actor from the beginning

    @staticmethod
    def _create_future() -> Future[Any]:
        return Future()

    def _start_actor_loop(self) -> None:
        mailbox = self.actor_inbox
        mailbox.dispatcher = default_dispatcher()
        mailbox.begin()

    def _stop(self) -> None:
        mailbox = self.actor_inbox
        unregister(mailbox.ref)
        mailbox.mark_stopped()
        logger.debug("Stopped %s", self)
        try:
            self.on_stop()
        except Exception:
            self._handle_failure(*sys.exc_info())
        mailbox.close("stopped")

    def deliver(self, message: Any) -> Any:
        """Hand one message to its handler; what it returns answers an ask."""
        kind = type(message)
        handler = self._handlers.get(kind)
        if handler is not None:
            return handler(self, message)
        if kind in _PYKKAS_OWN:
            return self._handle_receive(message)
        return self.on_receive(message)

    @property
    def actor_ref(self) -> Ref:
        """The reference others hold; it survives restarts of the actor."""
        return self.actor_inbox.ref  # type: ignore[no-any-return]

    @property
    def actor_urn(self) -> str:  # type: ignore[override]
        """A name that no other actor has, in any process."""
        return urn(self.actor_inbox)

    @property
    def actor_stopped(self) -> Stopped:  # type: ignore[override]
        """Set when the actor has ended."""
        return Stopped(self.actor_inbox)

    # -- for subclasses ---------------------------------------------------------------

    @property
    def path(self) -> str:
        """``machine/name`` of this actor."""
        return self.actor_inbox.path

    def now(self) -> float:
        """Monotonic seconds of this host; only differences mean something."""
        return self.actor_inbox.dispatcher.clock()

    def after(self, seconds: float, action: Callable[[], Any]) -> Timer:
        """Run ``action``, which may be ``async``, in this actor's turn after a delay, unless it ends before."""
        return Timer(self.actor_inbox, seconds, action, None)

    def every(self, seconds: float, action: Callable[[], Any]) -> Timer:
        """Run ``action``, which may be ``async``, in this actor's turn again and again."""
        return Timer(self.actor_inbox, seconds, action, seconds)

    def start_task(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        """Run a coroutine in this actor's turns, beside the handler that starts it; its failure is the actor's."""
        self.actor_inbox.start(coroutine)

    def sleep(self, seconds: float) -> Wait[None]:
        """Wait; the actor handles other messages meanwhile."""

        def begin(resume: Resume) -> None:
            self.after(seconds, lambda: resume(None, None))

        return Wait(begin)

    def ask(self, ref: Any, message: Any, timeout: float) -> Wait[Any]:
        """Ask and wait for the answer, at most ``timeout`` seconds; raises :class:`AskTimeout`, or what was refused."""
        return Wait(Question(self.actor_inbox, ref, message, timeout).begin)

    def ask_all(self, questions: Sequence[tuple[Any, Any]], timeout: float) -> Wait[list[Any]]:
        """Ask (ref, message) pairs at once; the answers in the same order, an exception where there was none."""

        def begin(resume: Resume) -> None:
            answers: list[Any] = [None] * len(questions)
            missing = len(questions)

            def answered(position: int, value: Any, error: BaseException | None) -> None:
                nonlocal missing
                answers[position] = value if error is None else error
                missing -= 1
                if not missing:
                    resume(answers, None)

            for position, (ref, message) in enumerate(questions):
                self.ask_then(ref, message, timeout, partial(answered, position))
            if not questions:
                resume(answers, None)

        return Wait(begin)

    def outcome(self, begin: Callable[[Resume], None]) -> Wait[Any]:
        """Wait for work outside the actors: ``begin(done)``; any thread may call ``done(value, error)``, once."""
        inbox, incarnation = self.actor_inbox, self.actor_inbox.incarnation

        def start(resume: Resume) -> None:
            def done(value: Any, error: BaseException | None) -> None:
                if inbox.incarnation == incarnation and not inbox.closed:
                    inbox.post(lambda: resume(value, error) if inbox.incarnation == incarnation else None)

            try:
                begin(done)
            except Exception as error:
                done(None, error)

        return Wait(start)

    def metrics(self) -> Iterator[Sample]:
        """What this actor measures; collected on the thread of the host's event loop."""
        return iter(())

    def in_turn(self, action: Callable[..., Any]) -> Callable[..., None]:
        """A callback for any thread: ``action`` runs in this actor's turn, unless it restarts or ends."""
        inbox, incarnation = self.actor_inbox, self.actor_inbox.incarnation

        def run(arguments: tuple[Any, ...]) -> Any:
            return action(*arguments) if inbox.incarnation == incarnation else None

        def callback(*arguments: Any) -> None:
            if inbox.incarnation == incarnation and not inbox.closed:
                inbox.post(lambda: run(arguments))

        return callback

    def dismantle(self) -> None:
        """Drop all attributes, so that the cycles between this actor and its parts are broken."""
        self.__dict__ = {"actor_inbox": self.actor_inbox, "system": self.system}

    def show(self, view: Any) -> None:
        """Let others on this actor's thread read ``view`` through ``ref.view``, until another is shown.

        An actor that does so in its constructor always has a view, after a failure that of its last incarnation.
        """
        self.actor_inbox.view = view

    def ask_then(
        self, ref: Any, message: Any, timeout: float, on_reply: Callable[[Any, BaseException | None], None]
    ) -> None:
        """Ask, and call ``on_reply(value, error)`` in this actor's own turn, exactly once.

        ``timeout`` in seconds; ``error`` is then :class:`AskTimeout`.  Nothing is called
        after this incarnation of the actor has ended.
        """
        Question(self.actor_inbox, ref, message, timeout).begin(on_reply)

    def watch(self, ref: Ref) -> None:
        """Get one ``Terminated`` when the actor behind ``ref`` ends for good."""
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
