"""One machine in QEMU with a Compose application, which one part of ``make test-os`` leaves to the next."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from .. import docker_compose
from ..real.cluster import output_of
from ..real.network import images
from ..test_tidy import ROOT
from .fleet import Fleet
from .machine import SERVER, Rack

#: Where the stopped machine is kept, with the operator's files.
SAVED = ROOT / "build" / "os-server"
HOST_PATH = "/srv/notes"
REPOSITORY = "/mnt/backups"
#: A file in each of the other folders that persist.
OWN_FILES = ("/opt/note", "/home/debian/note", "/root/note")
#: The application serves each of these as the folder of the same name.
_SOURCES = {"volume": "data", "path": HOST_PATH, "block": "block", "shared": "shared"}
_VOLUMES = {
    "data": {},
    "block": {"x-argosy": {"storage": "block", "size": "64M"}},
    "shared": {"x-argosy": {"storage": "shared", "size": "64M"}},
}
_NAME = "notes.test"
_OPERATORS_FILES = ("context.toml", "signing.key", "known", "authority.pem")


class Server(Fleet):
    """A cluster of one machine, on which Docker starts."""

    def __init__(self, rack: Rack, image: Path) -> None:
        super().__init__(rack, image, numbers=(5,))
        self.machine = self.machines[0]
        self._authority = rack.folder / "authority.pem"

    def set_up(self) -> None:
        """Boot a new machine, and give it the application's image and an ingress."""
        served = self.rack.folder / "www"
        served.mkdir()
        (served / "image.tar").write_bytes(images.archive(images.MUSL))
        self.rack.serve("busybox", "httpd", "-f", "-p", f"{SERVER}:80", "-h", str(served))
        self.machine.counts_instructions = True
        self.boot("voter")
        self.await_ready()
        self.trust_new_key()
        self.machine.ssh(f"sudo docker import http://{SERVER}/image.tar {images.MUSL}")
        self.insist("ingress", "enable", "--machine", self.machine.name, "--stop-notice", "0")
        self._authority.write_text(self.insist("certificate", "authority"))
        self.insist("release", "policy", "--drain-limit", "5s")  # No other machine could take the application.

    def save(self, system: Path) -> None:
        """Shut the machine down, and keep it with the system that it runs."""
        self.machine.shut_down()
        SAVED.mkdir(parents=True, exist_ok=True)
        for name in (*_OPERATORS_FILES, self.rack.key.name):
            shutil.copy(self.rack.folder / name, SAVED)
        shutil.copyfile(system, SAVED / "system.squashfs")
        self.rack.run("cp", "--sparse=always", str(self.machine.disk), str(SAVED / "disk.img"))

    @classmethod
    def resume(cls, rack: Rack) -> Server:
        """Boot a copy of the saved machine.  Its user-data has only the new rack's ssh key."""
        assert (SAVED / "disk.img").exists(), "this part continues another: run 'make test-os OS=update' first"
        for name in _OPERATORS_FILES:
            shutil.copy(SAVED / name, rack.folder)
        server = cls(rack, SAVED / "disk.img")
        server.machine.shorten_boots()
        server.boot("voter")
        server.await_ready()
        return server

    def deploy(self, *folders: str) -> subprocess.CompletedProcess[str]:
        """Deploy the application with these folders."""
        web = {
            "image": images.MUSL,
            "pull_policy": "never",
            "restart": "always",
            "stop_signal": "SIGKILL",
            "command": ["httpd", "-f", "-p", "8080", "-h", "/www"],
            "expose": ["8080"],
            "volumes": [f"{_SOURCES[folder]}:/www/{folder}" for folder in folders],
        }
        project = self.rack.folder / "notes"
        project.mkdir(exist_ok=True)
        (project / "compose.yaml").write_text(json.dumps({"services": {"web": web}, "volumes": _VOLUMES}))
        compose = str(docker_compose.program())
        options = ("--name=notes", f"--route=web={_NAME}")  # Each part deploys from another folder.
        done = self.attempt("app", "deploy", str(project), *options, ARGOSY_COMPOSE=compose)
        output_of(done)
        return done

    def shell(self, command: str) -> str:
        """Run a command in the application's container."""
        return self.argosy("app", "exec", "notes", "web", "--", "sh", "-ec", command)

    def write(self, folder: str, note: str) -> None:
        self.shell(f"printf '{note}' > /www/{folder}/note; sync /www/{folder}/note")

    def read(self, folder: str) -> str:
        """Return the note in a folder, or the page for a missing one, as soon as the route leads to the application."""
        options = ("-sSm60", "--noproxy", "*", "--cacert", str(self._authority), "--write-out", "\n%{http_code}")
        address = ("--resolve", f"{_NAME}:443:{self.machine.address}", f"https://{_NAME}/{folder}/note")

        def fetch() -> str | None:
            body, _, status = self.rack.run("curl", *options, *address).rpartition("\n")
            return body if status == "200" or "<H1>404" in body else None

        return self.watch(f"the note in {folder}", fetch)
