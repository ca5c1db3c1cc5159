"""Computes the TLS handshakes of accepted links beside the event loop: each takes milliseconds, and anybody may ask."""

from __future__ import annotations

import asyncio
import ssl
from concurrent.futures import ThreadPoolExecutor
from typing import Final

#: Steps of handshakes that are handed to the thread at a time.
STEPS_MAX: Final = 8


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
        self._places = asyncio.Semaphore(STEPS_MAX)

    async def advance(self, session: ssl.SSLObject) -> bool:
        """:func:`advance` on the thread.  If this is canceled, the session must not be used any more."""
        async with self._places:
            return await asyncio.get_running_loop().run_in_executor(self._thread, advance, session)

    async def take_turn(self) -> None:
        """Wait behind the steps that wait; only a few callers continue in one turn of the loop."""
        async with self._places:
            await asyncio.sleep(0)

    def close(self) -> None:
        """Let the thread end."""
        self._thread.shutdown(wait=False, cancel_futures=True)
