"""A cluster of the previous release, installed from its wheel on this Python, changes its version by slot.

Its launcher stays that of the previous release. A host reports the version of its slot whatever code it runs, so the
tests look at the shims that the hosts start.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from argosy.cli.demo.traffic import Traffic
from argosy.packages import PACKAGES
from argosy_core.rules.version import VERSION

from ...host_logs import HOST_LOGS
from ...previous import PREVIOUS, previous_on_this_python, unpack_previous, version_of
from ...test_tidy import ROOT
from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, environment, output_of, port_offset
from ..ingress.clients import get, needs_haproxy
from ..ingress.test_cluster import await_instances, ports, unit_file

pytestmark = [needs_haproxy, pytest.mark.timeout(1800)]

#: A second copy finds the lock taken, and leaves a file.
EXCLUSIVE = """[Service]
ExecStart=/bin/sh -c 'flock -n -E 99 {0}/lock sleep infinity; [ $$? != 99 ] || touch {0}/twice'
[X-Argosy]
OnPartition=stop
"""
PROBE = f"[Service]\nExecStart=/bin/sleep infinity\n[X-Fleet]\nGlobal=true\n[X-Argosy]\n{STAYS}\n"
PLAN = ("--waves=100", "--soak=1s")
OLD_SHIM, NEW_SHIM = "runners/shim", "argosy/drivers/shim"


class SlotCluster(Cluster):
    """Three voters with slots, whose installation is the previous release."""

    def __init__(self, folder: Path, offset: int) -> None:
        super().__init__(folder, offset)
        self.installation = previous_on_this_python().parent
        (self.libraries,) = self.installation.glob("lib/python3*/site-packages")
        self.key = str(folder / "signing.key")
        HOST_LOGS.excuse(self.installation)

    def by_previous(self, *words: str) -> str:
        variables = environment(self.home, PYTHONPATH="", DOCKER_HOST=f"unix://{self.home}/no-engine")
        context = {"ARGOSY_CONTEXT": str(self.context)} if self.context.exists() else {}
        command = [self.installation / "bin/argosy", f"--timeout={PATIENCE_S:g}", *words]
        return output_of(
            subprocess.run(command, env=variables | context, cwd=self.home, capture_output=True, text=True, check=False)
        )

    def up(self) -> None:
        place = ("--dir", str(self.dir), "--port-offset", str(self.offset))
        self.by_previous("up", "--machines=3", "--slots", *place, "--detach", "--no-default")
        for log in self.dir.glob("m*/host.log"):
            HOST_LOGS.follow(log)
        public = self.by_previous("release", "keygen", self.key).strip()
        self.by_previous("release", "trust", "--public", public, "--key", self.key)
        self.by_previous("release", "policy", "--commit-after=2s")

    def publish(self, run, tree: Path, version: str, sequence: int) -> None:
        """``run`` is the client that builds the release."""
        file = str(self.home / f"{version}.release")
        run("release", "build", str(tree), file, f"--version={version}", f"--sequence={sequence}")
        run("release", "sign", file, "--key", self.key)
        run("release", "publish", file)

    def await_release(self, version: str) -> None:
        def is_over() -> bool:
            rows = self.ask("release.status")["machines"]
            if failed := [row for row in rows if row["failed"] and row["version"] != version]:
                pytest.fail(f"{failed}\n{self.host_logs()}")
            is_free = not self.ask("lock.status")[0]["holders"]
            return is_free and [row["version"] for row in rows] == [version] * 3

        wait_until(f"every machine to run {version}", is_over, 5 * PATIENCE_S, look_s=0.5)
        self.await_whole()

    def assert_runs(self, version: str, root: str, shim: str) -> None:
        """``root`` is the folder of each host's code. It may be relative to the host's data directory."""
        wait_until(f"Argosy {version}", lambda: {row["argosy"] for row in self.ask("machine.list")} == {version})
        self.submit("probe", PROBE)
        self.start("probe")

        def pids() -> dict[str, int] | None:
            found = {row["machine"]: row["pid_or_container"] for row in self.rows("probe") if row["sub"] == "running"}
            return found if len(found) == self.machines else None

        started = {machine: command_of_parent(pid) for machine, pid in wait_until("the probes", pids).items()}
        self.destroy("probe")
        for machine in self.names():
            assert str(self.dir / machine / root / shim) in started[machine]


def command_of_parent(pid: int) -> str:
    parent = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[1]
    return Path(f"/proc/{parent}/cmdline").read_text()


@contextmanager
def visited(cluster: SlotCluster) -> Iterator[None]:
    """A machine stops its ingress for its update, so a visitor tries the next one, but only if a connection fails."""
    errors = []

    def page(port: int) -> dict[str, str]:
        reply = get(port, "shop.test")
        if reply.status != 200:
            errors.append(reply)
            raise ValueError(reply)
        return {"unit": reply.seen["name"]}

    traffic = Traffic(ports(cluster), page)
    traffic.start()
    try:
        yield
        before = traffic.good
        wait_until("further pages", lambda: traffic.good > before + 10)
    finally:
        traffic.stop()
    print(f"{traffic.good} pages, the slowest in {traffic.slowest_s:.1f} s")
    assert not errors and not traffic.failed, traffic.last_error


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[SlotCluster]:
    with port_offset() as offset:
        made = SlotCluster(tmp_path, offset)
        try:
            made.up()
            yield made
        finally:
            made.down()


def this_tree(cluster: SlotCluster) -> Path:
    """Return a tree with this version, and with the libraries for which those of the installation do not suffice."""
    tree = cluster.home / "new"
    for package in PACKAGES:
        shutil.copytree(ROOT / package, tree / package, ignore=shutil.ignore_patterns("__pycache__"))
    lacking = []
    for wanted in map(Requirement, tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]):
        found = metadata.distributions(name=wanted.name, path=[str(cluster.libraries)])
        if not any(one.version in wanted.specifier for one in found):
            lacking.append(f"{wanted.name}=={metadata.version(wanted.name)}")
    if lacking:
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"]
        subprocess.run([*pip, "--target", tree, *lacking], check=True)
    return tree


def previous_tree(cluster: SlotCluster) -> Path:
    packages = "actors argosy brain cli fleet gateway host kernel metrics runners transport".split()
    return unpack_previous(cluster.home / "old", PREVIOUS, "pyproject.toml", *packages)


def test_a_cluster_is_upgraded_and_rolled_back_under_load(cluster: SlotCluster) -> None:
    old = previous_tree(cluster)
    cluster.publish(cluster.by_previous, old, "old", 1)
    cluster.by_previous("release", "rollout", "old", *PLAN)
    cluster.await_release("old")
    cluster.submit("shop@", unit_file("shop.test,tls=none"))
    cluster.submit("only", EXCLUSIVE.format(cluster.home))
    cluster.by_previous("ingress", "enable")
    cluster.start("shop@1", "shop@2", "only")
    await_instances(cluster, "shop.test", 2)

    cluster.publish(cluster.ok, this_tree(cluster), "new", 2)
    refused = cluster.argosy("release", "rollout", "new", *PLAN)
    assert refused.returncode == 1 and "needs Python 3.15" in refused.stderr
    with visited(cluster), cluster.writer("/during") as writer:
        cluster.by_previous("release", "rollout", "new", *PLAN)
        cluster.await_release("new")
        cluster.assert_runs(VERSION, "slots/B", NEW_SHIM)
        wait_until("the exclusive unit", lambda: cluster.row("only")["sub"] == "running")

        cluster.ok("release", "rollback", "--all")
        cluster.await_release("old")
        cluster.assert_runs(version_of(old), "slots/A", OLD_SHIM)
        wait_until("the exclusive unit", lambda: cluster.row("only")["sub"] == "running")
        writer.await_more(10)
    assert not (cluster.home / "twice").exists()
    cluster.assert_kept(writer, "/during")


def test_a_release_that_the_previous_client_has_built_fails_its_trial(cluster: SlotCluster) -> None:
    """It lacks the entry files, so the launcher finds ``cli.main`` in its own installation."""
    cluster.publish(cluster.by_previous, this_tree(cluster), "new", 1)
    cluster.by_previous("release", "rollout", "new", *PLAN)

    def outcome() -> dict | None:
        status = cluster.ask("release.status")
        is_taken = all(row["version"] == "new" for row in status["machines"])
        return status if is_taken or status.get("halted") else None

    status = wait_until("the end of the rollout", outcome, 5 * PATIENCE_S, look_s=0.5)
    assert status["halted"] and "new" not in {row["version"] for row in status["machines"]}
    assert sum(bool(row["failed"]) for row in status["machines"]) == 1
    cluster.await_whole()
    cluster.assert_runs(version_of(previous_tree(cluster)), str(cluster.libraries), OLD_SHIM)
