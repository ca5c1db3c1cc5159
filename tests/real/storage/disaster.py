"""A production site that backs itself up, and new machines on the same network.  The benchmark uses them too."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy.drivers.units.shipped_files import root_of

from ...waiting import wait_until
from ..apps.project import RELEASE_S
from ..namespaces import Network
from ..network import images
from ..network.machine import Machine
from ..network.site import ENGINE, Site
from .album import argosy, write_archive
from .site import remove_disks, storage_site

FLOATING_ADDRESS = "10.77.0.100"
_BACKUPS, _RECOVERY = (Path(__file__).parents[3] / f"docs/guides/{name}.md" for name in ("backups", "recovery"))
#: The repositories in the guides' commands.
_EXAMPLE_REPOSITORIES = ("/mnt/backups", "s3:https://s3.example.com/BUCKET")


class _Neighbours(Network):
    """Further machines on the bridge of another network, from 10.77.0.11 on."""

    def __init__(self, other: Network, names: list[str]) -> None:
        super().__init__([*(f"unused{number}" for number in range(10)), *names])
        self._hub, self._names = other._hub, names

    def open(self) -> None:
        for name in self._names:
            self.add(name)

    def close(self) -> None:
        self._hub = self.space("none")  # the bridge belongs to the other network
        super().close()


class Production:
    """Three machines with replicated storage and a floating address.  ``safe`` is the folder that survives them."""

    def __init__(self, site: Site, safe: Path) -> None:
        self.site, self.safe = site, safe
        self.repository = safe / "repository"
        self.applications: list[str] = []
        (safe / "password").write_text("made-up")
        site.ok("secret", "set", "restic-password", "--file", str(safe / "password"))
        site.ok("ingress", "enable", "--floating-address", FLOATING_ADDRESS)

    def deploy(self, name: str, size: int = 0, files: int = 0) -> None:
        """Deploy a web server whose page, and so many bytes of further files, are on a replicated volume."""
        web = {
            "image": images.MUSL,
            "pull_policy": "never",
            "restart": "always",
            "stop_signal": "SIGKILL",
            "command": "httpd -f -p 80 -h /data",
            "volumes": ["data:/data", "/etc/localtime:/etc/localtime:ro"],
            "healthcheck": {
                "test": "probe get 127.0.0.1 80 /index.html || test ! -e /data/index.html",
                "interval": "2s",
            },
        }
        (folder := self.site.folder / name).mkdir()
        (folder / "compose.yaml").write_text(json.dumps({"services": {"web": web}, "volumes": {"data": {}}}))
        argosy(self.site, "app", "deploy", str(folder), "--route", f"web={name}.test,port=80,tls=none")
        machine, mount = mount_of(self.site, name)
        if files:
            write_archive(source := self.safe / "files", size, files, seed=len(self.applications) + 1)
            machine.ok("sh", "-ec", f"cp -a {source}/. {mount}; rm -r {source}", seconds=3600)
        machine.ok("sh", "-ec", f"echo {name} > {mount}/index.html; sync -f {mount}", seconds=3600)
        self.applications.append(name)

    def back_up_applications(self, *options: str) -> None:
        """Back up each application.  No schedule is due during a test."""
        for name in self.applications:
            argosy(self.site, "app", "backup", name, str(self.repository), "--every", "2099-01-01", *options)

    def back_up_cluster(self) -> str:
        """Follow the guide, and return the output of its last command."""
        (self.safe / "recovery.key").write_text(self.follow_guide(self.site, "secret recovery-key"))
        return self.follow_guide(self.site, "cluster backup ")

    def follow_guide(self, site: Site, command: str, option: str = "") -> str:
        """Run the guide's first such command that has this option."""
        text = (_RECOVERY if command == "cluster rebuild" else _BACKUPS).read_text()
        lines = re.findall(r"^\$ argosy (?:--context \S+ )?([^>#\n]*)", text.replace("\\\n", ""), re.M)
        words = shlex.split(next(line for line in lines if line.startswith(command) and option in line))
        own = {name: str(self.safe / name) for name in ("recovery.key", "password")}
        own |= dict.fromkeys(_EXAMPLE_REPOSITORIES, str(self.repository)) | {"daily": "2099-01-01"}
        return argosy(site, *(own.get(word, word) for word in words))

    def lose(self) -> None:
        """Cut the power of all machines, and delete their disks."""
        for number in self.site.machines:
            self.site.cut_power(number)
        remove_disks(self.site.folder)

    def answers(self) -> bool:
        """Return whether every application serves its page at the floating address."""
        curl = "curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "2", f"http://{FLOATING_ADDRESS}/"
        return all(
            self.site.client.run(*curl, "--header", f"Host: {name}.test").stdout == f"{name}\n"
            for name in self.applications
        )

    def await_answers(self) -> None:
        wait_until("every application", self.answers, RELEASE_S)


def mount_of(site: Site, application: str) -> tuple[Machine, str]:
    """Return the machine and the folder at which an application's volume is mounted."""
    machine, container = site.container(f"{application}-web")
    mounts = json.loads(machine.ok("docker", "inspect", "--format={{json .Mounts}}", container))
    return machine, next(mount["Source"] for mount in mounts if mount["Destination"] == "/data")


def _share_mounts(site: Site) -> None:
    for machine in site.machines.values():
        machine.ok("mount", "--make-shared", "/run")  # as under systemd


@contextmanager
def production(folder: Path, storage_size: str) -> Iterator[Production]:
    """A site without applications."""
    (folder / "old").mkdir()
    with storage_site(folder / "old", size=storage_size, network="routes") as site:
        _share_mounts(site)
        yield Production(site, folder)


@contextmanager
def new_machines(old: Production) -> Iterator[Site]:
    """Three machines with Docker that can reach the old ones; ``found(3)`` makes a cluster of them."""
    (folder := old.safe / "new").mkdir()
    site = Site(folder, 3, ENGINE, _Neighbours(old.site.network, ["h1", "h2", "h3", "op"]))
    try:
        site.open()
        _share_mounts(site)
        yield site
    finally:
        site.stop()
        remove_disks(folder)
        for host in folder.glob("h*"):
            shutil.rmtree(f"{root_of(host)}-written", ignore_errors=True)
