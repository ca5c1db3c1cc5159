"""The TLS handshakes of accepted links do not hold the event loop, and no accepted link is lost."""

from __future__ import annotations

import asyncio
import socket
import ssl
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from transport import tcp, tls_thread
from transport.stream import accept

from .nets import LOOPBACK, PATIENCE_S, Cluster, Net, bare_context, until


def test_a_slow_handshake_holds_neither_the_loop_nor_pushes_out_those_behind_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """More peers connect at once than may be strangers; the rest waits to be accepted."""
    has_begun, may_go_on, advance = threading.Event(), threading.Event(), tls_thread.advance

    def slowly(session: ssl.SSLObject) -> bool:
        assert threading.current_thread() is not threading.main_thread()
        has_begun.set()
        may_go_on.wait(PATIENCE_S)
        return advance(session)

    monkeypatch.setattr(tls_thread, "advance", slowly)
    monkeypatch.setattr(tls_thread, "STEPS_MAX", 1)
    monkeypatch.setattr(tcp, "STRANGERS_MAX", 8)

    async def run() -> None:
        one, context = Net("m1", Cluster(tmp_path).identity("m1")), bare_context(None)
        await one.serve()
        peers = [asyncio.create_task(asyncio.open_connection(LOOPBACK, one.port, ssl=context)) for _ in range(12)]
        try:
            await until(has_begun.is_set, "a handshake on the thread")
            for _ in range(200):
                await asyncio.sleep(0)
            assert not one.refused() and not any(peer.done() for peer in peers)
        finally:
            may_go_on.set()
        for peer in asyncio.as_completed(peers, timeout=PATIENCE_S):
            (await peer)[1].transport.abort()
        await one.close()

    asyncio.run(run())


@pytest.mark.parametrize(("stale_s", "met"), [(0, 32), (600, 40)])
def test_only_stale_connections_in_a_long_queue_get_no_handshake(tmp_path, monkeypatch, stale_s, met) -> None:
    monkeypatch.setattr(tcp, "_STALE_S", stale_s, raising=False)
    meet, peers = tcp.TcpNet._meet, []
    monkeypatch.setattr(tcp.TcpNet, "_meet", lambda *given: peers.append(given[-1].getpeername()) or meet(*given))

    async def run() -> None:
        one = Net("m1", Cluster(tmp_path).identity("m1"))
        await one.net.serve(LOOPBACK, 0)
        with ExitStack() as stack:
            address = LOOPBACK, one.net.port
            clients = [stack.enter_context(socket.create_connection(address)).getsockname() for _ in range(40)]
            await until(lambda: clients[-1] in peers, "the last handshake")
        await one.close()
        assert peers == clients[-met:]

    asyncio.run(run())


@pytest.mark.parametrize("turns", [0, 1, 2])
def test_a_connection_that_arrives_while_accepting_is_canceled_is_not_lost(turns: int) -> None:
    async def run() -> None:
        loop = asyncio.get_running_loop()
        with socket.create_server((LOOPBACK, 0)) as listener:
            listener.setblocking(False)
            accepting = loop.create_task(accept(loop, listener))
            await asyncio.sleep(0)
            with socket.create_connection(listener.getsockname()) as client:
                for _ in range(turns):
                    await asyncio.sleep(0)
                accepting.cancel()
                await asyncio.wait([accepting])
                again = asyncio.wait_for(accept(loop, listener), PATIENCE_S) if accepting.cancelled() else accepting
                with await again as accepted:
                    assert accepted.getpeername() == client.getsockname()

    asyncio.run(run())
