"""A simulated cluster whose machines keep real blobs in directories, with the real command line in front."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

from actors.operator.command import Command
from argosy.cli.images.docker import Present
from argosy.control.access import FromToken
from argosy.drivers.images.layers import LayerFiles
from argosy.drivers.images.space import Space
from argosy_core.rules.images import names as image_names
from argosy_core.rules.images.port import Account, LocalImage
from kernel.errors import Failed
from kernel.sim import SimMachine, World

from ...image_archives import MIB, write_archive
from ..fleet import Fleet
from ..ports.images import SimImageStore, SimRegistry
from ..shell import Shell


class SimEngine:
    """The images of an engine."""

    def __init__(self) -> None:
        self.pulled: list[str] = []
        self.is_short = False
        self.images: dict[str, LocalImage] = {}
        self.accounts: dict[str, Account | None] = {}  # by user, in all images; the empty name is their own
        self.registry: dict[str, str] = {}
        self.available_for: dict[str, tuple[str, ...]] = {}  # the platforms of the images in the registry
        self.asked: list[str] = []  # of the registry
        self.indexes: dict[str, dict[str, str]] = {}  # by image: the platform of each digest
        self.is_busy = False  # the registry refuses to send indexes
        self.store: SimImageStore | None = None  # what containers start from, if the yard has a registry

    def brought(self) -> list[str]:
        return list(self.pulled)

    def remove(self, name: str, kept: Collection[str]) -> bool:
        self.pulled.remove(name)
        return True

    def remove_replaced(self) -> None:
        """No name is ever replaced here."""

    def is_short_of_space(self, needed: int = 0) -> bool:
        return self.is_short

    def is_crowded(self) -> bool:
        return False

    def find(self, image: str) -> LocalImage | None:
        if self.store is None:
            return self.images.get(image)
        return self.images.get(image, LocalImage(image_names.split(image)[2])) if self.store.has(image) else None

    def account(self, image: str, user: str) -> Account | None:
        return self.accounts.get(user, None if user else Account(0, 0))

    def registry_digest(self, image: str, login: dict[str, str] | None) -> str:
        self.asked.append(image)
        if self.store is not None and self.store.registry.refusal:
            raise Failed(self.store.registry.refusal)
        if image not in self.registry:
            raise Failed("the registry does not answer")
        return self.registry[image]

    def platforms(self, image: str, login: dict[str, str] | None) -> dict[str, str]:
        if self.is_busy:
            raise Failed("the registry answers with status 429")
        return self.indexes.get(image, {})

    def find_in_registry(self, image: str, login: dict[str, str] | None) -> LocalImage:
        return LocalImage(self.registry_digest(image, login), platforms=self.available_for.get(image, ()))


class Disk:
    """A file system of which images leave 1 MiB free."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.size = 1024 * MIB

    def files(self) -> list[Path]:
        return [path for path in self.folder.rglob("*") if path.is_file()]

    def space(self, _: Path) -> Space:
        return Space(self.size - sum(path.stat().st_size for path in self.files()), MIB)


class SimImages:
    """The port of one run of a host."""

    def __init__(self, machine: SimMachine, disk: Disk, engine: SimEngine) -> None:
        self._machine = machine
        self._disk = disk
        self.layers = LayerFiles(disk.folder, disk.space, machine.monotonic)
        self.engine = engine

    @property
    def is_used(self) -> bool:
        return self._disk.folder.exists() or bool(self.engine.pulled)

    def call(self, work: Callable[[], Any], done: Callable[[Any, BaseException | None], None]) -> None:
        def run() -> None:
            try:
                result = work()
            except Exception as error:
                done(None, error)
            else:
                done(result, None)

        self._machine.later(0.001, run)

    def serve(self, deliver: Callable[[Any], None]) -> None:
        self.deliver = deliver

    def on_shortage(self, clean: Callable[[], None]) -> None:
        self.clean = clean


class _Download:
    def __init__(self, digest: str) -> None:
        self.digest, self.data, self.is_whole, self.problem = digest, b"", False, ""

    def send(self, data: bytes, is_last: bool, done: Callable[[None, None], None]) -> None:
        self.data, self.is_whole = self.data + data, is_last
        done(None, None)

    def fail(self, reason: str) -> None:
        self.problem = reason


