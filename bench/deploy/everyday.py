"""``app exec`` and ``app run`` beside Docker Compose, and ``app cp`` and ``app forward`` beside ssh."""

from __future__ import annotations

import filecmp
import json
import os
import shlex
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from argosy.cli.demo.lab.network import in_network
from tests import docker_compose
from tests.real.apps.project import Project
from tests.real.network import images
from tests.real.network.machine import child_of
from tests.real.network.site import Site

from ..lab import QUICK, Lab, median
from ..table import Row
from ..waiting import until
from .imports import GOAL_MB, MIB, QUICK_DIVISOR, TARGET, peak_mb, site_with_ssh

SIZE_MIB, REPEATS = 1024, 5
GOAL_TIME, GOAL_RATE = 2.0, 0.5
_PORT, _SSH_PORT = 8080, 8081


def everyday(lab: Lab) -> list[Row]:
    """The service runs on a voter, which the client reaches directly, as ssh does."""
    site, ssh = lab.shared(site_with_ssh)
    mib = SIZE_MIB // (QUICK_DIVISOR if lab.effort.deployments == QUICK.deployments else 1)
    project = Project(site, "cache", "everyday")
    web = {
        "image": images.MUSL,
        "command": ["httpd", "-f", "-h", "/www"],
        "stop_signal": "SIGKILL",
        "volumes": ["files:/www"],
        "deploy": {"placement": {"constraints": [f"node.hostname == {site[TARGET].name}"]}},
    }
    (project.folder / "compose.yaml").write_text(json.dumps({"services": {"web": web}, "volumes": {"files": {}}}))
    project.deploy()
    rows = [*_commands(project), *_copies(project, ssh, mib), _forwarding(project, ssh, mib)]
    project.run(0, "remove", "--volumes")
    return rows


def _seconds(work: Callable[[], object]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def _commands(project: Project) -> Iterator[Row]:
    words = (str(docker_compose.program()), "-p", "plain", "-f", str(project.folder / "compose.yaml"))
    compose = partial(project.site[TARGET].ok, "env", "DOCKER_HOST=unix:///run/docker.sock", *words)
    compose("up", "--detach", "--pull", "never")
    for verb in (("exec",), ("run", "--rm")):
        both = [partial(system, *verb, "-T", "web", "true") for system in (partial(project.run, 0), compose)]
        pairs = [[_seconds(one) for one in both] for _ in range(REPEATS)]
        ours, theirs = (median(list(own)) for own in zip(*pairs, strict=True))
        yield Row(
            f"app {verb[0]} of true",
            f"{ours:.2f} s",
            f"Docker Compose {theirs:.2f} s",
            f"{ours / theirs:.2f}",
            f"<= {GOAL_TIME:g}",
            ours <= GOAL_TIME * theirs,
            data={"argosy_and_compose_s": pairs},
        )
    compose("down", "--volumes")


def _copies(project: Project, ssh: str, mib: int) -> Iterator[Row]:
    site = project.site
    source, copy = site.folder / "everyday-source", site.folder / "everyday-copy"
    with source.open("wb") as file:
        file.writelines([os.urandom(MIB)] * mib)
    for way, paths, script in (
        ("to", (str(source), "web:/www/data"), f"{ssh} 'cat > {copy}' < {source}"),
        ("from", ("web:/www/data", str(copy)), f"{ssh} -n cat {source} > {copy}"),
    ):
        theirs = _seconds(partial(site.client.ok, "sh", "-c", script))
        copy.unlink()
        begun, client = time.monotonic(), project.start("cp", *paths)
        mb = _memory_during(site, client, client.communicate)
        if client.returncode:
            raise RuntimeError(f"app cp has exited with {client.returncode}")
        yield _rate(f"app cp {way} a container", mib, time.monotonic() - begun, theirs, mb)
    if not filecmp.cmp(source, copy, shallow=False):
        raise RuntimeError("the file has changed on its way")
    source.unlink()
    copy.unlink()


def _forwarding(project: Project, ssh: str, mib: int) -> Row:
    site = project.site

    def download(port: int) -> None:
        size = site.client.ok(
            "curl", "-fs", "--noproxy", "*", "-o", os.devnull, "-w", "%{size_download}", f"127.0.0.1:{port}/data"
        )
        if int(size) != mib * MIB:
            raise RuntimeError(f"only {size} bytes have arrived")

    tunnel = site.client.command(
        *shlex.split(ssh), "-nNL", f"127.0.0.1:{_SSH_PORT}:{site.address_of('everyday-web')}:80"
    )
    with _listening(site, subprocess.Popen(tunnel, text=True), _SSH_PORT):
        theirs = _seconds(partial(download, _SSH_PORT))
    with _listening(site, client := project.start("forward", "web", f"{_PORT}:80"), _PORT):
        begun = time.monotonic()
        mb = _memory_during(site, client, partial(download, _PORT))
        return _rate("app forward", mib, time.monotonic() - begun, theirs, mb)


@contextmanager
def _listening(site: Site, process: subprocess.Popen[str], port: int) -> Iterator[None]:
    def accepts() -> bool:
        with in_network(site.client.process), socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with process:
        try:
            until(f"port {port}", accepts)
            yield
        finally:
            os.kill(child_of(process), signal.SIGTERM)


def _memory_during(site: Site, client: subprocess.Popen[str], work: Callable[[], object]) -> float:
    """The MB of the whole client, and the growth of all hosts."""
    hosts, own, client_mb = [site.pid(number) for number in site.machines], child_of(client), 0.0
    for pid in hosts:
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
    before = sum(map(peak_mb, hosts))
    with ThreadPoolExecutor(1) as thread:
        done = thread.submit(work)
        while wait([done], 0.05).not_done:
            with suppress(OSError):
                client_mb = max(client_mb, peak_mb(own))
        done.result()
    return client_mb + sum(map(peak_mb, hosts)) - before


def _rate(work: str, mib: int, ours: float, theirs: float, mb: float) -> Row:
    return Row(
        f"{mib} MiB through {work}",
        f"{mib / ours:.0f} MiB/s, {mb:.0f} MB more memory",
        f"ssh {mib / theirs:.0f} MiB/s",
        f"{theirs / ours:.2f}",
        f">= {GOAL_RATE:g}, < {GOAL_MB} MB",
        theirs >= GOAL_RATE * ours and mb < GOAL_MB,
        data={"argosy_s": ours, "ssh_s": theirs, "peak_mb": mb},
    )
