"""A command inside a unit, with this terminal as its own."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Iterator
lazy import shutil
lazy import termios
lazy import tty

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.unit import ExchangeArguments
from transport.errors import RemoteError

from ..output.terminal import terminal_of
from ..session import FAILED, UNREACHABLE, ClientSession, die, warn
from .relay import AGAIN_S, LOSSES, STOP_S, WAIT_S, Relay

__all__ = ["AGAIN_S", "STOP_S", "WAIT_S", "attend", "ending_cleanly", "run", "terminal_size", "write_output"]


def run(session: ClientSession, unit: str, machine: str, argv: list[str], with_terminal: bool) -> int:
    """Run a command in a unit until it exits; returns its exit status."""
    size = terminal_size() if with_terminal else None
    opened = session.fetch(unit_verbs.ENTER.query(unit=unit, machine=machine, argv=argv, size=size))
    about = ExchangeArguments(opened.unit, opened.session, machine=opened.machine)
    with ending_cleanly():
        return attend(session, about, with_terminal)


def attend(session: ClientSession, about: ExchangeArguments, with_terminal: bool, has_input: bool = True) -> int:
    """Connect the standard streams to an open session until it ends; returns its exit status."""
    relay = Relay(session, about, 0 if has_input and sys.stdin is not None else None)
    if with_terminal:
        signal.signal(signal.SIGWINCH, lambda *_: relay.resize(terminal_size()))
    with _raw(with_terminal):
        code, error = relay.run(write_output)
    if error:
        warn(f"{about.unit}: {error}")
    return code


@contextlib.contextmanager
def ending_cleanly() -> Iterator[None]:
    """Turn signals and the loss of a session into exits, so that what the block has opened is closed at once."""
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    heeded = [number for number in numbers if signal.getsignal(number) is not signal.SIG_IGN]
    before = {number: signal.signal(number, lambda got, _: sys.exit(128 + got)) for number in heeded}
    try:
        yield
    except LOSSES as error:
        die(f"the session was lost: {error}", FAILED if isinstance(error, RemoteError) else UNREACHABLE)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # or the exit would flush it again
        sys.exit(128 + signal.SIGPIPE)
    except OSError as error:
        die(f"{error.filename}: {error.strerror}" if error.filename else str(error), FAILED)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def terminal_size() -> tuple[int, int]:
    """Rows and columns."""
    columns, rows = shutil.get_terminal_size()
    return rows, columns


def write_output(stream: str, data: bytes) -> None:
    """Write to standard output or standard error, unfiltered: the command has the terminal as its own."""
    out = sys.stderr if stream == "stderr" else sys.stdout
    bytes_out = (terminal_of(out) or out).buffer
    bytes_out.write(data)
    bytes_out.flush()


@contextlib.contextmanager
def _raw(wanted: bool) -> Iterator[None]:
    """Put the terminal into raw mode, so that the command gets every key, Ctrl-C too."""
    if not wanted or not os.isatty(0):
        yield
        return
    before = termios.tcgetattr(0)
    tty.setraw(0, termios.TCSADRAIN)  # what was typed ahead stays
    try:
        yield
    finally:
        with contextlib.suppress(termios.error):  # it has hung up
            termios.tcsetattr(0, termios.TCSADRAIN, before)
