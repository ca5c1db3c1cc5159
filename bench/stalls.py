"""WordPress on replicated storage while its machines stall, beside Docker Swarm on the same machines.

Readers load the post through the ingress of each machine, and repeat no request.  Swarm runs idle containers, with a
manager on each machine; where Argosy's host process is paused, its engine is paused in a turn of its own.
"""

from __future__ import annotations

import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from actors.operator.verbs import kv as kv_verbs
from actors.operator.verbs import storage as storage_verbs
from cli import examples
from cli.demo import base_images
from cli.demo.lab import cluster as machines
from cli.demo.lab.machine import Machine
from cli.demo.lab.network import in_network
from cli.demo.stage import STEP_S, Stage
from cli.demo.wordpress.blog import Blog, Post
from cli.demo.wordpress.readers import Readers
from cli.demo.wordpress.steps import SERVICES, STORAGE_BYTES, Steps, packages_of
from cli.session import ClientSession
from kernel.errors import ArgosyError

from .lab import QUICK, Lab, MissingError
from .storage.machines import processes, stopped
from .table import Row
from .waiting import until

#: Seconds after a fault in which its late effects still count, and within which all must be well again.
AFTERMATH_S, RECOVERY_S = 10.0, 300.0
#: Patterns of command lines.
_HOST, _ENGINE = r".*python.* start --name=", r"(\S*/)?dockerd "
#: The labels of each system's containers.
_LABELS = {"argosy": "argosy.unit", "swarm": "com.docker.swarm.service.name"}


class Fault(NamedTuple):
    """``peer``: the same for Swarm, if that has a counterpart."""

    what: str
    seconds: float
    begin: Callable[[], AbstractContextManager[object]]
    peer: Callable[[], AbstractContextManager[object]] | None = None
    may_fail_requests: bool = False


def stalls(lab: Lab) -> list[Row]:
    """Paused hosts, frozen and slow disks, packet loss and a partition under WordPress."""
    lab.need("strace")
    if reason := machines.missing() or machines.missing_for_storage():
        raise MissingError(reason)
    with _blog(lab) as site:
        home, share = site.home_of_database(), 1 / 4 if lab.effort.rounds <= QUICK.rounds else 1
        others = [machine for machine in site.machines if machine is not home]
        loss, cut = partial(site.dropping, "numgen random mod 100 < 20"), partial(site.dropping, "")
        faults = [
            Fault("the database's host is paused", 60 * share, *_pauses([home])),
            Fault("the two other hosts are paused", 300 * share**2, *_pauses(others)),
            Fault("the database's data disk is frozen", 30 * share**0.5, partial(_frozen, home)),
            Fault("syncs take 1 s on all voters", 60 * share, site.slow_syncs),
            Fault("20 % of all packets are lost", 60 * share, loss, loss, may_fail_requests=True),
            Fault("all machines are cut off from each other", 10, cut, cut, may_fail_requests=True),
        ]
        rows = [site.measure(fault) for fault in faults]
        with site.swarm():
            for row, fault in zip(rows, faults, strict=True):
                if fault.peer is not None:
                    row.peer = f"Docker Swarm: {site.endure('swarm', fault.peer, fault.seconds)} of 6 ended"
        return rows


def _pauses(victims: Sequence[Machine]) -> list[Callable[[], AbstractContextManager[object]]]:
    @contextmanager
    def paused(pattern: str) -> Iterator[None]:
        with ExitStack() as stack:
            for machine in victims:
                assert processes(machine, pattern), f"{machine.name} has no process like {pattern}"
                stack.enter_context(stopped(machine, pattern))
            yield

    return [partial(paused, _HOST), partial(paused, _ENGINE)]


@contextmanager
def _frozen(machine: Machine) -> Iterator[None]:
    folder = machine.disk / "argosy"
    assert folder.is_mount()
    _run("fsfreeze", "--freeze", folder)
    try:
        yield
    finally:
        _run("fsfreeze", "--unfreeze", folder)