class Yard(Shell):
    """Voters ``m1``..., and agents ``a1``...; commands go to ``m1``, or to the first machine that is on."""

    #: If :meth:`prepare` sets one, each engine has only the images that it has pulled from it.
    registry: SimRegistry | None = None

    def __init__(self, world: World, folder: Path, size: int = 3, agents: int = 0) -> None:
        self.world, self.folder, self.relay = world, folder, self.ask
        names = [*(f"m{n}" for n in range(1, size + 1)), *(f"a{n}" for n in range(1, agents + 1))]
        self.fleet = Fleet(1, size, world, {name: {"architecture": "x86-64"} for name in names}, agents)
        self.machines = {machine.name: machine for machine in self.fleet.machines}
        self.disks = {name: Disk(folder / name) for name in names}
        self.engines = {name: SimEngine() for name in names}
        self.ports: dict[str, SimImages] = {}
        self.own: dict[str, Present] = {}  # the client's engine
        self.fleet.has_engines, self.fleet.images_of = True, self._port
        self.prepare()
        self.fleet.start()
        self.fleet.do("cluster.status")
        self.wait(
            lambda: [row["state"] for row in self.ask("machine.list", {})] == ["ready"] * len(self.fleet.machines)
        )

    def prepare(self) -> None:
        """Add further ports, before the machines start."""

    def _port(self, machine: SimMachine) -> SimImages:
        if self.registry is not None and machine.place.images is None:
            engine = self.engines[machine.name]
            engine.store = machine.place.images = SimImageStore(machine, self.registry)
            engine.pulled = engine.store.names
        port = self.ports[machine.name] = SimImages(machine, self.disks[machine.name], self.engines[machine.name])
        return port

    def own_images(self, tags: list[str]) -> dict[str, Present]:
        return self.own

    def save(self, image: str, path: Path, advance: Callable[[int], None]) -> None:
        """Stands for ``docker save``: the only layer of an image is its id."""
        write_archive(path, [image.encode()])

    def send(self, message: Any) -> Any:
        answers: list[Any] = []
        host = next(machine for machine in self.fleet.machines if machine.alive).host
        host.control.ask(message, block=False).on_done(answers.append)
        assert self.world.run_until(lambda: bool(answers), 200)
        if answers[0].error is not None:
            raise answers[0].error
        return answers[0].value

    def act_as(self, **grant: Any) -> None:
        """Send all further commands with a new token."""
        token = self.ask("access.grant", {"name": "someone", **grant})["token"]
        self.relay = lambda verb, args: self.send(FromToken(token, "here", Command(verb, args)))

    def wait(self, condition: Callable[[], object], seconds: int = 60) -> None:
        for _ in range(seconds):
            if condition():
                return
            self.world.run(1)
        raise AssertionError(self.fleet.report("the condition did not come true"))

    def try_push(self, name: str, *layers: bytes, **more: Any) -> Any:
        return self.run(
            "image", "push", name, "--json", "--input", write_archive(self.folder / "in", [*layers], **more)
        )

    def push(self, name: str, *layers: bytes) -> dict[str, Any]:
        done = self.try_push(name, *layers)
        assert done.exit_code == 0, done.output
        return dict(json.loads(done.stdout))

    def images(self) -> list[dict[str, Any]]:
        return list(self.ask("image.list", {}))

    def having(self) -> list[str]:
        """The machines that have any file."""
        return sorted(name for name, disk in self.disks.items() if disk.files())

    def store_unit(self, name: str, image: str, *verb: str) -> Any:
        (self.folder / f"{name}.container").write_text(f"[Container]\nImage={image}\n")
        return self.run("unit", *(verb or ["submit"]), self.folder / f"{name}.container")

    def download(self, machine: str, digest: str) -> _Download:
        """Request a blob as a machine's engine does."""
        download = _Download(digest)
        self.ports[machine].deliver(download)
        assert self.world.run_until(lambda: download.is_whole or bool(download.problem), 100)
        return download
