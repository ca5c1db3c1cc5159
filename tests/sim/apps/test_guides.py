"""The blocks of the manual that name this file, run as they are written against a simulated ``examples/shop``."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from actors.images.pins import Named
from actors.operator.verbs.image import Declared
from argosy.cli.session import ClientSession
from argosy_core.rules.images.port import LocalImage
from kernel.ports.backups import Snapshot
from kernel.sim import Faults, World

from ... import docker_compose
from ...manual import PAGES, ROOT, Command, commands
from ..images.yard import SimEngine, Yard
from ..ports.processes import SimHandle
from ..shell import Shell, in_front_of
from ..storage.servers import SimCeph
from .shop import exit_with

THIS_FILE = str(Path(__file__).relative_to(ROOT))
#: The reason of a "yes" is left out, because simulated machines measure no memory.
VERDICT = re.compile(r"Survives the loss of any one machine: (?:yes|no .*)")
#: Each guide continues where the previous one has ended.
GUIDES = (
    "docs/guides/services.md",
    "docs/guides/failed-release.md",
    "docs/guides/troubleshooting.md",
    "docs/guides/restoring.md",
    "docs/reference/images.md",
    "docs/guides/secrets.md",
    "docs/reference/files.md",
    "docs/guides/volumes.md",
)


def copy_shop(folder: Path) -> None:
    """Copy the example without what simulated engines lack: builds, health checks and networks."""
    shutil.copytree(ROOT / "examples/shop", folder)
    (folder / ".env").write_text("DB_PASSWORD=first-password\nSECRET_KEY=key-of-django\n")
    file = folder / "compose.yaml"
    text = file.read_text().replace("build: app", "image: shop:1").replace("service_healthy", "service_started")
    project = yaml.safe_load(text)
    for service in project["services"].values():
        service.pop("healthcheck", None)
        service["network_mode"] = "none"
    del project["services"]["nginx"]["x-argosy"]  # its route
    file.write_text(yaml.safe_dump(project))


def find_declared_volumes(
    session: ClientSession, application: str, units: list[Named], user: object = None
) -> Declared:
    """Answer as the real images do. Only that of Redis declares a volume at which the example mounts nothing."""
    return Declared(["/data"] if "redis" in units[0].image else [])


def equip(yard: Yard) -> None:
    """Give the machines a network, Ceph, exact clocks and a backup of the database."""
    SimCeph(yard.fleet)
    for machine in yard.fleet.machines:
        machine.crash()
        machine.offset, machine.rate = 0.0, 1.0
        machine.start()
    yard.world.run(3)
    backup = Snapshot("4f1c9a2e", "shop.pgdata", yard.fleet.machines[0].wall(), unsafe="")
    yard.fleet.repositories["/mnt/backups"] = [(backup, b"rows")]


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    copy_shop(tmp_path / "shop")
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("EDITOR", "sed -i s/first-password/second-password/")
    start = SimHandle.run

    def run_migration(handle: SimHandle, step: str, command: Any) -> None:
        start(handle, step, command)
        if (shim := handle._shim) is not None and shim.unit == "shop-migrate.service" and (main := shim.main):
            world.call_later(0.3, lambda: exit_with(int("migrate" not in command.create["Cmd"]), shim, main))

    monkeypatch.setattr(SimHandle, "run", run_migration)
    monkeypatch.setattr(SimEngine, "find", lambda _, image: LocalImage(f"sha256:{'a' * 64}"))
    monkeypatch.setattr("argosy.cli.images.volumes._ask", find_declared_volumes)
    with World(1, Faults()) as world:
        yard = Yard(world, tmp_path)
        equip(yard)
        with in_front_of(yard.fleet) as made:
            made.ok("network", "enable")
            made.ask("secret.set", {"name": "restic-password", "value": b"password"})
            made.ok("app", "deploy", ".")
            for row in made.ask("volume.list", {}):
                yard.fleet.data[row["machine"]][row["volume"]] = b"data"
            yield made


def run(shell: Shell, command: Command) -> str:
    """The output of a command, which must exit as the page says.  A real shell runs what precedes ``argosy``."""
    before, _, line = command.text.partition("argosy ")
    piped = subprocess.run(["sh", "-c", before.rstrip("| ")], capture_output=True, check=True).stdout
    if not line:
        return piped.decode()
    result = shell.run(*shlex.split(line.partition(" > ")[0], comments=True), stdin=piped)
    assert result.exit_code == command.status, f"{command.text}: {result.output}"
    shell.world.run(6)
    return result.output


def own_commands(page: Path) -> list[Command]:
    return [command for command in commands(page) if command.tested_by == THIS_FILE]


def delete_kept_data(shell: Shell) -> None:
    for volume in ("shop.pgdata", "shop.receipts"):
        for name in set(re.findall(r"before-restore-\w+", shell.ok("volume", "snapshots", volume))):
            shell.ok("volume", "snapshots", volume, "--delete", name)


def test_the_guides_work_with_the_shop(shell: Shell) -> None:
    for guide in GUIDES:
        text = (ROOT / guide).read_text()
        for command in own_commands(ROOT / guide):
            output = run(shell, command)
            if VERDICT.search(text):
                assert set(VERDICT.findall(output)) <= set(VERDICT.findall(text)), guide
        delete_kept_data(shell)  # It would keep the next guide from moving a volume.
    assert shell.ask("app.status", {"name": "shop"})["state"] == "running"


def test_every_page_that_names_this_file_is_run() -> None:
    assert {str(page.relative_to(ROOT)) for page in PAGES if own_commands(page)} == set(GUIDES)
