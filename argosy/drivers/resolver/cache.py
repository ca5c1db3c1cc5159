"""Encoded answers, by client and by the bytes of the query: a repeated query is not even parsed."""

from __future__ import annotations

from collections.abc import Iterable

#: Bytes that the cache may take, and those that an entry takes beside its query and answer.  A full cache is emptied.
CACHE_BYTES_MAX = 16 * 1024 * 1024
ENTRY_BYTES = 300


class AnswerCache:
    """Answers over UDP.  Queries and answers lack their first two bytes, the id."""

    def __init__(self) -> None:
        self.by_client: dict[str, dict[bytes, bytes]] = {}
        self._by_service: dict[str, set[tuple[str, bytes]]] = {}
        self._bytes = 0

    def add(self, client: str, query: bytes, answer: bytes, services: Iterable[str]) -> None:
        """Keep an answer until one of the services changes."""
        self._bytes += ENTRY_BYTES + len(query) + len(answer)
        if self._bytes > CACHE_BYTES_MAX:
            self.clear()
        key = query[2:]
        self.by_client.setdefault(client, {})[key] = answer[2:]
        for service in services:
            self._by_service.setdefault(service, set()).add((client, key))

    def drop(self, service: str) -> None:
        """Forget the answers that depend on a service."""
        for client, key in self._by_service.pop(service, ()):
            self.by_client[client].pop(key, None)

    def clear(self) -> None:
        """Forget all answers."""
        self.by_client.clear()
        self._by_service.clear()
        self._bytes = 0
