"""Computes the TLS handshakes of accepted links beside the event loop: each takes milliseconds, and anybody may ask."""

from __future__ import annotations

import asyncio
import ssl
from collections import OrderedDict
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from typing import Final

#: Steps of handshakes that are handed to the thread at a time.
STEPS_MAX: Final = 8
#: Seconds that a step may wait before the newest ones go first.  In a long queue that is served in order, every
#: handshake would time out and be repeated, and none would ever complete.
_IN_ORDER_S = 1.0


def advance(session: ssl.SSLObject) -> bool:
    """Continue a handshake with the bytes that have arrived; whether it is complete.  Raises ``ssl.SSLError``."""
    try:
        session.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True


class TlsThread:
    """One thread, which starts with the first handshake.  OpenSSL runs without the interpreter's lock."""

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, "tls")
        self._free = STEPS_MAX
        self._waiting: OrderedDict[asyncio.Future[None], float] = OrderedDict()  # since when

    @asynccontextmanager
    async def _place(self) -> AsyncIterator[None]:
        loop = asyncio.get_running_loop()
        admitted = loop.create_future()
        self._waiting[admitted] = loop.time()
        self._admit(loop.time())
        try:
            await admitted
            yield
        finally:
            self._waiting.pop(admitted, None)
            if admitted.done() and not admitted.cancelled():
                self._free += 1
                self._admit(loop.time())

    def _admit(self, now: float) -> None:
        while self._free and self._waiting:
            is_congested = now - next(iter(self._waiting.values())) > _IN_ORDER_S
            admitted, _ = self._waiting.popitem(last=is_congested)
            if not admitted.cancelled():
                self._free -= 1
                admitted.set_result(None)

    async def advance(self, session: ssl.SSLObject) -> bool:
        """:func:`advance` on the thread.  If this is canceled, the session must not be used any more."""
        async with self._place():
            return await asyncio.get_running_loop().run_in_executor(self._thread, advance, session)

    async def take_turn(self) -> None:
        """Wait behind the steps that wait; only a few callers continue in one turn of the loop."""
        async with self._place():
            await asyncio.sleep(0)

    def close(self) -> None:
        """Let the thread end."""
        self._thread.shutdown(wait=False, cancel_futures=True)
