"""Mutual exclusion for the few things that an actor shares with the stand-in's thread."""

from __future__ import annotations

import threading
from contextlib import AbstractContextManager


def mutex() -> AbstractContextManager[bool]:
    """A new lock.  It must not be held across an ``await``: the simulator has only one thread."""
    return threading.Lock()
