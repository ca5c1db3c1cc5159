"""Tells a start that is at work, such as a migration, from one that only waits or retries. Pure.

See docs/decisions/releases.md#a-start-at-work-is-not-cut-off.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterable, Mapping

from ..workloads import Activity

#: The seconds between two looks at a starting container.
LOOK_S = 2.0
#: The share of a core that is work. An idle runtime takes a few percent.
_CPU_SHARE = 0.1
#: The looks in a row at which a connection must be open to count as lasting.
_LASTING_LOOKS = 2
#: The least and the most seconds for which a start counts as being at work after its last sign. In between, it gets
#: half the time that it has worked, because a program has yet to boot and pass its check after a long migration.
_LINGER_S_MIN = 10.0
_LINGER_S_MAX = 120.0
#: The most different lines that are remembered.
_LINES_MAX = 1000
#: What differs between the lines of a retry loop: times, counters, addresses and ids. The number in the name of a
#: migration, such as ``0012_users`` or ``12.sql``, stays.
_VARIABLE = re.compile(r"\b[^\W_]*\d[^\W_]*\b(?![\w-]*\.sql)")
#: The seconds for which an idle connection counts beside repeated lines. Without those it always counts, because a
#: long statement can look the same.
_IDLE_S_MAX = 4.0
#: The lines in a row without news after which a program is repeating itself.
_REPEATS = 3
_LINE_CHARS_MAX = 200
#: The times that a command must have ended for its next process to count as a further attempt.
_ATTEMPTS = 2


class _Attempts:
    """Follows the commands that are started again and again. An attempt is work if it outlasts the earlier ones."""

    def __init__(self) -> None:
        self._running: dict[int, tuple[str, int]] = {}  # by process: its command, and the looks that have seen it
        self._lives: dict[str, list[int]] = {}  # by command: the looks that have seen its last processes
        self._repeated: set[int] = set()

    def note(self, commands: Mapping[int, str]) -> None:
        """Take the command of each process."""
        before = self._running
        for pid, (command, looks) in before.items():
            if commands.get(pid) != command:
                self._lives[command] = [*self._lives.pop(command, ()), looks][-_ATTEMPTS:]
        while len(self._lives) > _LINES_MAX:
            del self._lives[next(iter(self._lives))]
        known = {pid: looks for pid, (command, looks) in before.items() if commands.get(pid) == command}
        self._running = {pid: (command, known.get(pid, 0) + 1) for pid, command in commands.items()}
        self._repeated.intersection_update(known)
        started = commands.keys() - known.keys()
        self._repeated.update(pid for pid in started if len(self._lives.get(commands[pid], ())) >= _ATTEMPTS)

    def patience(self) -> dict[int, int]:
        """Return the processes that are further attempts, each with the looks after which it is more than that."""
        limits = {pid: 2 * max(self._lives.get(self._running[pid][0], [0])) + 1 for pid in self._repeated}
        return {pid: limit for pid, limit in limits.items() if self._running[pid][1] <= limit}


class Work:
    """Follows one start, which began at ``began`` on the clock of all further times."""

    def __init__(self, began: float) -> None:
        self._began = began
        self._looked_at = began
        self._sign_at: float | None = None
        self._cpu_s: dict[int, float] = {}
        self._looks: dict[str, int] = {}  # by connection
        self._lines: dict[str, None] = {}
        self._repeats = 0
        self._awaiting: frozenset[str] = frozenset()
        self._attempts = _Attempts()

    def note(self, activity: Activity, lines: Iterable[str], ports: Iterable[int], now: float) -> None:
        """Take a look, with the lines that were printed since the last one.

        ``ports`` are those at which the program is expected, or none if that is unknown.
        """
        self._attempts.note(activity.commands)
        attempts = self._attempts.patience()
        computes = self._note_processes(activity, attempts, now)
        has_news = self._note_lines(lines)
        is_connected = self._note_connections(activity, max(attempts.values(), default=0))
        expected = set(ports)
        answers = bool(activity.accepting) and expected.issubset(activity.accepting)
        if not answers and (computes or has_news or is_connected):
            self._sign_at = now

    def is_going_on(self, now: float) -> bool:
        """Return whether the start has recently shown a sign of work."""
        if self._sign_at is None:
            return False
        linger_s = min(max((self._sign_at - self._began) / 2, _LINGER_S_MIN), _LINGER_S_MAX)
        return now - self._sign_at < linger_s

    def _note_processes(self, activity: Activity, attempts: Collection[int], now: float) -> bool:
        """Only processes that last count, because a retry loop may start an interpreter for each attempt."""
        lasting = (activity.cpu_s.keys() & self._cpu_s.keys()).difference(attempts)
        used_s = sum(activity.cpu_s[pid] - self._cpu_s[pid] for pid in lasting)
        elapsed_s = now - self._looked_at
        self._cpu_s = dict(activity.cpu_s)
        self._looked_at = now
        return used_s > _CPU_SHARE * elapsed_s

    def _note_connections(self, activity: Activity, patience: int) -> bool:
        """A statement that is still unanswered always counts. A mere pool does not, once a program accepts requests.

        A connection may belong to a mere attempt until it has been seen at more than ``patience`` looks.
        """
        self._looks = {connection: self._looks.get(connection, 0) + 1 for connection in activity.connections}
        lasting = {one for one, looks in self._looks.items() if looks >= _LASTING_LOOKS and looks > patience}
        has_waited = bool(lasting & self._awaiting & activity.awaiting)
        self._awaiting = activity.awaiting
        idle_s_max = _IDLE_S_MAX if self._repeats >= _REPEATS else math.inf
        is_used = any(activity.idle_s.get(connection, 0.0) < idle_s_max for connection in lasting)
        return has_waited or (is_used and not activity.accepting)

    def _note_lines(self, lines: Iterable[str]) -> bool:
        has_news = False
        for line in lines:
            shape = _VARIABLE.sub("", line[:_LINE_CHARS_MAX])
            self._repeats = self._repeats + 1 if shape in self._lines else 0
            has_news |= not self._repeats
            self._lines[shape] = None
            if len(self._lines) > _LINES_MAX:
                del self._lines[next(iter(self._lines))]
        return has_news
