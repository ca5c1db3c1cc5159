"""A cluster whose application has a route, a secret, data and scheduled backups.  The benchmark uses it too."""

from __future__ import annotations

import itertools
import json
import os
import re
import shlex
import shutil
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from argosy.drivers.units.shipped_files import root_of

from ...waiting import PATIENCE_S, wait_until
from ..apps import stock_images
from ..apps.project import RELEASE_S, Project
from ..cluster import argosy_command
from ..network.site import ENGINE, Site
from ..storage.album import argosy
from ..storage.site import remove_disks

GUIDE = Path(__file__).parents[3] / "docs/guides/recovery.md"
#: A schedule that is not due during a test.
NEVER = "2099-01-01"


class Servers(Site):
    """Commands go to one host only, because the machines of a former cluster would answer them too."""

    asked = 1

    def _where(self) -> tuple[str, str]:
        return super()._where()[0], self.address(self.asked)

    def prepare(self, *numbers: int) -> None:
        """Provide what a registry and systemd would."""
        for number in numbers:
            stock_images.load(self[number].engine(), stock_images.POSTGRES, stock_images.DJANGO)
            self[number].ok("mount", "--make-shared", "/run")

    def stop_host(self, number: int) -> None:
        """Do what ``systemctl stop argosy`` does."""
        os.kill(self.pid(number), signal.SIGTERM)
        self.running[number].wait(PATIENCE_S)

    def lose(self, *numbers: int) -> None:
        """Cut the power of several machines at once."""
        for number in numbers:
            self.network.unplug(self[number].name)
        for number in numbers:
            self.cut_power(number)


@contextmanager
def servers(folder: Path, count: int, kind: type[Servers] = Servers) -> Iterator[Servers]:
    """Machines with Docker, on which no host runs yet."""
    folder.mkdir()
    site = kind(folder, count, ENGINE)
    try:
        site.open()
        yield site
    except Exception:
        for command in ("doctor", "unit list", "storage status") if site.running else ():
            print(site.argosy("--timeout=10", *command.split()).stdout)
        raise
    finally:
        site.stop()
        remove_disks(folder)
        for host in folder.glob("h*"):
            shutil.rmtree(f"{root_of(host)}-written", ignore_errors=True)


