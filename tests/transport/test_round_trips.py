"""The round trip of a link that is going down."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from transport import tcp


def test_a_link_whose_socket_is_gone_has_no_round_trip() -> None:
    """A TLS transport forgets its socket before the link is told that it is lost; the Raft peer asks at any time."""
    link = SimpleNamespace(peer="m2", closed=False, transport=asyncio.Transport())
    assert tcp._Link.round_trips_s(link) == []
