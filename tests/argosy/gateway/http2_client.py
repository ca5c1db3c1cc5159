"""An HTTP/2 client of the test server."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any

import h2.config
import h2.connection
import h2.settings
from hyperframe.frame import Frame

from .server import PATIENCE_S, Server

HEAD = [(":method", "POST"), (":path", "/x"), (":scheme", "http"), (":authority", "a")]


class Client:
    """Follows the protocol, as h2 enforces, except for frames that it sends by hand."""

    def __init__(self, server: Server, window: int = 65_535) -> None:
        self._server = server
        self._events: deque[Any] = deque()
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self.h2.local_settings[h2.settings.SettingCodes.INITIAL_WINDOW_SIZE] = window
        self.h2.initiate_connection()

    async def connect(self) -> None:
        self.reader, self.writer = await self._server.connect()
        self.flush()

    def flush(self) -> None:
        if not self.writer.transport.is_closing():
            self.writer.write(self.h2.data_to_send())

    def request(self, path: str = "/x", end: bool = True) -> int:
        number: int = self.h2.get_next_available_stream_id()
        self.h2.send_headers(number, [*HEAD[:1], (":path", path), *HEAD[2:]], end_stream=end)
        self.flush()
        return number

    def send(self, frame: Frame, times: int = 1) -> None:
        self.writer.write(frame.serialize() * times)

    async def until(self, *kinds: type) -> Any:
        """The next event of one of these kinds."""
        while True:
            while self._events:
                event = self._events.popleft()
                if isinstance(event, kinds):
                    return event
            data = await asyncio.wait_for(self.reader.read(65536), PATIENCE_S)
            assert data, f"the server hung up without {kinds}"
            self._events += self.h2.receive_data(data)
            self.flush()
