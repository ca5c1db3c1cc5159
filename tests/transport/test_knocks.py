"""What a kernel tells of a process that does not run."""

from __future__ import annotations

import asyncio
import math
import socket

import pytest

from transport.knocks import Knocker
from transport.silence import unacknowledged_s

from ..waiting import PATIENCE_S


def outcome_of(address: str) -> bool:
    async def knock() -> bool:
        knocker = Knocker(asyncio.get_running_loop())
        try:
            async with asyncio.timeout(PATIENCE_S):
                while not (outcomes := knocker.outcomes()):
                    knocker.knock(address)
                    await asyncio.sleep(0.01)
        finally:
            knocker.close()
        return outcomes[address]

    return asyncio.run(knock())


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_listener_that_never_accepts_answers(host: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert outcome_of(f"{host}:{listener.getsockname()[1]}") is True


def test_a_port_without_a_listener_refuses() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert outcome_of(f"127.0.0.1:{closed.getsockname()[1]}") is False


def test_a_link_is_acknowledged_until_the_other_process_ends() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as link:
        other, _ = listener.accept()
        assert unacknowledged_s(link) < PATIENCE_S
        other.close()
        assert link.recv(1) == b""
        assert unacknowledged_s(link) == math.inf
