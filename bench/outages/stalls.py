"""WordPress on replicated storage while its machines stall, beside Docker Swarm on the same machines.

Readers load the post through the ingress of each machine, and repeat no request.  Swarm runs idle containers, with a
manager on each machine; where Argosy's host process is paused, its engine is paused in a turn of its own.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from datetime import datetime
from functools import partial
from http.client import HTTPException
from statistics import median
from typing import NamedTuple

from docker.errors import NotFound

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import kv as kv_verbs
from actors.operator.verbs import storage as storage_verbs
from actors.operator.verbs.apps import app as app_verbs
from argosy.cli.demo.lab import cluster as machines
from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.stage import STEP_S
from argosy.cli.demo.wordpress.blog import Blog, Post
from argosy.cli.demo.wordpress.readers import Readers
from argosy.cli.demo.wordpress.steps import APP
from argosy.cli.session import ClientSession
from argosy_core.rules.cluster.leases import LEASE_S
from kernel.errors import ArgosyError

from ..blog import bases, make_leader, run, running
from ..lab import QUICK, Lab
from ..storage.machines import processes, send, stopped
from ..table import Row
from ..waiting import until

#: Seconds after a fault in which its late effects still count, and within which all must be well again.
AFTERMATH_S, RECOVERY_S = 10.0, 300.0
#: Patterns of command lines.
_HOST, _ENGINE = r".*python.* start --name=", r"(\S*/)?dockerd "
SWARM_LABEL = "com.docker.swarm.service.name"
#: The labels of each system's containers.
_LABELS = {"argosy": "argosy.unit", "swarm": SWARM_LABEL}
DATABASE, _WEB = "blog-db.service", "blog-web@1.service"
#: The unit whose machine loses power, and whether that machine leads.
_CUTS = ((_WEB, False), (_WEB, True), (DATABASE, False), (DATABASE, True))
#: Seconds within which a stateless unit must run again.
FAILOVER_S = 5.0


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
    with _site(lab, has_data_disks=True) as site:
        faults = _faults(site, is_quick=lab.effort.losses <= QUICK.losses)
        rows = [site.measure(fault) for fault in faults]
        site.start_swarm()
        for row, fault in zip(rows, faults, strict=True):
            if fault.peer is not None:
                row.peer = site.measure_swarm(fault.peer, fault.seconds)
        return rows


def power_cuts(lab: Lab) -> list[Row]:
    """A follower and the leader lose power under WordPress, until their containers run elsewhere."""
    with _site(lab, has_data_disks=False) as site:
        rows = [site.cut_power(unit, is_leader) for unit, is_leader in _CUTS]
        site.start_swarm()
        peer = site.cut_power_of_swarm()
        for row in rows:
            row.peer = f"Docker Swarm, without a volume: {peer:.1f} s"
        return rows


@contextmanager
def _site(lab: Lab, has_data_disks: bool) -> Iterator[Site]:
    with running(lab, has_data_disks=has_data_disks) as demo:
        hosts = [demo.cluster.machines[name] for name in machines.NAMES]
        yield Site(lab, demo.cluster, hosts, demo.session, demo.blogs, demo.post)


def _faults(site: Site, is_quick: bool) -> list[Fault]:
    home, minute = site.home_of(DATABASE), 20 if is_quick else 60
    others = [machine for machine in site.machines if machine is not home]
    loss, cut = partial(site.dropping, "numgen random mod 100 < 20"), partial(site.dropping, "")
    return [
        Fault("the database's host is paused", minute, *_pauses([home])),
        Fault("the two other hosts are paused", minute if is_quick else 300, *_pauses(others)),
        Fault("the database's data disk is frozen", 30, partial(_frozen, home)),
        Fault("syncs take 1 s on all voters", minute, site.slow_syncs),
        Fault("20 % of all packets are lost", minute, loss, loss, may_fail_requests=True),
        Fault("all machines are cut off from each other", 10, cut, cut, may_fail_requests=True),
    ]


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
    run("fsfreeze", "--freeze", folder)
    try:
        yield
    finally:
        run("fsfreeze", "--unfreeze", folder)


class Site(NamedTuple):
    """The blog, and the machines that serve it."""

    lab: Lab
    cluster: machines.Cluster
    machines: list[Machine]
    session: ClientSession
    blogs: list[Blog]
    post: Post

    def home_of(self, unit: str) -> Machine:
        return next(one for one in self.machines if _running(one, f"argosy.unit={unit}"))

    def starts(self, label: str) -> set[float]:
        """When each running container began, which also tells a restarted one from its previous run."""
        return {start for machine in self.machines if machine.is_on for start in _running(machine, label)}

    def endure(self, system: str, fault: Callable[[], AbstractContextManager[object]], seconds: float) -> int:
        """How many of a system's containers a fault ends."""
        before = self.starts(_LABELS[system])
        assert before, f"{system} has no containers"
        with fault():
            time.sleep(seconds)  # the measurement itself
        time.sleep(AFTERMATH_S)
        return len(before - self.starts(_LABELS[system]))

    def measure(self, fault: Fault) -> Row:
        self.await_health()
        with Readers(self.blogs, self.post) as readers:
            ended = self.endure("argosy", fault.begin, fault.seconds)
        failed, work = len(readers.failures), f"WordPress: {fault.what} for {fault.seconds:.0f} s"
        result = f"{ended} containers ended, {failed} of {readers.answers.total() + failed:,} requests failed"
        self.lab.say(f"{work}: {result}")
        goal = "none ends" if fault.may_fail_requests else "none ends, none fails"
        is_met = not ended and (fault.may_fail_requests or not failed)
        return Row(work, result, goal=goal, met=is_met, note="".join(readers.failures[:1]))

    def cut_power(self, unit: str, is_leader: bool) -> Row:
        work = f"WordPress: {'the leader' if is_leader else 'a follower'} loses power -> its {unit} runs elsewhere"
        if unit == DATABASE:
            return Row(work, f"{self._cut_once(unit, is_leader):.1f} s", note="the row storage-power has the goal")
        taken = sorted(self._cut_once(unit, is_leader) for _ in range(self.lab.effort.losses))
        result = f"{median(taken):.1f} s; {taken[0]:.1f} to {taken[-1]:.1f} s in {len(taken)} cuts"
        return Row(work, result, goal=f"all <= {FAILOVER_S:g} s", met=taken[-1] <= FAILOVER_S)

    def _cut_once(self, unit: str, is_leader: bool) -> float:
        self.await_health()
        victim = self.home_of(unit)
        leader = next(one.name for one in self.machines if (one is victim) == is_leader)
        if self.session.call(cluster_verbs.STATUS())["leader"] != leader:
            make_leader(self.session, leader)
            time.sleep(LEASE_S)  # a new leader has given all leases their full time
        seconds = self._failover_s(victim, f"argosy.unit={unit}")
        self.cluster.restore_power(victim.name)
        self.lab.say(f"{unit} has left {victim.name} after {seconds:.1f} s; {leader} was the leader")
        return seconds

    def _failover_s(self, victim: Machine, label: str) -> float:
        """By the engine's own record, so that polling adds nothing."""
        before = self.starts(label)
        victim.ok("ip", "link", "set", "eth0", "down")
        begun = time.time()
        self.cluster.cut_power(victim.name)
        until("a replacement", lambda: bool(self.starts(label) - before), RECOVERY_S, 2.0)
        return min(self.starts(label) - before) - begun

    def await_health(self) -> None:
        until("a healthy site", self._is_whole, RECOVERY_S, 1.0)

    def _is_whole(self) -> bool:
        with suppress(ArgosyError, OSError, HTTPException):
            instances = self.session.try_call(app_verbs.STATUS(APP), 5.0)["instances"]
            if any(row["health"] != "passing" for row in instances):
                return False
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
                stack.callback(send, machine, "TERM", "strace ")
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

    def start_swarm(self) -> None:
        """Three managers with two containers each."""
        first, *others = self.machines
        first.ok("docker", "swarm", "init", "--advertise-addr", first.address)
        token = first.ok("docker", "swarm", "join-token", "--quiet", "manager").strip()
        for machine in others:
            machine.ok("docker", "swarm", "join", "--token", token, first.address)
        for machine in self.machines:
            with closing(machine.engine()) as engine:
                engine.import_image_from_file(str(bases()["web"]), repository="localhost/idle")
        options = ("--detach", "--no-resolve-image", "--replicas=6", "--stop-grace-period=1s", "--name=idle")
        first.ok("docker", "service", "create", *options, "localhost/idle", "busybox", "sleep", "100000")

    def await_swarm(self) -> None:
        """Swarm moves nothing back by itself, so its containers are spread again."""
        first, label = self.machines[0], _LABELS["swarm"]
        nodes = partial(first.run, "docker", "node", "ls", "--format={{.Status}}")
        until("Swarm's machines", lambda: nodes().stdout.split() == ["Ready"] * 3, RECOVERY_S, 1.0)
        until("Swarm's containers", lambda: len(self.starts(label)) == 6, RECOVERY_S, 1.0)
        if not all(_running(machine, label) for machine in self.machines):
            for count in (0, 6):
                first.ok("docker", "service", "scale", "--detach", f"idle={count}")
                until("Swarm's containers", lambda: len(self.starts(label)) == count, RECOVERY_S, 1.0)  # noqa: B023

    def measure_swarm(self, fault: Callable[[], AbstractContextManager[object]], seconds: float) -> str:
        self.await_swarm()
        result = f"Docker Swarm: {self.endure('swarm', fault, seconds)} of 6 ended"
        self.lab.say(result)
        return result

    def cut_power_of_swarm(self) -> float:
        self.await_swarm()
        return self._failover_s(self.machines[-1], _LABELS["swarm"])


def _running(machine: Machine, label: str) -> list[float]:
    """The times at which the running containers with a label have started."""
    starts = []
    with closing(machine.engine()) as engine:
        for one in engine.containers(filters={"label": label}):
            with suppress(NotFound):
                starts.append(datetime.fromisoformat(engine.inspect_container(one)["State"]["StartedAt"]).timestamp())
    return starts
