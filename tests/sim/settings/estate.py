"""A simulated cluster with everything that has settings, and the command line in front of it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from kernel.sim import Faults, World

from ..acme import add_issuers
from ..apps.shop import arguments, container
from ..ingress.edge import Edge
from ..notify.senders import add_senders
from ..shell import Shell, in_front_of
from ..steering.cloud import Rented, SimCloud
from ..storage.servers import SimCeph

ALL_RISKS = ("--allow", "retention", "--allow", "conversion", "--allow", "takeover")


class Estate(Rented):
    """Nothing is enabled at first."""

    shell: Shell

    def __init__(self, world: World, patch: pytest.MonkeyPatch, folder: Path, size: int) -> None:
        self.cloud = SimCloud(world, [f"m{number + 1}" for number in range(size)])
        self.folder = folder
        Edge.__init__(self, world, patch, size)

    def prepare(self, fleet, monkeypatch) -> None:
        fleet.has_engines = True
        super().prepare(fleet, monkeypatch)
        add_issuers(fleet, monkeypatch)
        self.hooks = add_senders(fleet)
        SimCeph(fleet)

    def argosy(self, *words: str, status: int = 0, stdin: str | None = None) -> str:
        result = self.shell.run(*words, cwd=self.folder, stdin=stdin and stdin.encode())
        assert result.exit_code == status, result.output
        return result.output

    def set_secrets(self, **values: str) -> None:
        for name, value in values.items():
            self.ask("secret.set", name=name.replace("_", "-"), value=f"{value}\n".encode())

    def deploy(self, more: str = "Volume=shop.data:/data\n") -> None:
        files = arguments({"web": container("1", f"[Container]\n{more}")})
        self.ask("app.deploy", **files)
        self.wait(lambda: self.fleet.do("app.list")[0]["release"], 60)
        self.fleet.data[self.where("shop-web")].setdefault("shop.data", b"rows")

    def apply(self, text: str, *options: str, status: int = 0, stdin: str | None = None) -> str:
        (self.folder / "cluster.yaml").write_text(text)
        return self.argosy("cluster", "apply", "cluster.yaml", *options, status=status, stdin=stdin)

    def export(self) -> str:
        return self.argosy("cluster", "export")

    def exported(self) -> dict[str, Any]:
        return yaml.safe_load(self.export())

    def assert_refused(self, text: str, message: str, *options: str) -> None:
        """The file also has a valid change, which would come first."""
        before = self.export()
        assert message in self.apply(f"cluster: {{stall-grace: 17s}}\n{text}", *options, status=2)
        assert self.export() == before

    def assert_converges(self, text: str, *options: str) -> str:
        output = self.apply(text, *options)
        assert "nothing to change" not in output
        assert "nothing to change" in self.apply(text, "--dry-run")
        return output


@contextmanager
def open_estate(folder: Path, size: int = 1) -> Iterator[Estate]:
    with World(1, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        patch.setattr("argosy.cli.output.volume_progress.POLL_S", 0)
        estate = Estate(world, patch, folder, size)
        with in_front_of(estate.fleet) as estate.shell:
            yield estate


@pytest.fixture
def estate(tmp_path: Path) -> Iterator[Estate]:
    with open_estate(tmp_path) as made:
        yield made
