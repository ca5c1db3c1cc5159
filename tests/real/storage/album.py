"""The project ``album`` under Compose and on a site with replicated storage, and a client that keeps books."""

from __future__ import annotations

import json
import random
import subprocess
import zlib
from pathlib import Path
from typing import Any

from argosy.cli.session import TIMED_OUT, UNREACHABLE

from ... import docker_compose
from ...waiting import Timeout, wait_until
from ..apps import stock_images
from ..apps.project import RELEASE_S, Project
from ..apps.stock_images import DJANGO, POSTGRES
from ..cluster import argosy_command, environment
from ..network.site import Site
from .site import load_images

ROWS, PHOTOS = "album.rows", "album.photos"


def write_archive(folder: Path, size: int, files: int, seed: int = 1) -> dict[str, int]:
    """Files that do not compress, a hundred in each folder; returns what ``/archive`` answers for them."""
    generator, total = random.Random(seed), 0
    for number in range(files):
        (parent := folder / "archive" / f"{number // 100:03}").mkdir(parents=True, exist_ok=True)
        (parent / str(number)).write_bytes(data := generator.randbytes(size // files))
        total += zlib.crc32(data)
    return {"files": files, "sum": total}


def prepare(site: Site) -> None:
    """What a registry and an installation would provide."""
    load_images(site, POSTGRES)
    for machine in site.machines.values():
        machine.ok("mount", "--make-shared", "/run")  # as under systemd
    (site.folder / "password").write_text("made-up")
    site.ok("secret", "set", "restic-password", "--file", str(site.folder / "password"))


def argosy(site: Site, *words: str, status: int = 0) -> str:
    """All that a command prints, with its default timeout."""
    command = site.client.command(argosy_command(), "--context", str(site.folder / "h1/context.toml"), *words)
    output = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(
        command,
        env=environment(site.folder, ARGOSY_COMPOSE=str(docker_compose.program())),
        text=True,
        timeout=2 * RELEASE_S,
        check=False,
        **output,
    )
    if done.returncode != status and done.returncode in (UNREACHABLE, TIMED_OUT):
        raise TimeoutError(done.stdout)
    assert done.returncode == status, done.stdout
    return done.stdout


class Album:
    """It begins under Compose on the first machine."""

    def __init__(self, site: Site, size: int, files: int) -> None:
        self.site, self.project, self.acknowledged = site, Project(site, "album"), list[str]()
        self.host = site[1].address
        site.client.start_engine()
        for machine in (site.client, site[1]):
            stock_images.load(machine.engine(), DJANGO)
        site[1].ok("docker", "build", "--tag=album-web", "--build-arg=VERSION=1", str(self.project.folder / "app"))
        self.compose("up", "--detach", "--no-build")
        photos = site[1].ok("docker", "volume", "inspect", "--format={{.Mountpoint}}", "album_photos").strip()
        self.archive = write_archive(Path(photos), size, files)

    def compose(self, *words: str) -> None:
        program = str(docker_compose.program())
        self.site[1].ok(program, "--project-directory", str(self.project.folder), *words, seconds=RELEASE_S)

    def request(self, path: str, *options: str) -> Any:
        """The answer to one request; None if it has failed."""
        url = f"http://{self.host}:8080/{path}"
        done = self.site.client.run("curl", "--silent", "--fail", "--noproxy", "*", *options, url, seconds=RELEASE_S)
        return None if done.returncode else json.loads(done.stdout)

    def await_answer(self) -> None:
        try:
            wait_until("the album", lambda: self.request(""))
        except Timeout as error:
            logs = 'docker ps -a; for one in $(docker ps -aq); do docker logs --tail 15 "$one"; done 2>&1'
            raise AssertionError(f"{error}\n{self.site[1].ok('sh', '-c', logs)}") from None

    def write(self, count: int = 5) -> None:
        """Add photos; each request must succeed."""
        self.await_answer()
        for _ in range(count):
            caption = random.randbytes(6).hex()
            assert self.request("photos", "--data", caption), f"photo {len(self.acknowledged) + 1} was refused"
            self.acknowledged.append(caption)

    def check(self, count: int | None = None) -> None:
        """It has the rows and files of exactly the acknowledged photos, or of the first ones, and all of its archive."""
        self.await_answer()
        assert self.request("photos") == {caption: caption for caption in self.acknowledged[:count]}
        assert self.request("archive") == self.archive
