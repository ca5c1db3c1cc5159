"""Starts the container of a run: once, however often the engine does not answer."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from fleet.container.arguments import ContainerRun
from fleet.workloads import EngineSilent, Event, Pulled, Pulling

from ..images.pull import Cancelled, ImagePull, shown
from ..storage_watch import STORAGE_LABEL
from . import certainty
from .engine import INVOCATION, STEP, ContainerState, EngineUnavailable, Missing, Refused
from .engine_calls import BackOff
from .engine_log import write_note
from .kept_volumes import KeptVolumes
from .networking import Connector
from .one_off import Rendezvous
from .preparation import Preparer
from .record import FENCED, GENERATION, MACHINE, SEAL, UNIT, ContainerContext, ContainerRecord
from .seal import UnitSeal

#: Attempts to use a name whose previous container is still being removed, and seconds between them.
NAME_TRIES_MAX = 40
NAME_PAUSE_S = 0.25
_UNMANAGED = "that Argosy does not manage"


class LeaseOver(Exception):
    """The machine's lease is over: nothing fenced may start."""


class ContainerStart:
    """A start in progress.  ``report`` gets ``EngineSilent``, ``Pulling`` and ``Pulled``."""

    def __init__(
        self,
        context: ContainerContext,
        unit: str,
        step: str,
        wanted: ContainerRun,
        record: ContainerRecord,
        fenced: bool,
        report: Callable[[Event], None],
        volumes: KeptVolumes | None = None,
        rendezvous: Rendezvous | None = None,
        seal: UnitSeal | None = None,
    ) -> None:
        self.step = step
        self.cancelled = 0  # by this signal
        self.cleared = False  # whether containers of other runs are gone
        self.sent: set[str] = set()  # containers that the engine was asked to start
        self._context = context
        self._engine = context.calls.engine
        self._unit = unit
        self._wanted = wanted
        self._unit_labels = {**context.labels, UNIT: unit}
        self._invocation = record.invocation
        self._generation = str(record.notes.get("fence", ""))
        self._fenced = fenced
        self._rendezvous = rendezvous
        self._report = report
        self._image = ImagePull(context.calls, context.images, unit)
        self._preparer = Preparer(self._engine, wanted, self._unit_labels)
        self._volumes = volumes or KeptVolumes(self._engine, unit, context.folder(unit))
        self._connector = Connector(context, unit, wanted.networking, seal)

    def cancel(self, number: int) -> None:
        """Cancel the start, as if the container had ended by this signal."""
        self.cancelled = number
        self._image.cancel()

    async def run(self) -> ContainerState:
        """The running container; raises ``Cancelled``, ``LeaseOver``, ``Refused``, ``OSError`` and ``ValueError``."""
        back_off = BackOff()
        async with self._context.calls.lock(self._unit):
            while True:
                try:
                    started = await self._attempt()
                    await self._connector.add_routes(started)
                    return started
                except EngineUnavailable as error:  # a container that it created anyway is found by its labels
                    self._report(EngineSilent(str(error)))
                await back_off.pause()

    def _call(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        return self._context.calls.call(self._unit, work)

    async def _attempt(self) -> ContainerState:
        existing = await self._find_or_create()
        if existing.started:
            return existing  # by an earlier call that was not answered, or by another handle
        try:
            if self._preparer.sets_owners:
                set_owners = partial(self._preparer.set_owners, existing.id, self._raise_if_cancelled)
                await self._context.calls.call_long(self._unit, set_owners)
            if self._wanted.preparation.synced:
                log = self._context.folder(self._unit)
                sync = partial(self._preparer.sync, existing.id, log, self._raise_if_cancelled)
                await self._context.calls.call_long(self._unit, sync)
            await self._connector.join(existing.id)
            if self._rendezvous is not None:
                is_detached = self._wanted.one_off == "detached"
                await self._rendezvous.await_client(existing.id, is_detached, self._raise_if_cancelled)
            async with self._connector.admitting():
                await self._call(self._check_fence)
                certainty.forget(self._context.folder(self._unit))
                self.sent.add(existing.id)
                await self._call(lambda: self._engine.start(existing.id))
        except (Cancelled, LeaseOver, OSError, Refused):
            await self._call(lambda: self._engine.remove(existing.id, existing.id in self.sent))
            raise
        return await self._inspect(existing.id)

    async def _inspect(self, container: str) -> ContainerState:
        seen: ContainerState = await self._call(lambda: self._engine.inspect(container))
        return seen

    async def _find_or_create(self) -> ContainerState:
        """The container of this run; it is created if it does not exist."""
        name = self._wanted.name or self._context.name_of(self._unit)
        body: dict[str, Any] = {}
        for _ in range(NAME_TRIES_MAX):
            self._raise_if_cancelled()
            existing: ContainerState | None = await self._call(self._remove_others)
            self.cleared = True
            if existing is not None:
                return existing
            if not body:
                await self._connector.prepare(self._raise_if_cancelled)
                await self._pull()
                body = await self._connector.complete(await self._call(self._body), self._raise_if_cancelled)
            try:
                create = partial(self._engine.create, body, name, self._wanted.source.platform)
                return await self._inspect(await self._call(create))
            except Refused as error:
                if error.status != 409:
                    raise
                await self._call(lambda: self._check_owner(name))
            await asyncio.sleep(NAME_PAUSE_S)
        raise Refused(f"the name {name} did not become free", 409)

    async def _pull(self) -> None:
        source = self._wanted.source
        if await self._image.run(source, lambda: self._report(Pulling(shown(source.image)))):
            self._report(Pulled())
        self._raise_if_cancelled()

    def _raise_if_cancelled(self) -> None:
        if self.cancelled:
            raise Cancelled

    # -- in threads -----------------------------------------------------------------------------------

    def _remove_others(self) -> ContainerState | None:
        """Remove every container of the unit but this run's.

        A container whose start was requested without an answer, and that has not started, is replaced: after a second
        request the engine could start it twice.  So is a sealed one that has not started, whose holder may be gone.
        """
        kept = None
        for seen in self._engine.labelled(self._unit_labels):
            ours = seen.invocation == self._invocation
            if ours and (seen.started or not (seen.id in self.sent or seen.labels.get(SEAL))):
                kept = seen
                continue
            try:
                self._volumes.remove_container(seen.id, force=not ours)
            except Refused as error:  # it runs after all
                if error.status != 409:
                    raise
                kept = self._engine.inspect(seen.id)
        return kept

    def _body(self) -> dict[str, Any]:
        """What the engine is asked to create."""
        create = self._preparer.prepare()
        if self._wanted.one_off == "attached":  # the end of its client's input is the end of its own
            create |= dict.fromkeys(("AttachStdin", "AttachStdout", "AttachStderr", "StdinOnce"), True)
        labels = {
            **create.get("Labels", {}),
            **self._unit_labels,
            INVOCATION: self._invocation,
            STEP: self.step,
            GENERATION: self._generation,
            FENCED: "true" if self._fenced else "false",
        }
        if self._fenced:  # also without volumes: neither the unit file nor the image may set it
            labels[STORAGE_LABEL] = json.dumps(self._wanted.follows)
        env = [*create.get("Env", []), *(f"{name}={value}" for name, value in self._context.variables.items())]
        options = dict(create.get("HostConfig", {}))
        options["SecurityOpt"] = [_with_profile(option) for option in options.get("SecurityOpt", [])]
        mounts = self._context.secrets.write(self._unit, self._wanted.secrets)
        kept = self._volumes.mounts(create, self._wanted.movable_volumes)
        with suppress(OSError, Missing, Refused):
            if warning := self._volumes.warning(create):
                write_note(self._context.folder(self._unit), warning)
        options["Mounts"] = [*options.get("Mounts", []), *mounts, *kept]
        return {**create, "Labels": labels, "Env": env, "HostConfig": options}

    def _check_owner(self, name: str) -> None:
        """Raise ``Refused`` if the container of this name is not the unit's."""
        try:
            labels = self._engine.inspect(name).labels
        except Missing:
            return  # it is just being removed
        if self._unit_labels.items() <= labels.items():
            return
        owner = f"of unit {labels[UNIT]} of machine {labels.get(MACHINE, '?')}" if UNIT in labels else _UNMANAGED
        raise Refused(f"the name {name} is taken by a container {owner}", 0)

    def _check_fence(self) -> None:
        """The last check before the start."""
        if self._fenced:
            self._context.fence.ensure_guard()
            if self._context.fence.lease_is_over():
                raise LeaseOver
        self._raise_if_cancelled()


def _with_profile(option: str) -> str:
    """A security option with the text of its profile: the engine does not read files."""
    key, _, path = option.partition("=")
    return f"seccomp={Path(path).read_text()}" if key == "seccomp" and path.startswith("/") else option
