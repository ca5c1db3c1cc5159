"""Waits for a change below any of several prefixes, for a caller who may not watch what lies between them."""

from __future__ import annotations

import threading
import time

from .keys import RETRY_S, KeySource, SourceError

#: The most prefixes that get a watch each. With more of them, the caller has to poll.
WATCHES_MAX = 50


class SeparateWatches:
    """One thread for each prefix. A watch that is still open has seen no change, so it serves the next wait too."""

    def __init__(self, source: KeySource) -> None:
        self._source = source
        self._open: set[str] = set()
        self._has_one_ended = threading.Event()

    def wait(self, prefixes: list[str], revision: int) -> None:
        """Return when a prefix may have changed from a revision on, or when a long poll has ended."""
        unwatched = set(prefixes) - self._open
        if not prefixes or len(self._open) + len(unwatched) > WATCHES_MAX:
            time.sleep(RETRY_S)
            return
        self._open.update(unwatched)
        for prefix in unwatched:
            threading.Thread(target=self._watch, args=(prefix, revision), daemon=True).start()
        self._has_one_ended.wait()
        self._has_one_ended.clear()

    def _watch(self, prefix: str, revision: int) -> None:
        try:
            self._source.changes(prefix, True, revision)
        except SourceError:  # The caller reads the keys next, and so learns of a lasting error.
            time.sleep(RETRY_S)
        finally:
            self._open.remove(prefix)
            self._has_one_ended.set()
