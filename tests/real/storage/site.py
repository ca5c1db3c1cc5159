"""A site whose machines run real Ceph."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from argosy.cli.demo.lab.cluster import missing_for_storage

from ... import docker_compose
from ...waiting import wait_until
from ..apps import stock_images
from ..network import site as network_site
from ..network.site import ENGINE, Site, running_site


def missing() -> str:
    """What is missing here for such a site; empty for nothing."""
    return missing_for_storage() or network_site.missing()


def await_storage(site: Site, state: str = "healthy") -> dict[str, Any]:
    """The output of ``storage status``, as soon as it has this state."""

    def reached() -> dict[str, Any] | None:
        done = site.argosy("storage", "status", "--json")
        report = json.loads(done.stdout or "null")
        return report if report and report["state"] == state else None

    return wait_until(f"storage that is {state}", reached)


def ceph_config(site: Site, number: int) -> Path:
    """The file with which Ceph's own tools work on a member, as the administrator."""
    (path,) = site.folder.glob(f"h{number}/storage-servers/*/ceph.conf")
    return path


def ceph(site: Site, number: int, *words: str) -> Any:
    """The output of ``ceph`` on a member."""
    return json.loads(
        site[number].ok("ceph", "-c", str(ceph_config(site, number)), "-f", "json", *words).strip() or "null"
    )


def await_end_of_detour(site: Site, number: int) -> None:
    """Wait until all OSDs may be primaries again, which is some seconds after the status stops naming the link."""

    def has_ended() -> bool:
        disks = ceph(site, number, "osd", "dump")["osds"]
        return all(disk["primary_affinity"] == 1 and "nodown" not in disk["state"] for disk in disks)

    wait_until("the end of the detour", has_ended, look_s=3)


def load_images(site: Site, *images: stock_images.Image) -> None:
    """Give images to all machines at once."""
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda machine: stock_images.load(machine.engine(), *images), site.machines.values()))


def remove_disks(folder: Path) -> None:
    """Free the gigabytes that the members of a stopped site have allocated."""
    for path in folder.glob("h*/storage-servers"):
        shutil.rmtree(path)


@contextmanager
def storage_site(
    folder: Path, agents: int = 0, engine: str | None = ENGINE, size: str = "4G", network: str = "wireguard"
) -> Iterator[Site]:
    """Three voters with healthy storage."""
    try:
        with running_site(folder, 3, agents, engine) as site:
            site.operator = (*site.operator, "env", f"ARGOSY_COMPOSE={docker_compose.program()}")
            site.ok("network", "enable", "--mode", network)
            site.ok("storage", "enable", "--size", size)
            yield site
    finally:
        remove_disks(folder)