class Guestbook:
    """The application, its administrator, and a visitor who keeps books.  ``safe`` outlasts all machines."""

    def __init__(self, site: Servers, safe: Path) -> None:
        self.site = site
        self.safe = safe
        self.repository = str(safe / "repository")
        self.acknowledged: set[int] = set()
        self._numbers = itertools.count()

    def install(self, is_replicated: bool, home: int) -> None:
        """Create a cluster of three machines, with the database on ``home``."""
        site = self.site
        site.prepare(1, 2, 3)
        site.found(3)
        self.argosy("network", "enable", "--mode", "routes")  # Unlike WireGuard, it authenticates no machine.
        if is_replicated:
            self.argosy("storage", "enable", "--size", "3G")
        self.argosy("ingress", "enable")
        (self.safe / "password").write_text("made-up")
        self.argosy("secret", "set", "restic-password", "--file", str(self.safe / "password"))
        others = [f"h{number}" for number in (1, 2, 3) if number != home]
        for name in others:
            self.argosy("machine", "drain", name)
        profile = ["--profile=shared"] if is_replicated else []
        Project(site, "guestbook").deploy("--route=web=book.test,port=8000,tls=none", *profile, PASSWORD="made-up-too")
        for name in others:
            self.argosy("machine", "undrain", name)
        self.write()
        site.inside("guestbook-db", "sync", "-f", "/var/lib/postgresql/data").check_returncode()  # initdb has not
        self.argosy("app", "backup", "guestbook", self.repository, "--every", NEVER, "--keep=1", "--check-days=0")
        wait_until("the web server on h1", self.web_container)

    # -- the administrator -------------------------------------------------------------------

    def argosy(self, *words: str, status: int = 0) -> str:
        """Run a command on the workstation, and return all that it prints."""
        return argosy(self.site, "--endpoint", self.site.address(self.site.asked), *words, status=status)

    def command_in_guide(self, section: str, start: str) -> list[str]:
        """Return the arguments of a section's first such command, with this site's names and paths."""
        text = GUIDE.read_text().replace("\\\n", "").partition(f"## {section}\n")[2].partition("\n## ")[0]
        line = next(line for line in re.findall(r"^\w+# argosy ([^>#\n]*)", text, re.M) if line.startswith(start))
        own = {name: str(self.safe / name) for name in ("store.snap", "recovery.key")}
        own |= {"alpha": "h1", "echo": "h1", "10.0.0.5:7001": self.site.address(1)}
        own["/var/lib/argosy"] = str(self.site.folder / "h1")
        return [own.get(word, word) for word in shlex.split(line)]

    def on_first_machine(self, *words: str, status: int = 0) -> str:
        """Run a command on h1 without a terminal, and return all that it prints."""
        done = self.site[1].run("sh", "-c", '"$@" </dev/null 2>&1', "-", argosy_command(), *words, seconds=RELEASE_S)
        assert done.returncode == status, done.stdout
        return done.stdout

    def recover(self, *options: str, status: int = 0) -> str:
        """Run ``cluster recover`` for h1, whose host must be stopped."""
        words = ("cluster", "recover", f"--data-dir={self.site.folder}/h1", "--confirm=h1")
        return self.on_first_machine(*words, *options, status=status)

    def problems(self) -> dict[str, dict[str, str]]:
        """Return what the doctor finds, by summary."""
        report = json.loads(self.site.argosy("doctor", "--json").stdout)
        return {problem["summary"]: problem for problem in report["problems"]}

    def backups(self) -> list[str]:
        """Return the ids of the application's backups."""
        return [row["snapshot"] for row in self.site.json("app", "backups", "guestbook", self.repository)]

    def web_container(self) -> str:
        """Return the id and the start time of each web server on h1."""
        ids = "docker ps -q --filter label=argosy.unit=guestbook-web.service"
        return self.site[1].ok("sh", "-c", ids + " | xargs -r docker inspect --format '{{.Id}} {{.State.StartedAt}}'")

    # -- the visitor -------------------------------------------------------------------------

    def _request(self, method: str, path: str = "") -> Any:
        curl = ("curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "10", "--header", "Host: book.test")
        done = self.site.client.run(*curl, "-X", method, f"http://{self.site[self.site.asked].address}/{path}")
        return None if done.returncode else json.loads(done.stdout)

    def _try_write(self) -> bool:
        number = next(self._numbers)
        if self._request("POST", str(number)) == [number]:
            self.acknowledged.add(number)
        return number in self.acknowledged

    def write(self) -> None:
        """Wait until the application has acknowledged a new entry."""
        wait_until("a visitor's write", self._try_write, RELEASE_S / 2, 0.5)

    @contextmanager
    def under_writes(self) -> Iterator[None]:
        """Write without a pause, from before the block until its end."""
        stop = threading.Event()

        def keep_writing() -> None:
            while not stop.is_set():
                self._try_write()

        wanted = len(self.acknowledged) + 20
        writer = threading.Thread(target=keep_writing)
        writer.start()
        try:
            wait_until("the first writes", lambda: len(self.acknowledged) >= wanted)
            yield
        finally:
            stop.set()
            writer.join()

    def lost(self) -> set[int]:
        """Return the acknowledged entries that the application lacks."""
        return self.acknowledged.difference(wait_until("the entries", lambda: self._request("GET"), look_s=0.5))

    def check(self) -> None:
        """A visitor can write, nothing is lost, and the scheduled service makes a new backup."""
        self.write()
        assert not self.lost()
        wait_until("the host", lambda: f"h{self.site.asked}" in self.site.ready())  # Visitors do not need it.
        before = self.backups()
        self.argosy("app", "backup", "guestbook")
        assert set(self.backups()).difference(before)
