"""The containers of one machine's units, in the Docker Engine: see :class:`argosy_core.rules.workloads.Containers`.

The engine is the parent of the containers, so they outlive the host process.  A container is found
again by its labels, and its unique name prevents a second one.  No call to the engine is
made on the event loop.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from argosy_core.rules import workloads
from argosy_core.rules.container import engine_settings
from argosy_core.rules.container.arguments import ContainerRun, ImageSource
from argosy_core.rules.container.host_names import Naming
from argosy_core.rules.images.names import local_name
from argosy_core.rules.records.machines import Devices
from argosy_core.rules.records.sides import other_side
from argosy_core.rules.unitfile.container import pods
from argosy_core.rules.workloads import Event

from ..container_guard import RECORD_FILE
from ..images.port import HostImages
from ..images.pull import ImagePull
from ..units.kept_logs import remove_unit_folder
from ..units.labels import unit_name
from .bridge import MachineBridge
from .devices import DeviceSurvey
from .engine.calls import EngineCalls
from .engine.client import PULL_SILENCE_S_MAX, ContainerState, Engine, EngineUnavailable, Refused
from .engine_networks import StandIns
from .fence import ContainerFence
from .guard_contacts import GuardContacts
from .handle import ContainerHandle
from .host_names import last_naming
from .mounts.kept_volumes import declared_paths
from .mounts.secrets import ContainerSecrets
from .record import CLUSTER, HOLDS, MACHINE, ContainerContext, ContainerRecord, owner_of
from .store_listeners import StoreListeners
from .throwaway import run_throwaway
from .throwaway_service import ThrowawayService

logger = logging.getLogger("argosy.containers")

#: Seconds between two checks whether the guard holds its lock.
GUARD_CHECK_S = 5.0
#: Seconds between two looks at the guard's process.
_GUARD_LOOK_S = 0.25
#: Seconds that an unknown container is left alone before a sweep removes it.
SWEEP_GRACE_S = 60.0


class Containers(workloads.Containers):
    """Runs each unit as a container.  ``base`` is the machine's directory.

    ``prefix`` begins the names of containers; machines that share an engine need different ones.
    """

    def __init__(
        self,
        base_url: str,
        loop: asyncio.AbstractEventLoop,
        base: Path,
        machine: str,
        cluster: str,
        prefix: str = "argosy-",
        sweep_grace_s: float = SWEEP_GRACE_S,
    ) -> None:
        self.engine = Engine(base_url)
        self._loop = loop
        self._calls = EngineCalls(self.engine, loop)
        self.bridge = MachineBridge(self._calls, base)
        labels = {CLUSTER: cluster, MACHINE: machine}
        self.images = HostImages(self.engine, loop, base / "images", labels)
        self.store_listeners = StoreListeners(loop)
        self._devices = DeviceSurvey(self.engine)
        self._stand_ins = StandIns(self.engine, cluster)
        self._context = ContainerContext(
            calls=self._calls,
            fence=ContainerFence(base, base_url, machine),
            secrets=ContainerSecrets(base, machine),
            base=base,
            labels=labels,
            prefix=prefix,
            boot_id=Path("/proc/sys/kernel/random/boot_id").read_text().strip(),
            bridge=self.bridge,
            images=self.images,
            store_listeners=self.store_listeners,
        )
        self._contacts = GuardContacts(base)
        self.guard = self._contacts.token_hash
        self._releases: dict[str, asyncio.Task[None]] = {}
        self._handles: dict[str, ContainerHandle] = {}
        self._sweep_grace_s = sweep_grace_s
        self._unknown: dict[str, float] = {}  # containers that no unit owns, and since when
        self._had_any = False  # units, at the previous sweep or since
        self._fetches: dict[tuple[str, str], asyncio.Task[str]] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._throwaways: dict[str, ThrowawayService] = {}

    def folder(self, unit: str) -> Path:
        """Where the record and the log of a unit are."""
        return self._context.folder(unit)

    def open(self, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> ContainerHandle:
        handle = self._handles[unit] = ContainerHandle(self._context, unit, fenced, on_event)
        self._had_any = True
        if fenced and ("guard" not in self._tasks or self._tasks["guard"].done()):
            self._tasks["guard"] = self._loop.create_task(self._keep_guard())
        return handle

    async def _keep_guard(self) -> None:
        """Keep the guard running for as long as there are fenced units."""
        while any(handle.is_fenced for handle in self._open_handles().values()):
            for _ in range(math.ceil(GUARD_CHECK_S / _GUARD_LOOK_S)):
                await asyncio.sleep(_GUARD_LOOK_S)
                if self._context.fence.revive_guard():
                    break
            if any(handle.needs_guard for handle in self._open_handles().values()):
                try:
                    await self._calls.stream(self._context.fence.ensure_guard)
                except OSError:
                    pass  # the next check tries again; no fenced container starts without it

    def report_to(self, voters: Sequence[str]) -> None:
        async def update() -> None:
            with suppress(OSError):  # the next call tries again
                await self._calls.stream(partial(self._contacts.update, voters))

        is_busy = "contacts" in self._tasks and not self._tasks["contacts"].done()
        if not is_busy and not self._contacts.is_current(voters):
            self._tasks["contacts"] = self._loop.create_task(update())

    def unit_of(self, container: str) -> str:
        """Return the local name of the unit that a container runs, or an empty string if it runs none.

        The records answer for containers that this host process has not adopted yet.
        """
        for unit, handle in self._open_handles().items():
            if handle.runs(container):
                return unit
        for unit in self.existing():
            running = ContainerRecord.read(self.folder(unit)).running
            if running is not None and running.id == container:
                return unit
        return ""

    def image_volumes(self, unit: str) -> Sequence[str]:
        return declared_paths(self.folder(unit))

    def naming(self, unit: str) -> Naming:
        return last_naming(self.folder(unit))

    def release(self, unit: str, done: Callable[[bool], None], kills: bool = False) -> None:
        async def release(handle: ContainerHandle) -> None:
            is_released = False
            with suppress(OSError):
                is_released = await handle.release(kills)
            del self._releases[unit]
            done(is_released)

        handle = self._open_handles().get(unit)
        if handle is None or unit in self._releases:
            done(False)
        else:
            self._releases[unit] = self._loop.create_task(release(handle))

    def _open_handles(self) -> dict[str, ContainerHandle]:
        return {unit: handle for unit, handle in self._handles.items() if not handle.is_closed}

    def existing(self) -> list[str]:
        return sorted(unit_name(path.parent.name) for path in self._context.base.glob(f"units/*/{RECORD_FILE}"))

    def forget(self, unit: str) -> None:
        self._context.secrets.drop(unit)
        self._context.fence.unwatch(unit)
        remove_unit_folder(self._loop, self._context.base, self.folder(unit))
        if unit not in self._open_handles():
            self._handles.pop(unit, None)
            self._calls.forget(unit)
        other = self._handles.get(other_side(unit))
        if other is not None and not other.is_closed:
            other.take_usual_name()

    def close(self) -> None:
        """Disconnect from the engine; the containers and the guard stay."""
        for handle in self._open_handles().values():
            handle.close()
        for task in (*self._tasks.values(), *self._fetches.values(), *self._releases.values()):
            task.cancel()
        self._context.fence.close()
        self.images.close()
        self.engine.close()

    # -- images and the engine -------------------------------------------------------------------

    def fetch(self, unit: str, source: ImageSource, done: Callable[[str], None]) -> None:
        key = unit, source.image
        task = self._fetches.get(key)
        if task is None:
            task = self._fetches[key] = self._loop.create_task(self._fetch(unit, source))
            task.add_done_callback(lambda _: self._fetches.pop(key))
        task.add_done_callback(lambda finished: None if finished.cancelled() else done(finished.result()))

    async def _fetch(self, unit: str, source: ImageSource) -> str:
        if source.image == pods.IMAGE:  # it is made when the pod starts
            return ""
        try:
            has_image = partial(self.engine.has_image, local_name(source.image))
            await self._calls.stream(partial(self.engine.patiently, has_image))  # One late answer fails no release.
            await ImagePull(self._calls, self.images, unit).run(source, lambda: None)
        except (Refused, EngineUnavailable) as error:
            return str(error)
        return ""

    def find_images(self, images: Sequence[str], done: Callable[[dict[str, int] | None], None]) -> None:
        def inspect() -> dict[str, int]:
            sizes = {}
            for image in images:
                with suppress(Refused):  # An invalid name must not hide the other images.
                    if (size := self.engine.image_size(local_name(image))) is not None:
                        sizes[image] = engine_settings.unpacked_size(self.engine.settings(), size)
            return sizes

        self._calls.stream(inspect).add_done_callback(lambda found: done(None if found.exception() else found.result()))

    def is_pulling(self) -> bool:
        return time.monotonic() - self.engine.pulled_at < PULL_SILENCE_S_MAX

    def find_version(self, done: Callable[[str], None]) -> None:
        async def ask() -> None:
            try:
                version = await self._calls.stream(self.engine.version)
            except EngineUnavailable, Refused:
                version = ""
            done(version)

        self._tasks["version"] = self._loop.create_task(ask())

    def try_start(self, done: Callable[[str], None]) -> None:
        run = self._calls.stream(partial(run_throwaway, self.engine, f"{self._context.prefix}.probe"))
        run.add_done_callback(lambda ended: done(str(ended.exception() or ended.result())))

    def start_throwaway(self, name: str, run: ContainerRun, done: Callable[[str], None]) -> None:
        self._had_any = True
        self._throwaways[name] = ThrowawayService(self._context, name)
        self._run_step(name, self._throwaways[name].start(run), done)

    def reach_throwaway(self, name: str, done: Callable[[str], None]) -> None:
        self._run_step(name, self._throwaways[name].reach(), done)

    def remove_throwaway(self, name: str, done: Callable[[], None]) -> None:
        throwaway = self._throwaways.pop(name, None) or ThrowawayService(self._context, name)
        self._run_step(name, throwaway.remove(), lambda _: done())

    def _run_step[T](self, name: str, step: Coroutine[object, object, T], done: Callable[[T], None]) -> None:
        async def run() -> None:
            done(await step)

        self._tasks[name] = self._loop.create_task(run())

    def find_devices(self, done: Callable[[Devices | None], None]) -> None:
        async def ask() -> None:
            try:
                done(await self._calls.stream(self._devices.find))
            except EngineUnavailable, Refused:
                done(None)

        self._tasks["devices"] = self._loop.create_task(ask())

    def find_settings(self, done: Callable[[tuple[str, ...] | None], None]) -> None:
        found = self._calls.stream(self.engine.settings)
        found.add_done_callback(lambda _: done(None if found.exception() else engine_settings.named(found.result())))

    # -- the sweep -------------------------------------------------------------------------------

    def sweep_soon(self, known: set[str]) -> None:
        async def run() -> None:
            try:
                for name in await self.sweep(known, dry_run=False):
                    logger.warning("container %s belonged to no unit of this machine: it was removed", name)
                self._context.secrets.sweep({*self.existing(), *self._open_handles()})
                await self._calls.call("", self._stand_ins.sweep)
            except EngineUnavailable, Refused, OSError:
                pass  # the next sweep tries again

        has_any = bool(self._open_handles() or self.existing())
        if has_any or self._had_any or self._unknown or self._stand_ins.unused:  # else there is nothing to remove
            self._tasks["sweep"] = self._loop.create_task(run())
        self._had_any = has_any

    async def sweep(self, known: set[str], dry_run: bool) -> list[str]:
        """Remove this machine's containers that belong to no known unit; returns their names.

        A container is removed only after two sweeps, some time apart, have found it.  One of a known unit counts, too,
        if its supervisor did not start it.  ``dry_run`` removes nothing.
        """
        owned = {handle.container_id for handle in self._open_handles().values()}
        found = await self._calls.call("", lambda: self.engine.labelled(self._context.labels, without=owned))
        now = time.monotonic()
        orphans = [seen for seen in found if self._is_orphan(seen, known)]
        self._unknown = {seen.id: self._unknown.get(seen.id, now) for seen in orphans}
        due = [seen for seen in orphans if now - self._unknown[seen.id] >= self._sweep_grace_s]
        for seen in due if not dry_run else ():
            async with self._calls.lock(owner_of(seen)):
                await self._calls.call("", partial(self.engine.remove, seen.id, True))
            self._unknown.pop(seen.id, None)
        return sorted(seen.name for seen in due)

    def _is_orphan(self, seen: ContainerState, known: set[str]) -> bool:
        unit = owner_of(seen) or seen.labels.get(HOLDS, "")
        handle = self._open_handles().get(unit)
        if handle is None:
            return unit not in known and unit not in self._throwaways
        return seen.running and not handle.owns(seen)
