"""A simulated cluster with a registry, an application, and containers that fail on request."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.rehearsals.records import CANDIDATES
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.images.manifest import digest_of
from argosy_core.rules.images.port import LocalImage
from kernel.sim import Faults, World

from ..apps.shop import exit_with
from ..fleet import Fleet
from ..images.yard import Yard
from ..notify.senders import add_senders
from ..ports.processes import SimHandle, SimSession
from ..shell import _connected

WEB, DB, URL = "r.test/web:1", "r.test/postgres:latest", "json://127.0.0.1/hook"
TEST = ("--test", "web", "check")
JOB = "[Service]\nType=oneshot\nRemainAfterExit=yes\n"


def container(image: str = WEB, more: str = "") -> str:
    return f"[X-Argosy]\nUpdate=monitor 2s, deadline 30s\n[Container]\nNetwork=none\nImage={image}\n{more}"


class Theatre(Yard):
    """An image whose version begins with ``bad`` crashes, and one that begins with ``wrong`` fails the tests."""

    def __init__(self, world: World, folder: Path, size: int, patch: pytest.MonkeyPatch) -> None:
        self.versions: dict[str, str] = {}  # by digest
        self.started: list[tuple[str, str]] = []  # units with their versions
        self.crashes: Callable[[str, str], bool] = lambda unit, version: version.startswith("bad")
        run, enter, start = SimHandle.run, SimHandle.enter, Fleet.start

        def run_version(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            if isinstance(command, ContainerRun) and (shim := handle._shim) is not None and (main := shim.main):
                version = self.versions.get(command.source.image.partition("@")[2], "")
                self.started.append((shim.unit, version))
                if (fails := self.crashes(shim.unit, version)) or "migrate" in shim.unit:
                    world.call_later(1.0, lambda: exit_with(int(fails), shim, main))

        def enter_version(handle: SimHandle, *args: Any) -> SimSession:
            session = enter(handle, *args)
            session.code = int(dict(self.started)[handle._shim.unit].startswith("wrong"))
            return session

        def start_with_senders(fleet: Fleet) -> None:
            self.hook = add_senders(fleet)[URL]
            start(fleet)

        patch.setattr(SimHandle, "run", run_version)
        patch.setattr(SimHandle, "enter", enter_version)
        patch.setattr(Fleet, "start", start_with_senders)
        super().__init__(world, folder, size)
        self.publish("1")
        self.write(web=container())

    def publish(self, version: str, tag: str = WEB, **data_format: str) -> None:
        self.versions[digest := digest_of(version.encode())] = version
        for engine in self.engines.values():
            engine.registry[tag] = digest
            engine.images[f"{tag}@{digest}"] = LocalImage(digest, data_format=data_format)

    def write(self, **units: str) -> None:
        (self.folder / "shop").mkdir(exist_ok=True)
        for name, text in units.items():
            (self.folder / "shop" / f"{name}.container").write_text(text)

    def app(self, verb: str, *options: str, status: int = 0) -> str:
        done = self.run("app", verb, "shop", *options, cwd=self.folder)
        assert done.exit_code == status, done.output
        return done.stdout if "--json" in options else done.output

    def runs(self) -> list[dict[str, Any]]:
        return list(self.ask("app.rehearsals", {"name": "shop"}).get("runs", []))

    def outcomes(self) -> list[str | None]:
        return [run.get("outcome") for run in self.runs()]

    def states(self) -> list[str]:
        return [row["state"] for row in json.loads(self.app("update", "--check", "--json"))]

    def production(self, service: str = "web") -> list[str]:
        """Every version that was started there."""
        return [version for unit, version in self.started if unit == f"shop-{service}.service"]

    def await_step(self, text: str) -> None:
        self.wait(lambda: any(text in run.get("step", "") for run in self.runs()[-1:]), 200)

    def await_tidy(self) -> None:
        """Wait until no run is active, and nothing is left of one."""
        self.wait(lambda: None not in self.outcomes(), 400)
        live = next(one for one in self.fleet.machines if one.alive).host.raft.view.store.live
        self.wait(
            lambda: not any(key.startswith((CLONES, CANDIDATES)) or b"units/rehearsal-" in key for key in live), 200
        )


@contextmanager
def open_theatre(folder: Path, size: int = 1, seed: int = 1) -> Iterator[Theatre]:
    with World(seed, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        made = Theatre(world, folder, size, patch)
        with _connected(made):
            made.app("deploy")
            yield made


@pytest.fixture
def theatre(tmp_path: Path) -> Iterator[Theatre]:
    with open_theatre(tmp_path) as made:
        yield made