class _Site(NamedTuple):
    """The blog, and the machines that serve it."""

    lab: Lab
    machines: list[Machine]
    session: ClientSession
    blogs: list[Blog]
    post: Post

    def home_of_database(self) -> Machine:
        return next(one for one in self.machines if _running(one, "argosy.unit=blog-db.service"))

    def _containers(self, system: str) -> set[str]:
        return {container for machine in self.machines for container in _running(machine, _LABELS[system])}

    def endure(self, system: str, fault: Callable[[], AbstractContextManager[object]], seconds: float) -> int:
        """How many of a system's containers a fault ends."""
        before = self._containers(system)
        with fault():
            time.sleep(seconds)  # the measurement itself
        time.sleep(AFTERMATH_S)
        return len(before - self._containers(system))

    def measure(self, fault: Fault) -> Row:
        until("a healthy site", self._is_whole, RECOVERY_S, 1.0)
        with Readers(self.blogs, self.post) as readers:
            ended = self.endure("argosy", fault.begin, fault.seconds)
        failed, work = len(readers.failures), f"WordPress: {fault.what} for {fault.seconds:.0f} s"
        result = f"{ended} containers ended, {failed} of {readers.answers.total() + failed:,} requests failed"
        self.lab.say(f"{work}: {result}")
        goal = "none ends" if fault.may_fail_requests else "none ends, none fails"
        is_met = not ended and (fault.may_fail_requests or not failed)
        return Row(work, result, goal=goal, met=is_met, note="".join(readers.failures[:1]))

    def _is_whole(self) -> bool:
        with suppress(ArgosyError, OSError):
            is_healthy = self.session.try_call(storage_verbs.STATUS(), 5.0)["state"] == "healthy"
            return is_healthy and all(blog.read_page(self.post) for blog in self.blogs)
        return False

    @contextmanager
    def dropping(self, condition: str) -> Iterator[None]:
        """Packets between the machines are dropped; those of the readers are not."""
        chain = "add table ip fault; add chain ip fault in { type filter hook prerouting priority -500; }"
        cards = ", ".join(
            (one.process / "root/sys/class/net/eth0/address").read_text().strip() for one in self.machines
        )
        with ExitStack() as stack:
            for machine in self.machines:
                machine.ok("nft", f"{chain}; add rule ip fault in ether saddr {{ {cards} }} {condition} drop")
                stack.callback(machine.ok, "nft", "delete table ip fault")
            yield

    @contextmanager
    def slow_syncs(self) -> Iterator[None]:
        """The threads of the hosts wait after each sync, and a client keeps writing to the store."""
        delay = ("-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", "inject=all:delay_exit=1000000")
        with ExitStack() as stack:
            for machine in self.machines:
                (host,) = processes(machine, _HOST)
                threads = [f"--attach={task.name}" for task in (host / "task").iterdir() if task.name != host.name]
                stack.callback(machine.spawn("strace", *delay, *threads).wait)
                stack.callback(lambda one=machine: one.run("kill", *(p.name for p in processes(one, "strace "))))  # type: ignore[misc]
            is_over: list[bool] = []
            writer = stack.enter_context(ThreadPoolExecutor(1)).submit(self._write_until, is_over)
            try:
                yield
            finally:
                is_over.append(True)
            taken = writer.result()
            self.lab.say(f"{len(taken)} writes took {min(taken):.1f} to {max(taken):.1f} s")
            assert max(taken) >= 1.0, "the syncs were not slowed down"

    def _write_until(self, is_over: list[bool]) -> list[float]:
        taken = []
        while not is_over:
            begun = time.monotonic()
            self.session.try_call(kv_verbs.PUT(key="/bench/stalls", value=b""), STEP_S)
            taken.append(time.monotonic() - begun)
        return taken

    @contextmanager
    def swarm(self) -> Iterator[None]:
        """Three managers with two containers each."""
        first, *others = self.machines
        first.ok("docker", "swarm", "init", "--advertise-addr", first.address)
        token = first.ok("docker", "swarm", "join-token", "--quiet", "manager").strip()
        for machine in others:
            machine.ok("docker", "swarm", "join", "--token", token, first.address)
        for machine in self.machines:
            with closing(machine.engine()) as engine:
                engine.import_image_from_file(str(_bases()["web"]), repository="localhost/idle")
        options = ("--detach", "--no-resolve-image", "--replicas=6", "--stop-grace-period=1s", "--name=idle")
        first.ok("docker", "service", "create", *options, "localhost/idle", "busybox", "sleep", "100000")
        until("Swarm's containers", lambda: len(self._containers("swarm")) == 6, RECOVERY_S, 1.0)
        yield


def _running(machine: Machine, label: str) -> list[str]:
    with closing(machine.engine()) as engine:
        return [one["Id"] for one in engine.containers(filters={"label": label})]


def _run(*words: str | Path) -> str:
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()


def _bases() -> dict[str, Path]:
    return {name: base_images.archive(packages_of(examples.folder() / "wordpress" / name)) for name in SERVICES}


def _device(stack: ExitStack, image: Path, size: int) -> str:
    with image.open("wb") as file:
        file.truncate(size)
    device = _run("losetup", "--find", "--show", image)
    image.unlink()
    stack.callback(_run, "losetup", "--detach", device)
    return device


@contextmanager
def _blog(lab: Lab) -> Iterator[_Site]:
    """The demo's machines, each with one device for Argosy's data and another for Ceph's."""
    folder, bases = lab.folder / "stalls", _bases()  # the machines have no route to the packages
    folder.mkdir()
    cluster = machines.Cluster(folder)
    hosts = [cluster.machines[name] for name in machines.NAMES]
    with ExitStack() as stack:
        stack.callback(cluster.remove)
        cluster.power_on()
        devices = {}
        for machine in hosts:
            disk, data = _device(stack, folder / "data", 4 * 1024**3), machine.disk / "argosy"
            devices[machine.name] = _device(stack, folder / "ceph", STORAGE_BYTES)
            data.mkdir()
            _run("mkfs.ext4", "-q", "-m0", "-Elazy_journal_init=1", disk)
            _run("mount", "-o", "noinit_itable", disk, data)
            stack.callback(_run, "umount", "--lazy", data)
            stack.callback(machine.power_off)
            (data / "lost+found").rmdir()
            machine.ok("mount", "-n", disk, str(data))
        stack.callback(cluster.save_logs)
        stack.enter_context(in_network(cluster.workstation.process))
        stage = Stage(ClientSession(str(cluster.context), cluster.endpoints, STEP_S))
        steps = Steps(stage, cluster)
        steps.prepare(examples.folder() / "wordpress", bases)
        steps.found_cluster()
        with stage:
            stage.session.call(storage_verbs.ENABLE(devices=devices, within=STEP_S), STEP_S + 10)
            steps.deploy()
            post = steps.write_post()
        trust = ssl.create_default_context(cadata=steps.authority)
        yield _Site(lab, hosts, stage.session, [Blog(machine.address, trust) for machine in hosts], post)
