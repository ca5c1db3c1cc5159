"""What has happened in one trial: the events and the output of its containers, and whatever the test adds."""

from __future__ import annotations

import threading
import time
from contextlib import closing, suppress
from datetime import datetime
from typing import Any, NamedTuple, Self

import docker

from ...network.machine import Machine

#: How many lines from one source with the same text are shown.
_REPEATS_MAX = 4


class Entry(NamedTuple):
    at: float
    source: str
    text: str


class Timeline:
    """Follows the containers whose label ``trial`` has a value. Their label ``role`` names them."""

    def __init__(self, machine: Machine, trial: str) -> None:
        self._machine = machine
        self._entries: set[Entry] = set()
        self._began = time.time()
        self._engine = machine.engine()
        filters = {"label": f"trial={trial}", "event": ["start", "kill", "die", "health_status"]}
        self._events = self._engine.events(decode=True, filters=filters)
        self._follower = threading.Thread(target=self._follow_events, daemon=True)

    def __enter__(self) -> Self:
        self._follower.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._events.close()
        self._follower.join()
        self._engine.close()

    def note(self, source: str, text: str, at: float | None = None) -> None:
        self._entries.add(Entry(at or time.time(), source, text))

    def entries(self) -> list[Entry]:
        return sorted(self._entries.copy())

    def __str__(self) -> str:
        lines = []
        counts: dict[tuple[str, str], int] = {}
        for at, source, text in self.entries():
            count = counts[source, text] = counts.get((source, text), 0) + 1
            if count <= _REPEATS_MAX:
                remark = " (not shown again)" if count == _REPEATS_MAX else ""
                lines.append(f"{at - self._began:6.1f} s  {source:<18} {text}{remark}")
        return "\n".join(lines)

    def _follow_events(self) -> None:
        for event in self._events:
            container, attributes = event["Actor"]["ID"], event["Actor"]["Attributes"]
            source = f"{attributes['role']} {container[:4]}"
            self.note(source, _describe(event["Action"], attributes), event["timeNano"] / 1e9)
            if event["Action"] == "start" and attributes["role"] != "db":
                threading.Thread(target=self._follow_output, args=(container, source), daemon=True).start()

    def _follow_output(self, container: str, source: str) -> None:
        """Note a container's lines until it exits. Those of its earlier runs are in the set already."""
        with closing(self._machine.engine()) as engine, suppress(docker.errors.APIError):  # It may be gone by now.
            engine.timeout = None
            for line in engine.logs(container, stream=True, follow=True, timestamps=True):
                stamp, _, text = line.decode().rstrip().partition(" ")
                self.note(source, f"says: {text}", datetime.fromisoformat(stamp).timestamp())


def _describe(action: str, attributes: dict[str, Any]) -> str:
    match action:
        case "start":
            return "starts"
        case "kill":
            return f"gets signal {attributes['signal']}"
        case "die":
            return f"exits with {attributes['exitCode']}"
    return action.replace("health_status:", "is")
