"""Stock machines and a workstation on one network, without a route out."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.lab.network import in_network

from ... import conda, docker_compose
from ...previous import earlier_python, install_previous
from ...waiting import PATIENCE_S, wait_until
from .. import namespaces
from ..booted import ROOT
from ..namespaces import Network
from . import trees
from .guest import Guest
from .machine import StockMachine
from .packages import CACHE_HOME, download

WORKSTATION = "desk"
#: Seconds after which a command of the workstation counts as hung.
COMMAND_S = 3600.0
REPOSITORY_PORT = 8000


def missing(*packages: str) -> str:
    """Install what such machines need here, and these packages; returns what is still missing."""
    command = [ROOT / "deploy/debian-packages", "mmdebstrap", "systemd-container", "dpkg-dev", "openssh-client"]
    return (
        namespaces.missing()
        or subprocess.run([*command, *packages], capture_output=True, text=True, check=False).stderr
    )


class StockSite:
    """The workstation has this tree's ``argosy``, a key for root on all machines, and at first no context."""

    def __init__(self, folder: Path, network: Network) -> None:
        self.folder, self.network = folder, network
        self.machines: dict[str, StockMachine] = {}
        self.workstation = Machine(folder, network, WORKSTATION, "127.0.0.1")
        self.home = folder / "home"
        self.context = self.home / ".config/argosy/context.toml"
        #: the environment of the workstation's commands
        self.variables = {
            "HOME": str(self.home),
            "PATH": f"{self.home}/.local/bin:{Path(sys.executable).parent}:/usr/sbin:/usr/bin",
            "LANG": "C.UTF-8",
            "XDG_CACHE_HOME": str(CACHE_HOME),
            "PYTHONPATH": os.environ.get("PYTHONPATH", ""),
        }

    def set_up_ssh(self) -> str:
        """Give the workstation an ssh that uses none of this machine's keys and settings; returns its public key."""
        key, known, ssh = self.home / "key", self.home / "known_hosts", self.home / ".local/bin/ssh"
        ssh.parent.mkdir(parents=True)
        trees.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
        options = f"-oUserKnownHostsFile={known} -oStrictHostKeyChecking=accept-new -oBatchMode=yes -oLogLevel=ERROR"
        ssh.write_text(f'#!/bin/sh\nexec /usr/bin/ssh -F none -i {key} -oIdentitiesOnly=yes {options} "$@"\n')
        ssh.chmod(0o755)
        return key.with_suffix(".pub").read_text()

    def install_client(self, command: str) -> Path:
        """Run pipx's command in a copy of this tree, which is returned; the workstation then uses that installation."""
        ignored = shutil.ignore_patterns(".*", "__pycache__", "dist", "tests")
        checkout = shutil.copytree(ROOT, self.folder / "checkout", ignore=ignored)
        places = (f"PIPX_HOME={self.home}/pipx", f"PIPX_BIN_DIR={self.home}/.local/bin", "PYTHONPATH=")
        trees.run("env", *places, f"PIP_CONSTRAINT={ROOT}/constraints.txt", "sh", "-c", command, cwd=checkout)
        self.variables |= {"ARGOSY_COMPOSE": str(docker_compose.program()), "PYTHONPATH": ""}
        self.variables["PATH"] = f"{self.home}/.local/bin:/usr/bin"
        return checkout

    @contextmanager
    def previous_client(self) -> Iterator[None]:
        """Give the workstation the client of the previous release for a while."""
        path = f"{earlier_python().parent}:{self.variables['PATH']}"
        with patch.dict(self.variables, PYTHONPATH=str(install_previous(self.folder / "previous")), PATH=path):
            yield

    @property
    def destinations(self) -> list[str]:
        """The machines, as `machine add` takes them."""
        return [machine.destination for machine in self.machines.values()]

    def command(self, *words: str | Path) -> list[str]:
        """A command as it is run on the workstation."""
        return self.workstation.command("env", "-i", *map("=".join, self.variables.items()), *map(str, words))

    def run(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        """Run a program on the workstation."""
        command = self.command(*words)
        return subprocess.run(command, input="", capture_output=True, text=True, timeout=COMMAND_S, check=False)

    def argosy(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        """Run a command, with the patience that a busy machine needs."""
        return self.run("argosy", f"--timeout={PATIENCE_S:g}", *words)

    def ok(self, *words: str | Path) -> str:
        """Run a command that must succeed; its output."""
        done = self.argosy(*words)
        assert done.returncode == 0, f"{words}: {done.returncode}: {done.stderr}{done.stdout}"
        return done.stdout

    def json(self, *words: str | Path) -> Any:
        """The same with ``--json``."""
        return json.loads(self.ok(*words, "--json"))

    def serve_backups(self) -> str:
        """Start a server for restic's ``rest:`` repositories on the workstation, and return its address."""
        address = f"{self.workstation.address}:{REPOSITORY_PORT}"
        rclone = conda.program("rclone", "rclone>=1.65", "rclone")
        self.workstation.spawn(str(rclone), "serve", "restic", "--config=/dev/null", f"--addr={address}", "backups")
        wait_until("the repository", lambda: self.run("curl", "-s", address).returncode == 0)
        return address

    def on_workstation(self) -> AbstractContextManager[None]:
        """Meanwhile this thread, and those that it starts, make their sockets on the workstation."""
        return in_network(self.workstation.process)


@contextmanager
def stock_site(
    folder: Path,
    suites: Mapping[str, str],
    docker: bool = False,
    available: Sequence[str] = (),
    guests: Sequence[str] = (),
    installed: Sequence[str] = (),
    subnet: str = "10.0.0",
) -> Iterator[StockSite]:
    """Booted machines in ``subnet``, from 1 on; ``suites`` has ``bookworm``, ``trixie`` or ``forky`` for each name.

    With ``docker`` they have an engine already.  ``available`` names further packages for their repositories, and
    ``guests`` the machines that run in User-Mode Linux.  All have the packages ``installed``.
    """
    download()
    site = StockSite(folder, Network([*suites, WORKSTATION], subnet))
    for name, suite in suites.items():
        engine = trees.ENGINE[suite] if docker else ()
        tree = trees.tree(suite, *engine, *installed)
        kind = partial(Guest, site.command) if name in guests else StockMachine
        site.machines[name] = kind(folder, site.network, name, tree, trees.repository(suite, *available))
    with ExitStack() as stack:
        stack.callback(site.network.close)
        site.network.open()
        stack.callback(site.workstation.discard)
        site.workstation.power_on()
        key = site.set_up_ssh()
        for machine in site.machines.values():
            stack.callback(machine.discard)
            machine.prepare(key)
            machine.power_on()
        for machine in site.machines.values():
            machine.await_boot()
        yield site
