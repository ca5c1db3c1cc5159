"""The memory, CPU time and wake-ups of an idle server, beside the previous release and beside Docker alone."""

from __future__ import annotations

import json
import os
import re
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from unittest.mock import patch

from tests import docker_compose
from tests.previous import version_of
from tests.real.network import images
from tests.real.network import site as sites
from tests.real.network.machine import Machine

from ..deploy.systems import DEPLOY_S_MAX
from ..lab import Lab, MissingError
from ..sources import uncompiled_sources
from ..storage.machines import processes
from ..table import Row
from ..usage import cpu_s
from .footprint import CONTAINERS, ENGINE, containers_on

_MEMORY_GOAL_MIB = 100
_WAKE_UPS_GOAL = 25
_SERVICES = 5
_COMMAND = "probe serve 80"
#: The host, the resolver and their guards. On a server, the kernel does the work of a test machine's ``wireguard-go``.
_ARGOSY = r"\S*python"
#: Seconds between the start of the last container and the measurement. For a minute, it is watched for a migration.
_SETTLE_S = 70.0
#: Each of Docker's programs collects its garbage once in this time, which is much of what it does.
_WATCH_S = 120.0


@dataclass(frozen=True, slots=True)
class _Use:
    """What a group of processes uses at rest."""

    anonymous_mib: float
    cpu_percent: float
    wake_ups_each_s: float


class _Meter:
    """Measures the processes of a machine whose command lines begin with a pattern, from its creation on."""

    def __init__(self, machine: Machine, pattern: str) -> None:
        self._processes = processes(machine, pattern)
        self._began = time.monotonic()
        self._cpu_s = cpu_s(self._processes)
        self._sleeps = self._sleeps_of_threads()

    def read(self) -> _Use:
        seconds = time.monotonic() - self._began
        used_s = cpu_s(self._processes) - self._cpu_s
        wake_ups = sum(count - self._sleeps.get(thread, 0) for thread, count in self._sleeps_of_threads().items())
        anonymous_kib = sum(_field(process / "smaps_rollup", "Pss_Anon") for process in self._processes)
        return _Use(anonymous_kib / 1024, 100 * used_s / seconds, wake_ups / seconds)

    def _sleeps_of_threads(self) -> dict[Path, int]:
        sleeps = {}
        for process in self._processes:
            for thread in process.glob("task/*"):
                with suppress(OSError):  # It has ended.
                    sleeps[thread] = _field(thread / "status", "voluntary_ctxt_switches")
        return sleeps


def _field(file: Path, name: str) -> int:
    (value,) = re.findall(rf"^{name}:\s+(\d+)", file.read_text(), re.M)
    return int(value)


def idle_server(lab: Lab) -> list[Row]:
    """Run the three machines at the same time, so that all see the same load."""
    if missing := sites.missing():
        raise MissingError(missing)
    current, previous = uncompiled_sources(lab)
    with _with_argosy(lab, current) as ours, _with_argosy(lab, previous) as theirs, _with_docker(lab) as plain:
        time.sleep(_SETTLE_S)
        meters = {
            "argosy": _Meter(ours, _ARGOSY),
            "engine": _Meter(ours, ENGINE),
            "previous": _Meter(theirs, _ARGOSY),
            "previous_engine": _Meter(theirs, ENGINE),
            "docker_alone": _Meter(plain, ENGINE),
        }
        time.sleep(_WATCH_S)
        uses = {name: meter.read() for name, meter in meters.items()}
        if any(containers_on(machine) != CONTAINERS for machine in (ours, theirs, plain)):
            raise RuntimeError("a container has stopped during the measurement")
    return _rows(uses, f"Argosy {version_of(previous)}")


def _rows(uses: dict[str, _Use], peer: str) -> list[Row]:
    now = uses["argosy"]
    before = uses["previous"]
    alone = uses["docker_alone"]
    ratio = now.cpu_percent / uses["engine"].cpu_percent
    ratio_before = before.cpu_percent / uses["previous_engine"].cpu_percent
    work = f"an idle server with {CONTAINERS} containers"
    return [
        Row(
            f"{work}: anonymous memory",
            f"{now.anonymous_mib:.0f} MiB",
            f"{peer} {before.anonymous_mib:.0f} MiB",
            f"{now.anonymous_mib / before.anonymous_mib:.2f}x",
            f"<= {_MEMORY_GOAL_MIB} MiB",
            now.anonymous_mib <= _MEMORY_GOAL_MIB,
        ),
        Row(
            f"{work}: CPU time, as a ratio to that of its Docker",
            f"{now.cpu_percent:.2f} % of a core; its Docker {uses['engine'].cpu_percent:.2f} %",
            f"{peer} {before.cpu_percent:.2f} %, {ratio_before:.2f}x; Docker alone {alone.cpu_percent:.2f} %",
            f"{ratio:.2f}x",
            "<= 1x",
            ratio <= 1,
            data={name: asdict(use) for name, use in uses.items()},
        ),
        Row(
            f"{work}: wake-ups",
            f"{now.wake_ups_each_s:.1f}/s",
            f"{peer} {before.wake_ups_each_s:.1f}/s",
            f"{now.wake_ups_each_s / before.wake_ups_each_s:.2f}x",
            f"<= {_WAKE_UPS_GOAL}/s",
            now.wake_ups_each_s <= _WAKE_UPS_GOAL,
        ),
    ]


@contextmanager
def _with_argosy(lab: Lab, source: Path) -> Iterator[Machine]:
    """Yield the only machine of a cluster, on which the release in a source tree has deployed the containers."""
    with ExitStack() as stack:
        with patch.dict(os.environ, PYTHONPATH=str(source)):
            site = stack.enter_context(sites.running_site(Path(tempfile.mkdtemp(dir=lab.folder)), 1, 0))
            site.operator = tuple(site.client.command("env", f"ARGOSY_COMPOSE={docker_compose.program()}"))
            site.ok("network", "enable")
            service = {"image": images.MUSL, "command": _COMMAND, "deploy": {"replicas": CONTAINERS // _SERVICES}}
            project = site.folder / "shop"
            project.mkdir()
            services = {f"s{number}": service for number in range(_SERVICES)}
            (project / "compose.yaml").write_text(json.dumps({"services": services}))
            site.ok("--timeout", f"{DEPLOY_S_MAX:g}", "app", "deploy", str(project))
        yield site[1]


@contextmanager
def _with_docker(lab: Lab) -> Iterator[Machine]:
    """Yield a machine that runs the same containers without Argosy."""
    site = sites.Site(Path(tempfile.mkdtemp(dir=lab.folder)), 1, sites.ENGINE)
    try:
        site.open()
        for _ in range(CONTAINERS):
            site[1].ok("docker", "run", "--detach", images.MUSL, *_COMMAND.split())
        yield site[1]
    finally:
        site.stop()
