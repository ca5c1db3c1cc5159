"""The one loop in which commands follow an operation that the cluster carries out.

See docs/decisions/command-line.md#one-loop-follows-long-operations.

It repeats a question after a transient error, because an election says nothing about the operation. When it gives up,
it says that the cluster goes on, or people would believe that nothing has changed.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from enum import Enum, auto
from typing import NoReturn

import click
from msgspec import Struct

from actors.operator.verb import Query
from kernel.errors import Missing, outcome_of
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from .session import TIMED_OUT, UNREACHABLE, ClientSession, die, is_transient

#: The exit status after Ctrl-C, as a shell gives it.
INTERRUPTED = 130
#: Seconds to wait for one answer.
_ANSWER_S = 10.0
#: Seconds before a question that has failed is repeated.
_RETRY_S = 0.3


class Pulse(Enum):
    """What an answer tells about an operation."""

    FINISHED = auto()
    ACTIVE = auto()
    STALLED = auto()  # the loop gives up if this lasts for its whole patience


class Advice(Struct, frozen=True):
    """The commands that a person needs after leaving an operation.  Those that would not work now are empty."""

    operation: str  # such as "release 2 of shop"
    watch: str
    cancel: str = ""
    undo: str = ""  # once the operation has ended

    def __str__(self) -> str:
        hints = [f"'{self.watch}' shows the progress"]
        if self.cancel and self.cancel == self.undo:
            hints.append(f"'{self.cancel}' cancels it, or undoes it afterwards")
        else:
            if self.cancel:
                hints.append(f"'{self.cancel}' cancels it")
            if self.undo:
                hints.append(f"'{self.undo}' undoes it afterwards")
        return f"the cluster goes on with {self.operation}: {'; '.join(hints)}"


class Follower[T](ABC):
    """Polls an operation until it is finished.  A subclass says what to ask, and shows the answers."""

    def __init__(self, session: ClientSession) -> None:
        self.session = session
        #: seconds between two questions; 0 if the host holds its answer back until there is news
        self.pause_s = 0.0
        #: seconds after which the loop gives up if it gets no answer, or only stalled ones
        self.patience_s = session.timeout
        #: the monotonic time at which it gives up in any case
        self.deadline = float("inf")

    @abstractmethod
    def question(self) -> Query[T]:
        """Return the command that reads the operation's state."""

    @abstractmethod
    def observe(self, answer: T) -> Pulse:
        """Show what is new in an answer, and judge it."""

    @abstractmethod
    def advice(self) -> Advice:
        """Return the commands that apply to the operation as it was last seen."""

    def read_state(self) -> T:
        """Send the question once, and raise the error if there is no answer."""
        return self.session.try_fetch(self.question(), _ANSWER_S)

    def may_pass(self, error: Exception) -> bool:
        """Return whether a question that has failed is worth repeating."""
        return is_transient(error)

    def give_up(self) -> NoReturn:
        """Exit because the operation has stalled."""
        self.leave(f"no progress for {self.patience_s:g} s", TIMED_OUT)

    def leave(self, why: str, status: int) -> NoReturn:
        """Exit, and say that the operation goes on."""
        die(f"{why}; {self.advice()}", status)

    def follow(self, first: T | None = None) -> T:
        """Return the answer that finishes the operation, or exit.  ``first`` is an answer that the caller has."""
        try:
            return self._poll(first)
        except KeyboardInterrupt:
            self.leave("interrupted", INTERRUPTED)

    def _poll(self, answer: T | None) -> T:
        last_active = time.monotonic()
        while True:
            try:
                if answer is None:
                    answer = self.read_state()
                pulse = self.observe(answer)
            except (RemoteError, ClientTimeout, UnreachableError) as error:
                self._tolerate(error, min(self.deadline, last_active + self.patience_s))
                time.sleep(_RETRY_S)
            else:
                if pulse is Pulse.FINISHED:
                    return answer
                now = time.monotonic()
                if pulse is Pulse.ACTIVE:
                    last_active = now
                elif now >= last_active + self.patience_s:
                    self.give_up()
                if now >= self.deadline:
                    self.leave("not done in time", TIMED_OUT)
                time.sleep(self.pause_s)
            answer = None

    def _tolerate(self, error: Exception, until: float) -> None:
        """Exit, unless a failed question is worth repeating."""
        if not self.may_pass(error):
            if isinstance(error, RemoteError) and error.code == Missing.code:  # nothing is left that could go on
                die(str(error), outcome_of(error).exit)
            self.leave(str(error), outcome_of(error).exit)
        if time.monotonic() >= until:
            self.leave(f"the cluster does not answer ({error})", UNREACHABLE)


@contextmanager
def going_on(advice: Advice) -> Iterator[None]:
    """Give this advice after Ctrl-C, for an operation that one request both begins and waits for."""
    try:
        yield
    except KeyboardInterrupt:
        die(f"interrupted; {advice}", INTERRUPTED)


def has_default_timeout() -> bool:
    """Return whether the command line has no ``--timeout``, so that only a time without progress ends a wait."""
    source = click.get_current_context().find_root().get_parameter_source("timeout")
    return source is not click.core.ParameterSource.COMMANDLINE


def deadline_of(session: ClientSession) -> float:
    """Return the monotonic time at which an explicit ``--timeout`` ends; it is infinite without one."""
    return float("inf") if has_default_timeout() else time.monotonic() + session.timeout
