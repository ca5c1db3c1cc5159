"""Ceph's blocklist, by which the storage refuses a client."""

from __future__ import annotations

import errno
import re
from collections.abc import Sequence
from contextlib import suppress

from kernel.ports.replicated import StorageError

from ..helper import Helper

#: Seconds that a fence lasts, over nine years; Ceph's default is an hour.
FENCE_S = 300_000_000.0
#: Without a nonce, an entry would shut out the whole machine with its daemons.
_CLIENT = r"(?:[0-9.]+|\[[0-9a-f:.]+\]):\d+/[1-9]\d*"
_LIST_S = 1.0


class Fences:
    """Adds to the blocklist, and remembers what it last held."""

    def __init__(self, helper: Helper) -> None:
        self._helper = helper
        self._known = frozenset[str]()

    def add(self, clients: Sequence[str]) -> None:
        """Fence clients, by address."""
        for client in clients:
            if not re.fullmatch(_CLIENT, client):
                raise StorageError(f"{client!r} is not the address of one client, IP:PORT/NONCE", errno.EINVAL)
            self._helper.mon({"prefix": "osd blocklist", "blocklistop": "add", "addr": client, "expire": FENCE_S})
            self._known |= {client}

    def fenced(self) -> frozenset[str]:
        """The fenced clients; as they were last seen if the storage does not answer at once."""
        with suppress(StorageError):
            listed = self._helper.mon({"prefix": "osd blocklist ls", "format": "plain"}, _LIST_S)
            self._known = frozenset(re.findall(_CLIENT, listed.decode()))
        return self._known
