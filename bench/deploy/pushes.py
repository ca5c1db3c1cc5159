"""What ``argosy image push`` sends of an image whose top layer has changed."""

from __future__ import annotations

import io
import os
import tarfile
import time
from contextlib import closing

from tests.real.network.machine import Machine

from ..lab import Lab
from ..table import Row
from .systems import both_systems

MIB = 1 << 20
IMAGE_MIB, TOP_MIB, GOAL_MIB = 120, 1, 2
_BASE, _IMAGE = "argosy.test/base", "argosy.test/large"


def push(lab: Lab) -> list[Row]:
    """The bytes that leave the client's network interface, with the headers of all protocols."""
    site = lab.shared(both_systems).site
    mib, seconds = [], []
    site.client.start_engine()
    with closing(site.client.engine()) as engine:
        engine.import_image_from_data(_layer("base", IMAGE_MIB - TOP_MIB), repository=_BASE)
        for _ in range(2):
            container = engine.create_container(_BASE, ["none"])["Id"]
            engine.put_archive(container, "/", _layer("top", TOP_MIB))
            engine.commit(container, _IMAGE)
            engine.remove_container(container)
            before, begun = _sent_bytes(site.client), time.monotonic()
            site.ok("image", "push", _IMAGE)
            seconds.append(time.monotonic() - begun)
            mib.append((_sent_bytes(site.client) - before) / MIB)
    return [
        Row(
            f"push of an image of {IMAGE_MIB} MiB whose top layer of {TOP_MIB} MiB changed",
            f"{mib[1]:.2f} MiB sent, {seconds[1]:.1f} s",
            goal=f"<= {GOAL_MIB} MiB",
            met=mib[1] <= GOAL_MIB,
            note=f"the first push sent {mib[0]:.1f} MiB in {seconds[0]:.1f} s; Swarm needs a registry",
            data={"sent_mib": mib, "seconds": seconds},
        )
    ]


def _layer(name: str, mib: int) -> bytes:
    """An archive with one file, which cannot be compressed."""
    data, entry = io.BytesIO(), tarfile.TarInfo(name)
    entry.size = mib * MIB
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(os.urandom(entry.size)))
    return data.getvalue()


def _sent_bytes(machine: Machine) -> int:
    rows = (line.partition(":") for line in (machine.process / "net/dev").read_text().splitlines()[2:])
    return sum(int(counters.split()[8]) for name, _, counters in rows if name.strip() != "lo")
