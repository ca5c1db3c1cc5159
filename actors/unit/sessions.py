"""Sessions of operators in a unit: opens them, relays input and output, and ends those that are abandoned."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from argosy_core.rules.sessions import Connect
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import Ended, Event, Failed, Hello, Session, Started
from kernel.actor import Timer
from kernel.errors import ArgosyError, CodedError
from kernel.mailbox import Promise
from kernel.ports.protocols import Rng
from kernel.turns import Turns

from .commands import Commands
from .messages import Enter, Exchange

#: Sessions of one unit at a time.
SESSIONS_MAX = 16
#: Forwarded connections to one unit at a time.
CONNECTIONS_MAX = 100
#: Seconds without a request after which a session is ended.
ABANDONED_S = 30.0
#: Longest wait of one exchange, in seconds.
WAIT_S_MAX = 10.0
#: Exit status of a command whose real status is unknown.
LOST = 255
#: The steps of sessions begin with this (see ``argosy/drivers/shim``).
PREFIX = "exec."


class SessionError(ArgosyError):
    """A session cannot be opened, or is over."""

    code = "session"


@dataclass(slots=True)
class _Open:
    """A session, and the request that waits for its output."""

    session: Session
    used: float
    request: Promise | None = None
    timeout: Timer | None = None
    is_connection: bool = False


class Sessions:
    """The sessions of one unit."""

    def __init__(self, turns: Turns, rng: Rng, end_session: Callable[[str], None]) -> None:
        """``end_session`` ends a command in the unit's shim by its step."""
        self._turns = turns
        self._rng = rng
        self._end_session = end_session
        self._open: dict[str, _Open] = {}
        self._number = 0

    def enter(self, message: Enter, commands: Commands, spec: UnitSpec) -> str:
        """Open a session, and return its name."""
        is_connection = isinstance(message.request, Connect)
        alike = sum(opened.is_connection == is_connection for opened in self._open.values())
        if is_connection and alike >= CONNECTIONS_MAX:
            raise SessionError(f"connections_max: a unit can have at most {CONNECTIONS_MAX} forwarded connections")
        if not is_connection and alike >= SESSIONS_MAX:
            raise SessionError(f"sessions_max: {SESSIONS_MAX} sessions in one unit")
        if not self._number:
            self._turns.every(ABANDONED_S / 4, self._end_abandoned)
        self._number += 1
        name = f"{PREFIX}{self._rng.token()[:8]}{self._number}"
        try:
            on_news = self._turns.in_turn(lambda: self._on_output(name))
            session = commands.enter(spec, name, message.argv, message.size, on_news, message.request)
        except (OSError, ValueError) as error:
            raise SessionError(str(error)) from None
        self._open[name] = _Open(session, self._turns.now(), is_connection=is_connection)
        return name

    def on_event(self, event: Event) -> bool:
        """Handle an event of the shim if it concerns a session; returns whether it does."""
        if not isinstance(event, (Started, Failed, Ended)) or not event.step.startswith(PREFIX):
            return False
        opened = self._open.get(event.step)
        if opened is None:
            return True
        if isinstance(event, Started):
            opened.session.begun()
        elif isinstance(event, Failed):
            opened.session.ended(127 if event.code == 203 else 126, event.error)
        else:
            opened.session.ended(128 + event.signal if event.signal else event.code)
        return True

    def on_hello(self, hello: Hello) -> None:
        """Catch up after connecting to the shim, and end sessions that only one side knows."""
        for event in hello.pending:
            self.on_event(event)
        running = {known.step for known in hello.processes.values()}
        for name, opened in list(self._open.items()):
            if opened.session.needs_shim and name not in running:
                opened.session.ended(LOST, "the connection to its shim was lost")
        for name in sorted(running - set(self._open)):
            if name.startswith(PREFIX):  # of an earlier incarnation: nobody can read its output any more
                self._end_session(name)

    def on_lost(self) -> None:
        """End the sessions that ran in the shim, which is gone."""
        for opened in list(self._open.values()):
            if opened.session.needs_shim:
                opened.session.ended(LOST, "its shim ended")

    def fail(self, code: int, error: str) -> None:
        """End the sessions that wait for a container which cannot be created."""
        for opened in list(self._open.values()):
            opened.session.ended(code, error)

    def exchange(self, message: Exchange) -> Any:
        """Send input and fetch output: at once, or as soon as there is some."""
        opened = self._open.get(message.session)
        if opened is None:
            raise SessionError("this session has ended")
        opened.used = self._turns.now()
        if message.closes:
            opened.session.close()
            self._answer(opened)
            del self._open[message.session]
            return True
        if message.size is not None:
            opened.session.resize(*message.size)
        if message.data:
            try:
                opened.session.write(message.data)
            except BufferError as error:
                raise CodedError("input_busy", str(error)) from None
        if message.is_over:
            opened.session.end_input()
        if message.wait is None:
            return True
        self._answer(opened)
        promise = opened.request = Promise()
        if opened.session.has_news:
            self._on_output(message.session)
        else:
            wait = min(max(message.wait, 0.0), WAIT_S_MAX)
            opened.timeout = self._turns.after(wait, lambda: self._answer(opened))
        return promise

    def _on_output(self, name: str) -> None:
        opened = self._open.get(name)
        if opened is not None and opened.request is not None and opened.session.has_news:
            self._answer(opened)
            if opened.session.code is not None:
                del self._open[name]

    def _answer(self, opened: _Open) -> None:
        request = opened.request
        opened.request = None
        if opened.timeout is not None:
            opened.timeout.cancel()
            opened.timeout = None
        if request is not None:
            opened.used = self._turns.now()
            session = opened.session
            output = [list(piece) for piece in session.fetch()]
            request.reply({"output": output, "code": session.code, "error": session.error})

    def _end_abandoned(self) -> None:
        for name, opened in list(self._open.items()):
            if opened.request is None and self._turns.now() - opened.used > ABANDONED_S:
                opened.session.close()
                del self._open[name]

    def hang_up(self) -> None:
        """Hang up all sessions, so that a shell that ignores SIGTERM does not delay the unit's stop."""
        for opened in self._open.values():
            opened.session.hang_up()

    def close(self) -> None:
        """End all sessions, since their supervisor ends."""
        for name, opened in self._open.items():
            if opened.session.needs_shim:
                self._end_session(name)
            opened.session.close()
        self._open.clear()
