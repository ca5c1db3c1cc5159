"""Recognizes ``docker restart`` and ``docker stop``, which begin in the same way, and the engine's own shutdown."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from .engine.calls import EngineCalls
from .engine.client import QUERY_S_MAX, ContainerState, EngineUnavailable, Refused, close_stream

#: How often, and at which interval in seconds, a container is inspected after a client of the engine has ended it.
#: ``docker restart`` starts it again within that time, so it must not be removed before.
_LOOKS = 10
_PAUSE_S = 0.2
#: The seconds for which a container counts as having only just started.
_YOUNG_S = 3.0


class Sequel(NamedTuple):
    """What the engine tells about the end of a container's process."""

    #: The container, if it has been started again.
    restarted: ContainerState | None = None
    #: Whether a client of the engine has stopped it.
    was_stopped: bool = False


async def sequel_of(calls: EngineCalls, unit: str, ended: ContainerState, is_expected: bool) -> Sequel:
    """Find out whether a container starts again. Neither a crash nor an expected end is delayed by a wait for that."""
    was_stopped = False
    with suppress(EngineUnavailable, Refused):
        was_stopped = not is_expected and await _was_stopped(calls, unit, ended)
        for _ in range(_LOOKS):
            seen = await calls.call(unit, partial(calls.engine.inspect, ended.id))
            if seen.running:
                return Sequel(restarted=seen)
            if not was_stopped:
                break
            await asyncio.sleep(_PAUSE_S)
    return Sequel(was_stopped=was_stopped)


async def _was_stopped(calls: EngineCalls, unit: str, ended: ContainerState) -> bool:
    """The engine logs a stop only after the container's exit, but its signal before."""
    read = partial(calls.engine.call, QUERY_S_MAX, partial(_actions, ended))
    actions = await calls.call(unit, read)
    if "kill" in actions and "stop" not in actions:
        await asyncio.sleep(_PAUSE_S)
        actions = await calls.call(unit, read)
    return "stop" in actions


async def has_ended_by_itself(calls: EngineCalls, unit: str, ended: ContainerState) -> bool:
    """Return whether the engine has seen a container exit without a stop. It forgets all events when it shuts down."""
    try:
        actions = await calls.call(unit, partial(calls.engine.call, QUERY_S_MAX, partial(_actions, ended)))
    except EngineUnavailable, Refused:
        return False
    return "die" in actions and "stop" not in actions


def _actions(container: ContainerState, client: Any) -> set[str]:
    """Return which of ``kill``, ``stop`` and ``die`` the engine remembers of a container since its last start."""
    filters = {"type": "container", "container": container.id, "event": ["kill", "stop", "die"]}
    since = f"{max(container.started_at, 1):.6f}"
    stream = client.events(since=since, until=f"{time.time():.9f}", filters=filters, decode=True)
    try:
        return {event["Action"] for event in stream}
    except ValueError, LookupError:
        return set()
    finally:
        close_stream(stream)


def is_young(container: ContainerState) -> bool:
    """Return whether a container may still lack the handler of its stop signal, which it would then ignore."""
    return 0 <= time.time() - container.started_at < _YOUNG_S
