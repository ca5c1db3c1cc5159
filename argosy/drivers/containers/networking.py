"""Connects a container that is being started: to networks of the engine, to the private network, or to its pod."""

from __future__ import annotations

import asyncio
import copy
import io
import json
import tarfile
import time
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from argosy_core.rules.container import connection
from argosy_core.rules.container.arguments import EngineNetwork, Networking
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.records import ENGINE_NETWORK
from argosy_core.rules.unitfile.container import mounts, pods

from ..network.programs import run_program
from . import engine_networks, routes
from .engine.client import ADDRESS, CHANGE_S_MAX, EXPOSED, ContainerState, Engine, Refused
from .engine.log import write_note
from .engine_networks import NotCreated, StandIns
from .record import CLUSTER, POD, SEAL, STORE, UNIT, ContainerContext
from .seal import UnitSeal

#: Seconds that a container waits for its pod, and that a pod waits for the containers of its previous run to stop.
POD_WAIT_S = 30.0
PAUSE_S = 0.25
#: Seconds that a container waits for the host to recreate the engine's part of the private network.
NETWORK_WAIT_S = 120.0
#: Attempts to create a network of the engine.
CREATE_TRIES_MAX = 8
_RESOLV_CONF = "/etc/resolv.conf"


class Connector:
    """Connects one container.  ``check`` raises to end a wait; methods raise as :meth:`ContainerStart.run` does."""

    def __init__(self, context: ContainerContext, unit: str, wanted: Networking, seal: UnitSeal | None = None) -> None:
        self._seal = seal
        self._context = context
        self._engine = context.calls.engine
        self._unit = unit
        self._wanted = wanted
        self._stand_ins = StandIns(self._engine, context.labels[CLUSTER])

    def _call[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        return self._context.calls.call(self._unit, work)

    async def _running(self, label: str, unit: str) -> list[ContainerState]:
        found = await self._call(lambda: self._engine.labelled({**self._context.labels, label: unit}))
        return [seen for seen in found if seen.running]

    async def prepare(self, check: Callable[[], None]) -> None:
        """Before a pod starts: provide its image, and see that no container stays in the namespaces of its last run."""
        if not self._wanted.is_pod:
            return
        await self._call(partial(provide_pod_image, self._engine))
        deadline = time.monotonic() + POD_WAIT_S
        while (left := await self._running(POD, self._unit)) and time.monotonic() < deadline:
            check()
            await asyncio.sleep(PAUSE_S)
        for seen in left:
            with suppress(Refused):  # it has just ended
                await self._call(partial(self._engine.kill, seen.id, "SIGKILL"))

    async def complete(self, body: dict[str, Any], check: Callable[[], None]) -> dict[str, Any]:
        """The request that creates the container, with what only this machine knows."""
        wanted = self._wanted
        options = dict(body["HostConfig"])
        labels = dict(body["Labels"])
        body = {**body, "HostConfig": options, "Labels": labels}
        resolv_conf = ""
        # The request of the container that creates the network namespace.
        creator: dict[str, Any] = body if wanted.holder is None else copy.deepcopy(dict(wanted.holder))
        if wanted.is_sealed and (wanted.joined or self._seal is None):
            raise ValueError("a sealed container needs the private network, which a cluster on loopback cannot have")
        if wanted.is_sealed:
            labels[SEAL] = ""  # It has no holder in a pod, or without any network.
        if wanted.pod:
            pod = await self._pod(check)
            if wanted.is_sealed != (SEAL in pod.labels):
                raise ValueError(f"Sealed= must be the same in a container and in its pod, {wanted.pod}")
            options["NetworkMode"] = options["IpcMode"] = f"container:{pod.id}"
            labels |= {POD: wanted.pod, ADDRESS: pod.address}
            body.pop("ExposedPorts", None)  # the engine refuses them without a network of the container's own
            resolv_conf = await self._call(partial(self._enter_pod, pod.id))
        elif wanted.address:
            await self._await_private_network(check)
            labels[ADDRESS] = wanted.address
            resolv_conf = await self._call(self._write_resolv_conf)
        elif wanted.joined:
            name = creator["HostConfig"]["NetworkMode"] = await self._provide(wanted.joined[0])
            creator["NetworkingConfig"] = {"EndpointsConfig": {name: {"Aliases": [*wanted.joined[0].aliases]}}}
        if wanted.resolver:
            addresses = await self._call(_machine_addresses) - {wanted.resolver}
            bindings = creator["HostConfig"]["PortBindings"]
            creator["HostConfig"]["PortBindings"] = connection.beside_resolver(bindings, addresses)
        if creator is not body:
            labels[SEAL] = await self._start_holder({"Hostname": body.pop("Hostname", ""), **creator})
            options["NetworkMode"] = f"container:{labels[SEAL]}"
        if wanted.has_store:
            labels |= {STORE: "true", EXPOSED: " ".join(creator.get("ExposedPorts", ()))}
        taken = [mount["Target"] for mount in options["Mounts"]] + [b.split(":")[1] for b in options.get("Binds", ())]
        if resolv_conf and _RESOLV_CONF not in taken:
            access = "ro" if options.get("ReadonlyRootfs") else "rw"  # as for the engine's own file
            options["Mounts"] = [*options["Mounts"], mounts.bind(resolv_conf, _RESOLV_CONF, [access])]
        return body

    async def pod_id(self, check: Callable[[], None]) -> str:
        """Return the id of the container's pod as soon as that runs, or an empty string if it is in none."""
        return (await self._pod(check)).id if self._wanted.pod else ""

    async def reconnect(self, container: ContainerState, pod: str, check: Callable[[], None]) -> None:
        """Provide again what :meth:`complete` has provided for a container that is about to start another time."""
        if pod:
            await self._call(partial(self._enter_pod, pod))
        elif self._wanted.address:
            await self._await_private_network(check)
            await self._call(self._write_resolv_conf)
        if self._wanted.holder is not None:
            assert self._seal is not None
            await self._seal.start_again(container.labels[SEAL], self._wanted)

    async def _await_private_network(self, check: Callable[[], None]) -> None:
        """Wait for the host's periodic repair if the network is gone. ``docker system prune`` deletes an idle one."""
        deadline = time.monotonic() + NETWORK_WAIT_S
        name = self._wanted.engine_network or ENGINE_NETWORK
        while not await self._call(partial(engine_networks.exists, self._engine, name)):
            if time.monotonic() > deadline:
                raise Refused(f"the engine has no network {name}; run 'argosy network check'", 0)
            check()
            await asyncio.sleep(PAUSE_S)

    async def _start_holder(self, request: dict[str, Any]) -> str:
        """Start the container that holds the network namespace, and return its id."""
        assert self._seal is not None
        await self._call(partial(provide_pod_image, self._engine))
        holder = await self._seal.create(replace(self._wanted, holder=request))
        await self._connect(holder)
        return holder

    def admitting(self) -> AbstractAsyncContextManager[None]:
        """Surrounds the start of the container.  One with a holder uses its port, which is admitted already."""
        return self._context.bridge.admitting(self._wanted) if self._wanted.holder is None else nullcontext()

    async def join(self, container: str) -> None:
        """Add the networks after the first, which the engine takes only once the container exists."""
        if self._wanted.holder is None:
            await self._connect(container)

    async def _connect(self, container: str) -> None:
        for network in self._wanted.joined[1:]:
            name = await self._provide(network)
            await self._call(partial(engine_networks.connect, self._engine, container, name, network.aliases))

    async def add_routes(self, container: ContainerState) -> None:
        """Give a container that has started the routes that it wants; a failure is noted in its log."""
        if self._wanted.routes and container.running:
            if warning := await self._call(partial(routes.add_routes, container, self._wanted)):
                await self._call(partial(write_note, self._context.folder(self._unit), warning))

    async def _provide(self, network: EngineNetwork) -> str:
        if network.stands_in:
            await self._call(partial(self._stand_ins.note_use, self._context.base))
        for _ in range(CREATE_TRIES_MAX - 1):
            with suppress(NotCreated):
                return await self._call(partial(self._stand_ins.provide, network))
            await asyncio.sleep(PAUSE_S)
        return await self._call(partial(self._stand_ins.provide, network))

    async def _pod(self, check: Callable[[], None]) -> ContainerState:
        deadline = time.monotonic() + POD_WAIT_S
        while not (found := await self._running(UNIT, self._wanted.pod)):
            if time.monotonic() > deadline:
                raise Refused(f"its pod {self._wanted.pod} does not run on this machine", 0)
            check()
            await asyncio.sleep(PAUSE_S)
        return found[0]

    def _enter_pod(self, pod: str) -> str:
        """Add the container's name to the pod's /etc/hosts; returns the path of the pod's own resolv.conf, if any."""
        hosts, resolv_conf = self._engine.network_files(pod)
        line = f"127.0.0.1\t{self._wanted.name_in_pod}\n"
        if self._wanted.name_in_pod and self._engine.base_url.startswith("unix://"):
            with suppress(FileNotFoundError, PermissionError), Path(hosts).open("r+", errors="replace") as file:
                if line not in file.read():
                    file.write(line)
        return resolv_conf

    def _write_resolv_conf(self) -> str:
        path = _resolv_conf_in(self._context.folder(self._unit))
        path.parent.chmod(0o700)  # Root in the container could turn the file into a setuid program.
        path.unlink(missing_ok=True)  # the previous container may have changed its owner
        path.write_text(self._wanted.resolv_conf)
        path.chmod(0o644)
        return str(path)


def _resolv_conf_in(folder: Path) -> Path:
    return folder.absolute() / "resolv.conf"


def bar_from_private_network(folder: Path) -> None:
    """Make ``docker start`` fail for the stopped container of a unit, whose address may pass to another.

    The engine starts no container that lacks a mounted file, and the unit's next start writes the file again.
    """
    with suppress(OSError):
        _resolv_conf_in(folder).unlink()


def _machine_addresses() -> set[str]:
    """All addresses of this machine's interfaces; raises ``OSError``."""
    try:
        links = json.loads(run_program(("ip", "-json", "address", "show")))
    except NetworkError as error:
        raise OSError(f"the addresses for port 53 cannot be listed: {error}") from None
    return {entry["local"] for link in links for entry in link.get("addr_info", ()) if "local" in entry}


def provide_pod_image(engine: Engine) -> None:
    """Make the image of pods, unless the engine has it.  It blocks."""
    if not engine.has_image(pods.IMAGE):
        name, _, tag = pods.IMAGE.rpartition(":")
        engine.call(CHANGE_S_MAX, lambda client: client.import_image_from_data(_links_to_usr(), name, tag))


def _links_to_usr() -> bytes:
    """The archive of an image that runs the programs of the machine's /usr, once that is mounted."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        for name in ("bin", "lib", "lib64"):
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, f"usr/{name}"
            archive.addfile(link)
    return data.getvalue()
