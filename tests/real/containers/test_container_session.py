"""A session inside a container, against a fake of the engine's stream."""

from __future__ import annotations

import asyncio
import socket
import threading
from typing import Any

import pytest

from argosy.drivers.containers.access.session import ContainerSession

from ...waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")


class Stream:
    def __init__(self, end: socket.socket) -> None:
        self._sock = self._response = end

    def close(self) -> None:
        self._sock.close()


class Engine:
    """A fake engine that answers on demand, and whose command reads no input."""

    def __init__(self) -> None:
        self.ours, self.theirs = socket.socketpair()
        self.asked, self.may_answer = threading.Event(), threading.Event()

    def enter(self, *_: Any) -> tuple[str, Stream]:
        self.asked.set()
        assert self.may_answer.wait(PATIENCE_S)
        return "id", Stream(self.ours)

    def entered(self, _: str) -> tuple[bool, int, int]:
        return False, 0, 0


def _threads() -> int:
    return sum(thread.name == "exec session" and thread.is_alive() for thread in threading.enumerate())


def test_input_that_is_not_read_costs_one_timer() -> None:
    """This holds however many small pieces of input arrive."""

    async def play() -> int:
        loop, engine = asyncio.new_event_loop(), Engine()
        engine.may_answer.set()
        timers: list[Any] = []
        real = loop.call_later
        loop.call_later = lambda *words: timers.append(words) or real(*words)  # type: ignore[method-assign, func-returns-value]
        done = threading.Event()

        def run() -> None:
            session = ContainerSession(loop, engine, "c", ["sleep"], {}, None, lambda: None, lambda made: None)
            loop.run_until_complete(asyncio.sleep(0.2))
            timers.clear()
            for _ in range(1000):
                session.write(b"x" * 500)
            session.close()
            loop.run_until_complete(asyncio.sleep(0.2))
            loop.close()
            done.set()

        threading.Thread(target=run).start()
        await asyncio.to_thread(done.wait, 10)
        engine.theirs.close()
        return len(timers)

    assert asyncio.run(play()) <= 3


def test_a_session_that_is_closed_before_the_engine_answers_is_ended() -> None:
    """No thread and no command is left."""
    expelled: list[str] = []

    async def play() -> None:
        engine = Engine()
        session = ContainerSession(
            asyncio.get_running_loop(), engine, "c", ["cat"], {}, None, lambda: None, expelled.append
        )
        await asyncio.to_thread(engine.asked.wait, 10)
        session.close()
        engine.may_answer.set()
        await asyncio.to_thread(wait_until, "its thread ends", lambda: not _threads(), 10)
        engine.theirs.close()

    asyncio.run(play())
    assert expelled == ["id"]


@pytest.mark.parametrize(("sent", "runs", "code"), [(12, False, 0), (12, True, 126), (10, False, 126), (3, False, 126)])
def test_output_that_is_cut_off_is_no_success(
    monkeypatch: pytest.MonkeyPatch, sent: int, runs: bool, code: int
) -> None:
    """The stream ends while the command runs, or within a frame."""
    engine = Engine()
    monkeypatch.setattr("argosy.drivers.containers.access.session._STATUS_S_MAX", 0)
    monkeypatch.setattr(engine, "entered", lambda _: (runs, 1, 0))
    engine.may_answer.set()
    with engine.theirs:
        engine.theirs.sendall(b"\1\0\0\0\0\0\0\4rows"[:sent])

    async def play() -> ContainerSession:
        session = ContainerSession(asyncio.get_running_loop(), engine, "c", ["dump"], {}, None, lambda: None, print)
        await asyncio.to_thread(wait_until, "its end", lambda: session.code is not None)
        return session

    session = asyncio.run(play())
    assert (session.code, "output" in session.error) == (code, bool(code))


@pytest.mark.parametrize(("linger", "code"), [(3600, 0), (0, 126)])
def test_the_last_output_is_taken_from_the_engine_although_nobody_fetches_it(
    monkeypatch: pytest.MonkeyPatch, linger: float, code: int
) -> None:
    """Docker drops it soon after the command's end.  If that may have happened, the command has not succeeded."""
    engine, frame, fetched = Engine(), b"\1\0\0\0\0\1\0\0" + bytes(2**16), bytearray()
    monkeypatch.setattr("argosy.drivers.containers.access.session._LINGER_S", linger)
    engine.may_answer.set()
    engine.theirs.settimeout(PATIENCE_S)

    async def play() -> int | None:
        news = asyncio.Event()
        session = ContainerSession(asyncio.get_running_loop(), engine, "c", ["dump"], {}, None, news.set, print)
        with engine.theirs:
            for _ in range(48):
                await asyncio.to_thread(engine.theirs.sendall, frame)
        while await news.wait():
            news.clear()
            fetched.extend(b"".join(data for _, data in session.fetch()))
            if session.code is not None:
                break
        return session.code

    assert (asyncio.run(play()), len(fetched)) == (code, 48 * 2**16)
