"""Brings this machine's replicated volumes to rest for a moment, so that snapshots of several fit each other."""

from __future__ import annotations

from functools import partial

from msgspec import Struct

from argosy_core.rules.volumes.pauses import Pauses
from kernel.actor import Actor
from kernel.ports.protocols import VolumeError
from kernel.ports.replicated import Replicated, Stored

from .storage.messages import MOUNTER, UsersOf

#: The default of the seconds after which paused units go on, whatever has happened to the leader or to this host.
PAUSE_S = 10.0


class Quiesce(Struct, frozen=True, tag="Quiesce"):
    """Write out what units have not synced.  With ``pause``, an id, they also stay paused until :class:`Resume`."""

    volumes: dict[str, Stored]
    pause: str = ""
    seconds: float = PAUSE_S  # the limit of the pause


class Resume(Struct, frozen=True, tag="Resume"):
    """End a pause.  It fails unless the pause has lasted until now."""

    pause: str


async def answer(actor: Actor, storage: Replicated | None, pauses: Pauses | None, request: Quiesce | Resume) -> str:
    """Carry a request out; raises :class:`VolumeError` or a storage's error."""
    if storage is None or pauses is None:
        raise VolumeError("this host cannot use replicated storage")
    if isinstance(request, Resume):
        await actor.outcome(partial(storage.call, partial(pauses.end, request.pause)))
        return ""
    units: list[str] | None = await actor.ask(actor.system.find(MOUNTER), UsersOf(tuple(request.volumes)), PAUSE_S)
    if request.pause and units is None:
        raise VolumeError("its host does not know its units yet")

    def quiesce() -> None:
        if request.pause:
            pauses.begin(request.pause, units or [], request.seconds)
        for stored in request.volumes.values():
            storage.flush(stored)

    await actor.outcome(partial(storage.call, quiesce))
    return ""
