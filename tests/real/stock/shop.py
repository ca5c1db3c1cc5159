"""The README's project on a workstation.  Pebble stands in for Let's Encrypt, and a mirror for Docker Hub."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from ...manual import commands
from ...waiting import PATIENCE_S, wait_until
from ..apps import stock_images
from ..booted import ROOT
from ..distribution import distribution
from ..pebble import INSTALLED, Pebble, pebble
from . import StockSite
from .machine import StockMachine

README = ROOT / "README.md"
HOST = "shop.example.com"
#: What Ceph's FUSE clients need, and systemd-nspawn leaves out.
DEVICES = """
[ -e /dev/fuse ] || mknod /dev/fuse c 10 229
mknod /dev/loop-control c 10 237
for number in $(seq 0 63); do busybox mknod /dev/loop$number b 7 $number; done
"""
FILES = {
    "Dockerfile": 'FROM scratch\nCOPY www /\nCMD ["/busybox", "httpd", "-f", "-p", "8080"]\n',
    "www/index.html": "open\n",
    ".env": "DB_PASSWORD=only-for-tests\n",
}


def readme(part: str) -> str:
    return next(command.text for command in commands(README) if part in command.text)


@dataclass
class Story:
    site: StockSite
    acme: Pebble
    url: str = ""

    @property
    def first(self) -> StockMachine:
        return self.site.machines["alpha"]

    def type(self, line: str) -> str:
        """Run a command in the project's folder, at a terminal, with the patience that a busy machine needs."""
        line = line.replace("letsencrypt", f"{self.acme.directory} --acme-authority {self.acme.authority}")
        line = line.replace("argosy ", "argosy --timeout=600 ")
        terminal = ("TERM=dumb", "SHELL=/bin/bash", "script", "-qec", line, "/dev/null")
        done = self.site.run("env", "-C", self.site.folder / "shop", *terminal)
        print(f"$ {line}\n{done.stdout}")
        assert done.returncode == 0
        return done.stdout

    def await_page(self, machine: StockMachine) -> None:
        """Fetch the printed URL, as a visitor who trusts only the ACME server's authority."""
        assert self.url, "the deployment has failed"
        options = ("--cacert", self.site.folder / "root.pem", "--resolve", f"{HOST}:443:{machine.address}")
        curl = ("curl", "-sm10", *options, self.url)
        wait_until(f"the page on {machine.name}", lambda: self.site.run(*curl).stdout == "open\n", look_s=1.0)

    def sql(self, statement: str) -> str:
        """The answer of the database, once it gives one."""
        psql = ("app", "exec", "shop", "db", "--", "psql", "-Upostgres", "-Atc", statement)
        return wait_until(statement, lambda: self.site.argosy(*psql).stdout.strip(), 2 * PATIENCE_S, look_s=2.0)


@contextmanager
def shop(site: StockSite) -> Iterator[Story]:
    """Write the project, point its name at the machine ``alpha``, and serve its certificates and its base image."""
    folder = site.folder
    desk = site.workstation
    first = site.machines["alpha"]
    (compose,) = re.findall(r"^```yaml\n(.*?)^```", README.read_text(), re.MULTILINE | re.DOTALL)
    (folder / "shop/www").mkdir(parents=True)
    shutil.copy("/bin/busybox", folder / "shop/www")
    for name, text in (FILES | {"compose.yaml": compose}).items():
        (folder / "shop" / name).write_text(text)
    for machine in site.machines.values():
        machine.ok("sh", "-c", f"echo {first.address} {HOST} >> /etc/hosts")
    with ExitStack() as stack:
        (desk.process / "root/etc/hosts").write_text(f"127.0.0.1 localhost\n{first.address} {HOST}\n")
        desk.start_docker()
        stock_images.load(desk.engine(), stock_images.POSTGRES)
        mirror = stack.enter_context(distribution(desk, folder / "mirror"))
        mirror.push(stock_images.POSTGRES.name, "library/postgres:17")
        acme = stack.enter_context(
            pebble(folder / "pebble", INSTALLED, (first.address, 80), desk.address, desk.command)
        )
        (folder / "root.pem").write_text(acme.root())
        yield Story(site, acme)
