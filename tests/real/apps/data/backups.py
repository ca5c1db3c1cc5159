"""What the tests of applications' backups share."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ...network.site import Site, running_site
from .. import stock_images
from ..project import Project
from ..stock_images import REDIS, Image

PASSWORD, API_KEY = "password-of-the-repository", "first-key-of-the-api"


@contextmanager
def site_with(folder: Path, *images: Image, voters: int = 1, agents: int = 1) -> Iterator[Site]:
    """A new cluster that knows the repository's password; ``images`` stand for those of a registry."""
    folder.mkdir(exist_ok=True)
    with running_site(folder, voters, agents) as site:
        for machine in site.machines.values():
            stock_images.load(machine.engine(), *images)
        set_password(site, PASSWORD)
        yield site


def set_password(site: Site, password: str) -> None:
    (site.folder / "password").write_text(password)
    site.ok("secret", "set", "restic-password", "--file", "password")


def deploy_tally(site: Site) -> Project:
    """Two Redis servers on two machines, with a built image, a shipped file, a secret and a job."""
    site.client.start_engine()
    stock_images.load(site.client.engine(), REDIS)
    tally = Project(site, "tally", API_KEY=API_KEY)
    tally.deploy()
    return tally


def write(tally: Project, value: str) -> None:
    for service in ("cache", "store"):
        tally.read(service, f"redis-cli set value {value} | grep OK")


def values(tally: Project) -> set[str]:
    return {tally.read(service, "redis-cli -e get value") for service in ("cache", "store")}


def problems(site: Site) -> dict[str, dict[str, Any]]:
    """What the doctor finds, by id, except for what every small site has."""
    skipped = (f"--skip={check}" for check in ("quorum", "disks", "private-network", "health-checks", "clocks"))
    return {one["id"]: one for one in json.loads(site.argosy("doctor", "--json", *skipped).stdout)["problems"]}
