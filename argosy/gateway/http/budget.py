"""Limits for clients: bytes that they occupy in this process, and time to send and read.

Everything here costs the same however many connections are open.
"""

from __future__ import annotations

import logging
import time
from collections import OrderedDict
from collections.abc import Iterator
from typing import Final

logger = logging.getLogger("argosy.http")


#: Bytes of requests and unread answers that one gateway buffers for all of its clients.
GATEWAY_BYTES_MAX = 256 * 1024 * 1024
#: Bytes that a client may always have here, whatever the others keep.
SMALL_BYTES: Final = 16 * 1024
#: One address may use this multiple of what is still free: alone it gets 94 % of everything, and one that
#: takes all it can get leaves the rest to others (dynamic thresholds, Choudhury and Hahne 1998).
SHARE: Final = 16
#: Clients that were cut off which the log names within a minute.
LOGGED_PER_MINUTE: Final = 100


class Shares:
    """The share of each address in a resource that all clients of the gateway use."""

    def __init__(self) -> None:
        self.kept = 0
        self._of: dict[str, int] = {}

    def add(self, client: str, size: int) -> None:
        """Add to what an address uses; ``size`` may be negative."""
        self.kept += size
        own = self._of.get(client, 0) + size
        if own:
            self._of[client] = own
        else:
            self._of.pop(client, None)

    def has_share(self, client: str, most: int) -> bool:
        """Whether an address has used up its share of a total of ``most``."""
        return self._of.get(client, 0) >= SHARE * (most - self.kept)


class Bytes(Shares):
    """The bytes that the gateway buffers for its clients."""

    def __init__(self) -> None:
        super().__init__()
        self.cut_offs = 0
        self._minute = self._logged = 0

    def cut_off(self, client: str, reason: str = "") -> None:
        """Log and count that a client does not get all of an answer; by default because these bytes are spent."""
        self.cut_offs += 1
        minute = int(time.monotonic() // 60)
        self._minute, self._logged = minute, self._logged + 1 if minute == self._minute else 1
        if self._logged <= LOGGED_PER_MINUTE:
            reason = reason or f"gateway_bytes_max: {GATEWAY_BYTES_MAX} bytes are buffered for clients"
            logger.warning("an answer to %s was cut off: %s", client or "a local client", reason)
        if self._logged == LOGGED_PER_MINUTE:
            logger.warning("further answers that are cut off in this minute are only counted, in argosy_http_cut_off")

    def is_spent(self, client: str, own: int) -> bool:
        """Whether a client of this address that has ``own`` bytes here may not have more."""
        return own > SMALL_BYTES and self.has_share(client, GATEWAY_BYTES_MAX)


class Deadlines[T]:
    """Clients with the same time limit, in the order of their deadlines."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._begun: OrderedDict[T, float] = OrderedDict()

    def __len__(self) -> int:
        return len(self._begun)

    def begin(self, client: T, now: float) -> None:
        """Start or restart the time of a client."""
        self._begun[client] = now
        self._begun.move_to_end(client)

    def end(self, client: T) -> None:
        """Stop the time of a client."""
        if self._begun:
            self._begun.pop(client, None)

    def late(self, now: float) -> Iterator[T]:
        """Remove and return clients whose time is over."""
        while self._begun and now - next(iter(self._begun.values())) >= self.seconds:
            yield self._begun.popitem(last=False)[0]

    def __iter__(self) -> Iterator[T]:
        """The clients, oldest first."""
        return iter(self._begun)
