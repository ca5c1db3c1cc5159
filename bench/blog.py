"""The WordPress demo on its three machines, with replicated storage and one post.

The private network uses plain routes: without WireGuard in the kernel, tunnels would take half of the processors.
"""

from __future__ import annotations

import os
import ssl
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import storage as storage_verbs
from actors.operator.verbs.traffic import network as network_verbs
from argosy.cli import examples
from argosy.cli.demo import base_images
from argosy.cli.demo.lab import cluster as machines
from argosy.cli.demo.lab.network import in_network
from argosy.cli.demo.stage import STEP_S, Stage
from argosy.cli.demo.wordpress.blog import Blog, Post
from argosy.cli.demo.wordpress.steps import SERVICES, STORAGE_BYTES, Steps, packages_of
from argosy.cli.session import ClientSession
from argosy_core.rules.network.records import Mode
from tests import docker_compose

from .lab import Lab, MissingError
from .storage.sites import keep_logs
from .waiting import until

_GIB = 1024**3


class Demo(NamedTuple):
    """``blogs``: the site as each machine's ingress serves it."""

    cluster: machines.Cluster
    session: ClientSession
    steps: Steps
    blogs: list[Blog]
    post: Post


def bases() -> dict[str, Path]:
    """The archive of each service's base image."""
    return {name: base_images.archive(packages_of(examples.folder() / "wordpress" / name)) for name in SERVICES}


def run(*words: str | Path) -> str:
    """The output of a command that must succeed."""
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()


@contextmanager
def running(
    lab: Lab, *, uploads_gib: int = 0, has_data_disks: bool = False, host_options: tuple[str, ...] = ()
) -> Iterator[Demo]:
    """The caller is in the workstation's network meanwhile.

    ``uploads_gib``: the size of that volume.  ``has_data_disks``: Argosy's data is on file systems of its own.
    """
    if reason := machines.missing() or machines.missing_for_storage():
        raise MissingError(reason)
    lab.unshare()
    archives = bases()  # the machines have no route to the packages
    cluster = machines.Cluster(Path(tempfile.mkdtemp(dir=lab.folder)))
    cluster.host_options = host_options
    with ExitStack() as stack:
        stack.enter_context(mock.patch.dict(os.environ, ARGOSY_COMPOSE=str(docker_compose.program())))
        size = max(STORAGE_BYTES, 4 * uploads_gib * _GIB)
        devices = {name: _device(stack, cluster.folder / "ceph", size) for name in machines.NAMES}
        stack.callback(cluster.remove)
        cluster.power_on()
        for name in machines.NAMES if has_data_disks else ():
            _add_data_disk(stack, cluster, name)
        stack.callback(keep_logs, cluster.folder, "m?-host.log")
        stack.callback(cluster.save_logs)
        stack.enter_context(in_network(cluster.workstation.process))
        stage = Stage(ClientSession(str(cluster.context), cluster.endpoints, STEP_S))
        steps = Steps(stage, cluster)
        steps.prepare(examples.folder() / "wordpress", archives)
        if uploads_gib:
            file, sized = steps.project / "compose.yaml", f"\n  uploads: {{x-argosy: {{size: {uploads_gib}G}}}}\n"
            file.write_text(file.read_text().replace("\n  uploads:\n", sized))
        steps.found_cluster()
        with stage:
            stage.session.call(network_verbs.ENABLE(Mode.ROUTES, within=STEP_S), STEP_S + 10)
            stage.session.call(storage_verbs.ENABLE(devices=devices, within=STEP_S), STEP_S + 10)
            steps.deploy()
            post = steps.write_post()
        trust = ssl.create_default_context(cadata=steps.authority)
        blogs = [Blog(cluster.machines[name].address, trust) for name in machines.NAMES]
        yield Demo(cluster, stage.session, steps, blogs, post)


def make_leader(session: ClientSession, name: str) -> None:
    """Make a voter the leader, and wait until it is.  Only the leader acts on the request, so every voter gets it."""

    def leads() -> bool:
        if session.try_call(cluster_verbs.STATUS())["leader"] == name:
            return True
        for endpoint in session.endpoint.split(","):
            with closing(ClientSession(session.context, endpoint, session.timeout)) as voter:
                voter.try_call(cluster_verbs.TRANSFER(to=name))
        return False

    until(f"{name} as the leader", leads, STEP_S, 1.0)


def _device(stack: ExitStack, image: Path, size: int) -> str:
    with image.open("wb") as file:
        file.truncate(size)
    device = run("losetup", "--find", "--show", image)
    image.unlink()
    stack.callback(run, "losetup", "--detach", device)
    return device


def _add_data_disk(stack: ExitStack, cluster: machines.Cluster, name: str) -> None:
    machine = cluster.machines[name]
    disk, data = _device(stack, cluster.folder / "data", 4 * _GIB), machine.disk / "argosy"
    data.mkdir()
    run("mkfs.ext4", "-q", "-m0", "-Elazy_journal_init=1", disk)
    run("mount", "-o", "noinit_itable", disk, data)
    stack.callback(run, "umount", "--lazy", data)
    stack.callback(machine.power_off)
    (data / "lost+found").rmdir()
    for user in (machine, cluster.workstation):  # which reads the first host's context
        user.ok("mount", "-n", disk, str(data))
