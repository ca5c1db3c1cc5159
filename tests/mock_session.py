"""A mock of the command line's session, for tests that supply a host's plain answers."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock


def mock_session(*spec: type, **attributes: Any) -> Mock:
    """Return a mock whose ``fetch`` and ``try_fetch`` read what its ``call`` and ``try_call`` return."""
    session = Mock(*spec, **attributes)
    session.fetch = lambda query, timeout=None: query.read(session.call(query.command))
    session.try_fetch = lambda query, timeout=None: query.read(session.try_call(query.command))
    session.fetch_all = lambda queries, timeout=None: [session.fetch(query) for query in queries]
    return session
