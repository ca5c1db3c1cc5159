"""Starts the container of a run: once, however often the engine does not answer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from fleet.container.arguments import ContainerRun
from fleet.workloads import EngineSilent, Event, Pulled, Pulling

from .engine import INVOCATION, STEP, EngineAway, Missing, Refused, Seen
from .engine_calls import BackOff
from .image_pull import Cancelled, ImagePull
from .record import FENCED, GENERATION, MACHINE, UNIT, ContainerRecord, Site

#: How often a name that is being given up is tried, and the seconds between.
NAME_TRIES_MAX = 40
NAME_PAUSE_S = 0.25


class LeaseOver(Exception):
    """The machine's lease is over: nothing fenced may start."""


class ContainerStart:
    """A start that is under way.  ``report`` gets ``EngineSilent``, ``Pulling`` and ``Pulled``."""

    def __init__(
        self,
        site: Site,
        unit: str,
        step: str,
        wanted: ContainerRun,
        record: ContainerRecord,
        fenced: bool,
        report: Callable[[Event], None],
    ) -> None:
        self.step = step
        self.cancelled = 0  # by this signal
        self.cleared = False  # whether containers of other runs are gone
        self.sent: set[str] = set()  # containers that the engine was asked to start
        self._site = site
        self._engine = site.calls.engine
        self._unit = unit
        self._wanted = wanted
        self._unit_labels = {**site.labels, UNIT: unit}
        self._invocation = record.invocation
        self._generation = str(record.notes.get("fence", ""))
        self._fenced = fenced
        self._report = report
        self._image = ImagePull(site.calls, unit)

    def cancel(self, number: int) -> None:
        """Call it off, as if the container had ended by this signal."""
        self.cancelled = number
        self._image.cancel()

    async def run(self) -> Seen:
        """The running container; raises ``Cancelled``, ``LeaseOver``, ``Refused``, ``OSError`` and ``ValueError``."""
        back_off = BackOff()
        async with self._site.calls.turn(self._unit):
            while True:
                try:
                    return await self._try()
                except EngineAway as error:  # what it did all the same is found by its labels
                    self._report(EngineSilent(str(error)))
                await back_off.pause()

    def _call(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        return self._site.calls.call(self._unit, work)

    async def _try(self) -> Seen:
        there = await self._make()
        if there.started:
            return there  # by an earlier call that was not answered, or by another handle
        try:
            await self._call(self._permit)
        except (Cancelled, LeaseOver, OSError):
            await self._call(lambda: self._engine.remove(there.id, False))
            raise
        self.sent.add(there.id)
        try:
            await self._call(lambda: self._engine.start(there.id))
        except Refused:
            await self._call(lambda: self._engine.remove(there.id, True))
            raise
        return await self._inspect(there.id)

    async def _inspect(self, container: str) -> Seen:
        seen: Seen = await self._call(lambda: self._engine.inspect(container))
        return seen

    async def _make(self) -> Seen:
        """The container of this run; it is created if there is none."""
        name = self._wanted.name or self._site.name_of(self._unit)
        body: dict[str, Any] = {}
        for _ in range(NAME_TRIES_MAX):
            self._check()
            there: Seen | None = await self._call(self._clear)
            self.cleared = True
            if there is not None:
                return there
            if not body:
                await self._pull()
                body = await self._call(self._body)
            try:
                return await self._inspect(await self._call(partial(self._engine.create, body, name)))
            except Refused as error:
                if error.status != 409:
                    raise
                await self._call(lambda: self._check_owner(name))
            await asyncio.sleep(NAME_PAUSE_S)
        raise Refused(f"the name {name} did not become free", 409)

    async def _pull(self) -> None:
        source = self._wanted.source
        if await self._image.run(source, lambda: self._report(Pulling(source.image))):
            self._report(Pulled())
        self._check()

    def _check(self) -> None:
        if self.cancelled:
            raise Cancelled

    # -- in threads -----------------------------------------------------------------------------------

    def _clear(self) -> Seen | None:
        """Remove every container of the unit but this run's.

        A container that was made but not started although the engine was asked to, and did
        not answer, gives way to a new one: asked twice, the engine could start it twice.
        """
        kept = None
        for seen in self._engine.labelled(self._unit_labels):
            ours = seen.invocation == self._invocation
            if ours and (seen.started or seen.id not in self.sent):
                kept = seen
                continue
            try:
                self._engine.remove(seen.id, force=not ours)
            except Refused as error:  # it runs after all
                if error.status != 409:
                    raise
                kept = self._engine.inspect(seen.id)
        return kept

    def _body(self) -> dict[str, Any]:
        """What the engine is asked to create."""
        create = self._wanted.create
        labels = {
            **create.get("Labels", {}),
            **self._unit_labels,
            INVOCATION: self._invocation,
            STEP: self.step,
            GENERATION: self._generation,
            FENCED: "true" if self._fenced else "false",
        }
        env = [*create.get("Env", []), *(f"{name}={value}" for name, value in self._site.marks.items())]
        options = dict(create.get("HostConfig", {}))
        options["SecurityOpt"] = [_with_profile(option) for option in options.get("SecurityOpt", [])]
        mounts = self._site.secrets.write(self._unit, self._wanted.secrets)
        options["Mounts"] = [*options.get("Mounts", []), *mounts]
        return {**create, "Labels": labels, "Env": env, "HostConfig": options}

    def _check_owner(self, name: str) -> None:
        """Raise ``Refused`` if the container of this name is not the unit's."""
        try:
            labels = self._engine.inspect(name).labels
        except Missing:
            return  # it is just being removed
        if self._unit_labels.items() <= labels.items():
            return
        owner = f"unit {labels[UNIT]} of machine {labels.get(MACHINE, '?')}" if UNIT in labels else "nobody here"
        raise Refused(f"the name {name} is taken by a container of {owner}", 0)

    def _permit(self) -> None:
        """The last check before the start."""
        if self._fenced:
            self._site.fence.ensure_guard()
            if self._site.fence.lease_is_over():
                raise LeaseOver
        self._check()


def _with_profile(option: str) -> str:
    """A security option with the text of its profile: the engine does not read files."""
    key, _, path = option.partition("=")
    return f"seccomp={Path(path).read_text()}" if key == "seccomp" and path.startswith("/") else option
