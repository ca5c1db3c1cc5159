"""Which password is checked next, when more wait than one thread can check.

Clients take turns, and so do the user names of one client: a flood of wrong passwords delays
everybody else by one or two checks.  Of one user name the newest check comes first, so a
right password is not behind the wrong ones that were sent before it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

#: Checks that may wait for one client.
CHECKS_PER_CLIENT_MAX = 20
#: Clients for which checks may wait.
CLIENTS_MAX = 1_000

#: ``run(work, then)``: do the work in another thread and hand over its result, None if it failed.
Run = Callable[[Callable[[], Any], Callable[[Any], None]], None]


@dataclass(frozen=True, slots=True)
class _Check:
    work: Callable[[], Any]
    then: Callable[[Any], None]


class PasswordQueue:
    """Runs one password check at a time, taking turns between clients and between their user names."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._is_busy = False
        #: checks by client and user name; the first ones are next
        self._waiting: dict[str, dict[str, deque[_Check]]] = {}

    def add(self, client: str, user: str, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        """Do ``work`` when it is the client's turn; ``then(None)`` if too many checks wait."""
        if client not in self._waiting and len(self._waiting) >= CLIENTS_MAX:
            then(None)
            return
        users = self._waiting.setdefault(client, {})
        users.setdefault(user, deque()).append(_Check(work, then))
        if sum(map(len, users.values())) > CHECKS_PER_CLIENT_MAX:
            name = max(users, key=lambda name: len(users[name]))
            refused = users[name].popleft()
            if not users[name]:
                del users[name]
            refused.then(None)
        self._next()

    def clear(self) -> None:
        """Cancel all waiting checks."""
        self._waiting.clear()

    def _next(self) -> None:
        if self._is_busy or not self._waiting:
            return
        client, users = next(iter(self._waiting.items()))
        user, checks = next(iter(users.items()))
        check = checks.pop()
        del self._waiting[client], users[user]  # they are the last from now on
        if checks:
            users[user] = checks
        if users:
            self._waiting[client] = users
        self._is_busy = True

        def done(result: Any) -> None:
            self._is_busy = False
            self._next()
            check.then(result)

        self._run(check.work, done)
