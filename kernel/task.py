"""A handler that has to wait is a coroutine, which its actor runs in its own turns.

An ``async`` handler reads from top to bottom where callbacks would nest::

    @handles(Restart)
    async def _on_restart(self, message: Restart) -> bool:
        status = await self.ask(self.raft_ref, Status(), timeout=6.0)
        await self.sleep(0.5)
        return status.leader == self.machine

While it waits, the actor handles other messages: what it knew before an ``await`` may have
changed after it.  There is no event loop in here.  The mailbox resumes the coroutine, so the
simulator decides the order as it does for messages, and a coroutine that waits when its
actor stops or restarts is closed.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from typing import Any, Protocol

from .defects import report_if_defect

#: Continues a coroutine with a value, or raises an error in it.  Called once, in the actor's own turn.
type Resume = Callable[[Any, BaseException | None], None]


class Wait[T]:
    """A handler awaits a ``Wait`` to suspend itself. ``begin`` is then called with the function that resumes it."""

    __slots__ = ("begin",)

    def __init__(self, begin: Callable[[Resume], None]) -> None:
        self.begin = begin

    def __await__(self) -> Generator[Wait[T], T, T]:
        return (yield self)


class Asked:
    """This is a queued message whose sender waits for the answer. A subclass receives it as a future would."""

    __slots__ = ("message",)

    def __init__(self, message: Any) -> None:
        self.message = message

    def set(self, value: Any = None) -> None:
        """Deliver the answer. Any thread may call this."""
        raise NotImplementedError

    def set_exception(self, exc_info: Any = None) -> None:
        """Deliver an exception instead of an answer. The default is the exception that is being handled."""
        raise NotImplementedError


class Owner(Protocol):
    """The owner is a mailbox. When its actor stops or restarts, it closes the tasks and fails the pending answers."""

    promises: dict[Promise, None] | None
    tasks: dict[Task, None] | None


class Promise:
    """A handler returns a promise in order to answer later, with :meth:`reply` or :meth:`fail`."""

    __slots__ = ("_envelope_future", "_outcome", "_owner")

    def __init__(self) -> None:
        self._envelope_future: Any = None
        self._owner: Owner | None = None
        self._outcome: tuple[Any, BaseException | None] | None = None

    @property
    def done(self) -> bool:
        """Return whether the promise has been answered."""
        return self._outcome is not None

    def bind(self, future: Any, owner: Owner | None = None) -> None:
        """Connect the promise to the asker's future. ``owner`` is the mailbox that owes the answer."""
        self._envelope_future = future
        if self._outcome is not None:
            self._settle()
        elif owner is not None:
            self._owner = owner
            if owner.promises is None:
                owner.promises = {}
            owner.promises[self] = None

    def reply(self, value: Any = None) -> None:
        """Answer with a value; a second answer is ignored."""
        if self._outcome is None:
            self._outcome = (value, None)
            self._settle()

    def fail(self, error: BaseException) -> None:
        """Answer with an exception; a second answer is ignored."""
        if self._outcome is None:
            self._outcome = (None, error)
            self._settle()

    def chain(self, other: Promise) -> None:
        """Pass the outcome of this promise on to another one."""
        self.bind(_Chain(other))

    def __await__(self) -> Generator[Wait[Any], Any, Any]:
        """Wait for the outcome, in a handler of the actor that answers."""
        return (yield Wait(lambda resume: self.bind(_Resumed(resume))))

    def _settle(self) -> None:
        future = self._envelope_future
        if future is None or self._outcome is None:
            return
        self._envelope_future = None
        if self._owner is not None and self._owner.promises is not None:
            self._owner.promises.pop(self, None)
        value, error = self._outcome
        if error is None:
            future.set(value)
        else:
            future.set_exception((type(error), error, error.__traceback__))


class _Chain:
    """This stands in for a future, and passes its outcome on to a promise."""

    __slots__ = ("_promise",)

    def __init__(self, promise: Promise) -> None:
        self._promise = promise

    def set(self, value: Any) -> None:
        self._promise.reply(value)

    def set_exception(self, exc_info: Any) -> None:
        self._promise.fail(exc_info[1])


class _Resumed:
    """This stands in for a future, and resumes a coroutine with its outcome."""

    __slots__ = ("_resume",)

    def __init__(self, resume: Resume) -> None:
        self._resume = resume

    def set(self, value: Any) -> None:
        self._resume(value, None)

    def set_exception(self, exc_info: Any) -> None:
        self._resume(None, exc_info[1])


class Task:
    """A task runs one coroutine of an actor, and gives its result or its exception to ``reply_to``.

    Without ``reply_to``, an exception fails the actor.
    """

    __slots__ = ("_coroutine", "_owner", "_reply_to")

    def __init__(self, coroutine: Coroutine[Any, Any, Any], owner: Owner | None = None, reply_to: Any = None) -> None:
        self._coroutine = coroutine
        self._owner = owner  # None: nobody ends it early
        self._reply_to = reply_to

    def step(self, value: Any = None, error: BaseException | None = None) -> None:
        """Run the coroutine until it waits again, or ends."""
        owner = self._owner
        if owner is not None and owner.tasks:
            owner.tasks.pop(self, None)
        try:
            wait = self._coroutine.send(value) if error is None else self._coroutine.throw(error)
        except StopIteration as end:
            if self._reply_to is not None:
                self._reply_to.set(end.value)
        except Exception as failure:
            if self._reply_to is None:
                raise
            report_if_defect(failure)
            self._reply_to.set_exception((type(failure), failure, failure.__traceback__))
        else:
            if owner is not None:
                if owner.tasks is None:
                    owner.tasks = {}
                owner.tasks[self] = None
            wait.begin(self.step)

    def close(self) -> None:
        """Drop the coroutine where it waits; its ``finally`` blocks run."""
        self._coroutine.close()

    def fail(self, error: BaseException) -> None:
        """Answer with an error, if anybody waits for the result."""
        if self._reply_to is not None:
            self._reply_to.set_exception((type(error), error, error.__traceback__))
