"""Creates and starts the container for one run of a unit, exactly once, even if the engine fails to answer.

A request that timed out may still have been carried out. Containers are therefore labeled with their unit and run, and
each attempt begins by looking for one that exists already. A unit that has kept the container of its last run starts
that again if it still fits, and the unit's record then says which run it belongs to.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from argosy_core.rules.container import kept
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.records.sides import side_of, unit_of
from argosy_core.rules.workloads import EngineSilent, Event, Pulled
from kernel.util.weak import weakly

from ..images.pull import Cancelled, ImagePull
from ..storage_watch import STORAGE_LABEL
from . import certainty
from .access.one_off import Rendezvous
from .engine.calls import BackOff
from .engine.client import INVOCATION, STEP, ContainerState, EngineUnavailable, Missing, Refused
from .engine.log import write_note
from .host_names import Namer
from .kept_container import KeptContainer, difference
from .mounts.kept_volumes import KeptVolumes
from .networking import Connector
from .preparation import Preparer
from .record import (
    CLUSTER,
    FENCED,
    GENERATION,
    MACHINE,
    OVERLAP_SUFFIX,
    SEAL,
    SIDE,
    UNIT,
    ContainerContext,
    ContainerRecord,
    Reuse,
    owner_of,
)
from .seal import UnitSeal

#: How often to try a container name that is still taken by the unit's previous container, while that is being removed.
NAME_TRIES_MAX = 40
#: The seconds between two such tries.
NAME_PAUSE_S = 0.25
#: The seconds between two reports of a pull's progress.
_PROGRESS_S = 2.0
_UNMANAGED = "that Argosy does not manage"
#: How the engine says that a published port is taken. A new container would not start either.
_PORT_IS_TAKEN = ("port is already allocated", "address already in use")


class LeaseOver(Exception):
    """Raised instead of starting a fenced container after the machine's lease has expired.

    The unit may already be running on another machine.
    """


class ContainerStart:
    """One start of a container, from pulling its image until it is running.

    Progress is passed to ``report`` as the events ``Pulling``, ``Pulled`` and ``EngineSilent``.
    """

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
        kept_container: KeptContainer | None = None,
    ) -> None:
        self.step = step
        #: The number of the signal that has canceled the start, or 0.
        self.cancelled = 0
        #: Whether the containers of the unit's other runs have been removed.
        self.cleared = False
        #: The ids of the containers that the engine has been asked to start.
        self.sent: set[str] = set()
        self._context = context
        self._engine = context.calls.engine
        self._unit = unit
        self._wanted = wanted
        self._unit_labels = {**context.labels, UNIT: unit_of(unit)}
        self._record = record
        self._seal = seal
        self._kept = kept_container or KeptContainer(context.folder(unit))
        self._invocation = record.invocation
        self._generation = str(record.notes.get("fence", ""))
        self._is_on_trial = bool(record.notes.get("is_on_trial"))
        self._fenced = fenced
        self._rendezvous = rendezvous
        # Whether a request to create the container has gone unanswered, so that the engine may still be at it.
        self._may_be_creating = False
        self._report = report
        self._image = ImagePull(context.calls, context.images, unit, is_for_start=True)
        self._progress_timer: asyncio.TimerHandle | None = None
        self._preparer = Preparer(self._engine, wanted, self._unit_labels)
        self._volumes = volumes or KeptVolumes(self._engine, unit, context.folder(unit))
        self._connector = Connector(context, unit, wanted.networking, seal)
        self._namer: Namer | None = None
        if wanted.host_name is not None:
            self._namer = Namer(self._engine, context.folder(unit), wanted.host_name, weakly(self._raise_if_cancelled))

    def cancel(self, number: int) -> None:
        """Cancel the start, which is then reported as if the signal ``number`` had killed the container."""
        self.cancelled = number
        self._image.cancel()

    async def run(self) -> ContainerState:
        """Start the container and return its state, retrying with a back-off for as long as the engine is unavailable.

        Raise ``Cancelled``, ``LeaseOver``, ``Refused``, ``OSError`` or ``ValueError`` if it cannot be started.
        """
        back_off = BackOff()
        async with self._context.calls.lock(self._unit):
            while True:
                try:
                    started = await self._start_kept() or await self._attempt()
                    if self._wanted.keeping is not None:
                        self._kept.keep(started, self._record, self._wanted.keeping.secrets)
                    await self._connector.add_routes(started)
                    return started
                except EngineUnavailable as error:  # If it created a container anyway, the next attempt finds that.
                    self._report(EngineSilent(str(error)))
                await back_off.pause()

    def _call(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        """Run a blocking call to the engine in a thread."""
        return self._context.calls.call(self._unit, work)

    async def _start_kept(self) -> ContainerState | None:
        """Start the container that the unit has kept. Return None if there is none, or if it must be replaced.

        Unlike a new container, it stays if the start is canceled, or fails for a reason that is not its own.
        """
        container = await self._call(self._find_kept)
        if container is None:
            return None
        self._raise_if_cancelled()
        reason = self._why_not_kept()
        if not reason:
            await self._connector.prepare(self._raise_if_cancelled)
            await self._pull()
            pod = await self._connector.pod_id(self._raise_if_cancelled)
            try:
                reason = await self._call(partial(difference, self._engine, container, self._wanted, self._fenced, pod))
                if not reason:
                    return await self._start_again(container, pod)
            except Refused as error:
                if any(text in str(error) for text in _PORT_IS_TAKEN):
                    raise
                reason = f"it cannot be started again: {error}"
        await self._call(partial(self._volumes.remove_container, container.id, force=True))
        self._kept.forget()
        if self._seal is not None:
            await self._seal.remove()
        with suppress(OSError):  # A full disk does not stop the unit.
            write_note(self._context.folder(self._unit), f"{kept.REPLACED} {reason}")
        return None

    def _why_not_kept(self) -> str:
        known = self._kept.known
        if known is None or self._wanted.keeping is None:
            return "its service was changed"
        return kept.why_not(known, self._wanted.keeping, self._record.content_hash, self._record.fence)

    async def _start_again(self, container: ContainerState, pod: str) -> ContainerState:
        """Provide what the end of the container's last run or a reboot has taken away, and start it."""
        await self._call(partial(self._remove_others, spared=container.id))
        self.cleared = True
        await self._call(self._preparer.prepare)
        await self._call(self._write_secrets)
        await self._connector.reconnect(container, pod, self._raise_if_cancelled)
        await self._prepare_files(container.id)
        async with self._connector.admitting():
            await self._call(self._check_fence)
            self._record.reuse = Reuse(
                id=container.id,
                invocation=self._invocation,
                first_invocation=container.invocation,
                started_before=container.started_at,
                requested=time.time(),
                signalled_before=self._context.fence.begin_again(container.id),
            )
            self._record.save(self._context.folder(self._unit))
            await self._send_start(container.id)
        return await self._inspect(container.id)

    async def _attempt(self) -> ContainerState:
        """Try once to find or create the container, prepare its volumes and networks, and start it.

        The container is removed again if the start is canceled or refused.
        """
        existing = await self._find_or_create()
        if existing.started:
            return existing  # An earlier request whose answer was lost, or another handle, has started it.
        try:
            await self._prepare_files(existing.id)
            if self._wanted.preparation.copied:  # A kept container has its copies, and may have edited them.
                await self._call(partial(self._preparer.copy_secrets, existing.id))
            await self._connector.join(existing.id)
            if self._rendezvous is not None:
                is_detached = self._wanted.one_off == "detached"
                await self._rendezvous.await_client(existing.id, is_detached, self._raise_if_cancelled)
            async with self._connector.admitting():
                await self._call(self._check_fence)
                await self._send_start(existing.id)
        except Cancelled, LeaseOver, OSError, Refused:
            await self._call(lambda: self._engine.remove(existing.id, existing.id in self.sent))
            raise
        return await self._inspect(existing.id)

    async def _prepare_files(self, container: str) -> None:
        """Prepare the volumes and private keys of a container that is about to start."""
        unit_folder = self._context.folder(self._unit)
        if self._preparer.sets_owners:
            set_owners = partial(self._preparer.set_owners, container, self._raise_if_cancelled)
            await self._context.calls.call_long(self._unit, set_owners)
        if self._wanted.preparation.private_keys:
            await self._call(partial(self._preparer.protect_keys, container, unit_folder))
        if self._wanted.preparation.synced:
            sync = partial(self._preparer.sync, container, unit_folder, self._raise_if_cancelled)
            await self._context.calls.call_long(self._unit, sync)
        if self._namer is not None:
            await self._context.calls.call_long(self._unit, self._namer.mark)

    async def _send_start(self, container: str) -> None:
        certainty.forget(self._context.folder(self._unit))
        self.sent.add(container)
        await self._call(lambda: self._engine.start(container))

    async def _inspect(self, container: str) -> ContainerState:
        return self._record.as_last_run(await self._call(lambda: self._engine.inspect(container)))

    async def _find_or_create(self) -> ContainerState:
        """Return the container of this run, after pulling its image and creating it if it does not exist.

        If its name is still taken by an earlier container of the unit (HTTP 409), the creation is retried for a while.
        If the unit's other side has it, the container gets a temporary name.
        """
        name = self._wanted.name or self._context.name_of(unit_of(self._unit))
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
                request = await self._call(self._body)
                if self._namer is not None:
                    request["Hostname"] = await self._context.calls.call_long(self._unit, self._namer.choose)
                body = await self._connector.complete(request, self._raise_if_cancelled)
            try:
                create = partial(self._engine.create, body, name, self._wanted.source.platform)
                container_id = await self._call(create)
                return await self._inspect(container_id)
            except EngineUnavailable:
                self._may_be_creating = True
                raise
            except Refused as error:
                if error.status != 409:
                    raise
                if await self._call(partial(self._is_of_other_side, name)):
                    name += OVERLAP_SUFFIX
                    continue
            await asyncio.sleep(NAME_PAUSE_S)
        if self._may_be_creating:  # It reserves the name first, and may then fill large volumes from the image.
            raise EngineUnavailable("the engine is still creating its container")
        raise Refused(f"the name {name} did not become free", 409)

    async def _pull(self) -> None:
        """Pull the container's image if it is needed, and report how far the pull is."""
        try:
            if await self._image.run(self._wanted.source, self._report_progress):
                self._report(Pulled())
        finally:
            if self._progress_timer is not None:
                self._progress_timer.cancel()
        self._raise_if_cancelled()

    def _report_progress(self) -> None:
        self._progress_timer = asyncio.get_running_loop().call_later(_PROGRESS_S, self._report_progress)
        self._report(self._image.progress(self._wanted.source))

    def _raise_if_cancelled(self) -> None:
        if self.cancelled:
            raise Cancelled

    # -- blocking calls, which run in threads ---------------------------------------------------------

    def _find_kept(self) -> ContainerState | None:
        """Return the kept container if it is stopped, and this run has neither started it nor asked for that."""
        known = self._kept.known
        if known is None or known.id in self.sent:
            return None
        try:
            container = self._engine.inspect(known.id)
        except Missing:
            self._kept.forget()
            return None
        last_run = self._record.as_last_run(container)
        has_run_already = last_run.invocation == self._invocation and last_run.started
        return None if container.running or has_run_already else container

    def _remove_others(self, spared: str = "") -> ContainerState | None:
        """Remove every container of the unit except this run's and ``spared``, and return this run's if it exists.

        This run's container is removed too if a request to start it went unanswered and it has not started, because the
        engine could start it twice after a second request. So is one with a holder of its network namespace that has
        not started, because the holder may be gone.
        """
        own = None
        for container in map(self._record.as_last_run, self._context.containers_of(self._unit)):
            if container.id == spared:
                continue
            is_this_run = container.invocation == self._invocation
            if is_this_run and (container.started or not (container.id in self.sent or container.labels.get(SEAL))):
                own = container
                continue
            try:
                self._volumes.remove_container(container.id, force=not is_this_run)
            except Refused as error:  # HTTP 409 means that the container has started after all.
                if error.status != 409:
                    raise
                own = self._record.as_last_run(self._engine.inspect(container.id))
        return own

    def _body(self) -> dict[str, Any]:
        """Build the body of the engine's request to create the container, with Argosy's labels, variables and mounts.

        This also writes the container's secrets to the files that it mounts.
        """
        create = self._preparer.prepare()
        if self._wanted.one_off == "attached":  # The container's stdin closes when its client's does.
            create |= dict.fromkeys(("AttachStdin", "AttachStdout", "AttachStderr", "StdinOnce"), True)
        labels = {
            **create.get("Labels", {}),
            **self._unit_labels,
            SIDE: str(side_of(self._unit)),
            INVOCATION: self._invocation,
            STEP: self.step,
            GENERATION: self._generation,
            FENCED: "true" if self._fenced else "false",
        }
        if self._fenced:  # The label is set even without volumes, so that neither the unit file nor the image sets it.
            labels[STORAGE_LABEL] = json.dumps(self._wanted.follows)
        env = [*create.get("Env", []), *(f"{name}={value}" for name, value in self._context.variables.items())]
        options = dict(create.get("HostConfig", {}))
        options["SecurityOpt"] = [_with_profile(option) for option in options.get("SecurityOpt", [])]
        secret_mounts = self._write_secrets()
        volume_mounts = self._volumes.mounts(create, self._wanted.movable_volumes)
        with suppress(OSError, Missing, Refused):
            warning = self._volumes.warning(create)
            if warning:
                write_note(self._context.folder(self._unit), warning)
        options["Mounts"] = [*options.get("Mounts", []), *secret_mounts, *volume_mounts]
        return {**create, "Labels": labels, "Env": env, "HostConfig": options}

    def _write_secrets(self) -> list[dict[str, Any]]:
        """Write the files of the secrets that are not copied into the container, and return their mounts."""
        mounted = [(secret, value) for secret, value in self._wanted.secrets if not self._preparer.is_copied(secret)]
        return self._context.secrets.write(self._unit, mounted)

    def _is_of_other_side(self, name: str) -> bool:
        """Return whether the container with this name is that of the unit's other side.

        Raise ``Refused`` if it belongs to somebody else, so that waiting is pointless. The stopped container of another
        unit is removed instead, because a renamed service must get its predecessor's name.
        """
        try:
            container = self._engine.inspect(name)
        except Missing:
            return False  # The container has just been removed.
        labels = container.labels
        if self._unit_labels.items() <= labels.items():
            return owner_of(container) != self._unit
        if self._is_on_trial and all(labels.get(key) == self._unit_labels[key] for key in (CLUSTER, UNIT)):
            return True  # The unit moves between machines that share an engine.
        if labels.get(CLUSTER) == self._unit_labels[CLUSTER] and container.started and not container.running:
            self._engine.remove(container.id, force=False, keeps_volumes=True)
            return False
        owner = f"of unit {labels[UNIT]} of machine {labels.get(MACHINE, '?')}" if UNIT in labels else _UNMANAGED
        raise Refused(f"the name {name} is taken by a container {owner}", 0)

    def _check_fence(self) -> None:
        """Make the last checks before the start: it is not canceled, and a fenced container has a guard and a lease.

        The guard is the process that stops the container if the machine loses its lease.
        """
        if self._fenced:
            self._context.fence.ensure_guard()
            if self._context.fence.lease_is_over():
                raise LeaseOver
        self._raise_if_cancelled()


def _with_profile(option: str) -> str:
    """Replace the path in a ``seccomp=`` security option with the file's text, because the engine reads no files."""
    key, _, path = option.partition("=")
    return f"seccomp={Path(path).read_text()}" if key == "seccomp" and path.startswith("/") else option
