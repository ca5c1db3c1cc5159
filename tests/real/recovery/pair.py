"""Two servers with PostgreSQL and uploads, a repository in S3, and a workstation.  The benchmark uses them too."""

from __future__ import annotations

import hashlib
import json
import os
import random
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ... import restic
from ...manual import ROOT
from ...waiting import wait_until
from .. import s3
from ..apps.project import RELEASE_S, Project
from ..cluster import argosy_command, environment
from ..network.machine import Machine
from .guestbook import NEVER, Guestbook, Servers, servers

GUIDE = ROOT / "docs/guides/two-servers.md"
S3_PORT = 9000
UPLOAD_BYTES = 100_000
_WITH_UPLOADS = """
services:
  web:
    deploy: {mode: replicated}
    depends_on: [db]
    volumes: [photos:/photos]
volumes:
  photos:
"""


class _Servers(Servers):
    """They have the restic of the servers' package, and the workstation has a context file of its own."""

    def _where(self) -> tuple[str, str]:
        own = self.folder / "workstation.toml"
        return (str(own), self.address(self.asked)) if own.exists() else super()._where()

    def container(self, unit: str) -> tuple[Machine, str]:
        """Look only on the server with the vote, because a replaced one may still run the unit."""
        listing = ("docker", "ps", "--quiet", f"--filter=label=argosy.unit={unit}.service")
        return self[self.asked], wait_until(f"a container of {unit}", lambda: self[self.asked].ok(*listing).strip())

    def _start_engine(self, number: int) -> None:
        self[number].ok("sh", "-c", f"{restic.mount_command(restic.CURRENT)} && mount --make-shared /run")
        super()._start_engine(number)


class Pair(Guestbook):
    """``site.asked`` is the number of the server that has the vote."""

    def __init__(self, site: Servers, safe: Path) -> None:
        super().__init__(site, safe)
        self.repository = f"s3:http://{site.client.address}:{S3_PORT}/backups"
        self.context = site.folder / "workstation.toml"
        self.project = Project(site, "guestbook")
        self._uploads = 0

    @property
    def standby(self) -> int:
        return 3 - self.site.asked

    # -- the administrator -------------------------------------------------------------------

    def start(self, *words: str) -> subprocess.Popen[str]:
        """Start a command that knows the servers only from the workstation's context file."""
        command = self.site.client.command(argosy_command(), "--context", str(self.context), *words)
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, env=environment(self.site.folder), text=True, **pipes)

    def argosy(self, *words: str, status: int = 0) -> str:
        with self.start(*words) as process:
            try:
                output = process.communicate(timeout=3 * RELEASE_S)[0]
            finally:
                process.kill()
        assert process.returncode == status, output
        return output

    def deploy(self) -> None:
        """Create the cluster on h1, with the application."""
        site = self.site
        site.prepare(1, 2)
        site.found(1)
        site.ok("access", "grant", "sam", "--role", "administrator", "--out", str(self.context))
        self.argosy("network", "enable", "--mode", "routes")
        self.argosy("ingress", "enable")
        secrets = {"restic-password": "made-up", "s3-access-key-id": s3.KEY, "s3-secret-access-key": s3.SECRET}
        for name, value in secrets.items():
            (self.safe / name).write_text(value)
            self.argosy("secret", "set", name, "--file", str(self.safe / name))
        (self.project.folder / "compose.override.yaml").write_text(_WITH_UPLOADS)
        self.project.deploy("--route=web=book.test,port=8000,tls=none", PASSWORD="made-up-too")
        self.write()

    def add_standby(self) -> None:
        """Start the other server with a token, as ``machine add`` does.  It may have been the first server."""
        site = self.site
        site.start(self.standby, "--join", site.address(site.asked), "--token", site.token())
        wait_until("the standby", lambda: len(site.ready()) == 2, RELEASE_S)
        wait_until("the authority's key", (site.folder / f"h{self.standby}/identity/ca.key").exists)

    def back_up(self) -> None:
        self.argosy("app", "backup", "guestbook", self.repository, "--every", NEVER, "--check-days=0")

    def copy(self) -> dict[str, Any]:
        """Return what ``app status`` says about the standby's copies."""
        copies = json.loads(self.site.argosy("app", "status", "guestbook", "--json").stdout)["standby_copies"]
        return copies[0] if copies else {}

    def await_copies(self, seconds: float = RELEASE_S) -> None:
        """Wait until the standby has both volumes as of the newest backup."""
        newest = self.backups()[-1]
        index = self.site.folder / f"h{self.standby}/warm-copies/index.json"

        def are_finished() -> bool:
            entries = json.loads(index.read_text()).values() if index.exists() else ()
            return [entry.get("copy", {}).get("backup", "").startswith(newest) for entry in entries] == [True, True]

        wait_until("the standby's copies", are_finished, seconds, 0.5)

    def take_over(self, *options: str, status: int = 0) -> str:
        """Run the guide's command."""
        self.site.asked = self.standby
        return self.argosy(*takeover_in_guide(), *options, status=status)

    # -- the data ----------------------------------------------------------------------------

    def upload(self, count: int) -> None:
        """Add files that do not compress."""
        photos = self._photos()
        for number in range(self._uploads, self._uploads + count):
            path = photos / str(number // 500) / f"{number}.jpg"
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(random.randbytes(UPLOAD_BYTES))
            os.chown(path, 33, 33)
        self._uploads += count

    def uploads(self) -> str:
        """Return a digest of the names, owners, modes, times and contents of all uploads."""
        photos = self._photos()
        digest = hashlib.sha256()
        for path in sorted(path for path in photos.rglob("*") if path.is_file()):
            info = path.stat()
            digest.update(f"{path.relative_to(photos)} {info.st_uid} {info.st_mode} {info.st_mtime_ns}".encode())
            digest.update(path.read_bytes())
        return digest.hexdigest()

    def _photos(self) -> Path:
        return self.site.process_of("guestbook-web") / "root/photos"

    def entries(self) -> set[int] | None:
        """Ask the site once."""
        entries = self._request("GET")
        return None if entries is None else set(entries)


def takeover_in_guide() -> list[str]:
    """Return the arguments of the guide's first takeover."""
    return shlex.split(re.findall(r"^\$ argosy (cluster takeover .*)", GUIDE.read_text(), re.M)[0])


@contextmanager
def pair(safe: Path) -> Iterator[Pair]:
    """The application runs on h1, and h2 has not joined yet.  The repository is on the workstation's machine."""
    with servers(safe / "site", 2, _Servers) as site:
        site.may_exit.update(("h1", "h2"))
        (safe / "s3").mkdir()
        site.client.spawn(*s3.command(safe / "s3", f"{site.client.address}:{S3_PORT}"), log="s3")
        book = Pair(site, safe)
        book.deploy()
        yield book
