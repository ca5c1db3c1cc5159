"""Every command in README.md and docs/ is run as it stands there, on machines that have nothing but Argosy.

A block of commands is marked ``console``.  The prompt says where a command runs: ``$`` is the reader's own machine,
``alpha#`` is root on the host alpha.  A command with the comment "until Ctrl-C" or "in another terminal" stays open, and
so does ``argosy start``, which ``systemctl`` ends and starts again.  ``ID.SECRET.DIGEST`` stands for the join token that
was printed last.  All machines see the same home directory: what a reader copies is there, and so is each
``ini`` block that begins with its path in a comment.

A block that follows the line ``<!-- tested by PATH -->`` is left to that test.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path

import pytest

from ...manual import PAGES, READER, ROOT, Command, commands
from ...waiting import wait_until
from .. import engine
from ..cluster import argosy_command, environment
from ..namespaces import Network, missing

before_merge = pytest.mark.slow("It adds little to the merge check.")
#: Commands that are not run here, by their beginning, and why.
ELSEWHERE = {
    "make demo": "tests/real/install/test_demo.py plays it",
    "sudo make demo APP=wordpress": "tests/real/install/test_wordpress.py plays it",
    "make test": "this is one of its tests",
    "argosy app deploy shop-2": "needs a release that fails: tests/real/storage/test_worst_day.py",
    "argosy app rollback shop --data": "needs replicated storage: tests/real/storage/test_worst_day.py",
    "argosy ingress enable --acme": "needs an ACME server: tests/real/ingress/test_certificates.py",
    "argosy release": "needs a system image: tests/real/updates/test_release_commands.py",
    "argosy notify": "needs a recipient: tests/real/operating/test_notifications.py",
    "argosy os build": "needs Debian packages and some minutes: tests/os builds an image",
    "argosy os install": "needs a disk: tests/os/test_install.py",
    "argosy cluster user-data --bootstrap": "needs a machine that boots: tests/os/fleet.py",
    "ssh debian@": "needs a machine that boots: tests/os/fleet.py",
    "argosy machine add": "needs machines with sshd: tests/real/install/test_debian_package.py",
    "pipx install": "tests/real/stock/test_tutorial.py runs it",
    **dict.fromkeys(
        ("argosy cluster upgrade", "argosy machine reboot", "argosy machine updates"),
        "needs machines that boot: tests/real/stock/test_upgrades.py",
    ),
    "etcdctl role add argosy": "needs an etcd with users: tests/real/external_store/test_etcd_client.py",
    "etcdctl user add argosy": "needs an etcd with users: tests/real/external_store/test_etcd_client.py",
    'curl -H "Authorization: Bearer $ARGOSY_TOKEN"': "runs inside a unit: tests/real/security/test_unit_identity.py",
}
#: Pages that assume a local cluster.
WITH_CLUSTER = {
    "ci.md",
    "compatibility.md",
    "deploying-units.md",
    "domains.md",
    "locks.md",
    "scheduling.md",
    "troubleshooting.md",
}
#: Pages that go on with the cluster of by-hand.md, in this order.
RUNBOOKS = [ROOT / "docs" / "guides" / name for name in ("machines.md", "recovery.md")]
#: The page that the merge check runs.  `make test-all` runs all.
TOUR = ROOT / "docs" / "start" / "tour.md"
#: The page whose commands ``test_wordpress.py`` runs, on the machines of the demo.
WORDPRESS = ROOT / "docs" / "start" / "wordpress.md"
#: It needs Ceph: tests/real/mounts/test_rescue.py runs its script.
STORAGE = ROOT / "docs" / "reference" / "storage.md"
#: Starts an engine at Docker's usual socket, with a stand-in for the image that the tutorial would download.
ENGINE = """
import os, signal
from tests.real.engine import IMAGE, EngineHere

engine = EngineHere()
engine.start()
engine.make_image()
engine.client().tag(IMAGE, "busybox", "1.37")
os.symlink(engine.url.removeprefix("unix://"), "/run/docker.sock")
print("the engine is up", flush=True)
signal.pause()
"""
HOSTS = ("alpha", "bravo", "charlie", "delta", "echo")
TOKEN = re.compile(r"[\w-]+\.[\w-]+\.[0-9a-f]{64}")
#: Seconds that one command may take.
COMMAND_S = 150.0


def elsewhere(command: Command) -> str:
    """Why a command is not run here; empty if it is."""
    return next((why for start, why in ELSEWHERE.items() if command.text.startswith(start)), command.tested_by)


@dataclass
class Machines:
    """The reader's machine and hosts: each has its own network, processes, name and ``/var/lib/argosy``."""

    folder: Path
    network: Network
    running: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)
    open: list[subprocess.Popen[bytes]] = field(default_factory=list)
    hosts: dict[str, tuple[Command, subprocess.Popen[bytes]]] = field(default_factory=dict)
    token: str = ""

    def boot(self, name: str, with_cgroups: bool = False) -> None:
        """Power a machine on; ``ip netns exec`` gives it its own ``/sys``, which has no control groups."""
        disk = self.folder / "disks" / name
        disk.mkdir(parents=True, exist_ok=True)
        setup = (
            f"hostname {name} && mount -t tmpfs lib /var/lib && mkdir /var/lib/argosy && mount --bind {disk} /var/lib/argosy "
            "&& mount -t tmpfs run /run && echo up && exec sleep infinity"
        )
        separate = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--uts", "--mount"]
        enter = (
            ["nsenter", f"--net=/run/netns/{self.network.space(name)}"] if with_cgroups else self.network.command(name)
        )
        machine = subprocess.Popen([*enter, *separate, "sh", "-c", setup], stdout=subprocess.PIPE)
        self.running[name] = machine
        assert machine.stdout is not None
        with machine.stdout as said:
            assert said.readline() == b"up\n"

    def start_engine(self, name: str) -> None:
        """Switch a machine on that has a Docker Engine; the engine and its files end with the machine."""
        self.boot(name, with_cgroups=True)
        log = self.folder / "engine.log"
        program = shlex.join(["env", "TMPDIR=/run", f"PYTHONPATH={ROOT}", sys.executable, "-c", ENGINE])
        process = self.start(name, program, log)
        self.open.append(process)
        wait_until("the engine to start", lambda: process.poll() is not None or "the engine is up" in log.read_text())
        assert process.poll() is None, log.read_text()

    def save_files(self, page: Path) -> None:
        """Write the files that a page tells the reader to save."""
        for text, name in re.findall(r"^```ini\n(# (\S+)\n.*?)^```", page.read_text(), re.M | re.S):
            path = self.folder / "home" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    def power_off(self, name: str) -> None:
        """Kill all processes of a machine at once; its disk remains."""
        machine = self.running.pop(name)
        machine.kill()
        machine.wait()

    def start(self, name: str, text: str, log: Path) -> subprocess.Popen[bytes]:
        """Start a command on a machine."""
        if name not in self.running:
            self.boot(name)
        children = Path(f"/proc/{self.running[name].pid}/task/{self.running[name].pid}/children")
        inside = ["nsenter", "-t", children.read_text().split()[0], "--pid", "--net", "--uts", "--mount"]
        home = self.folder / "home"
        home.mkdir(exist_ok=True)
        if not (home / "examples").exists():
            (home / "examples").symlink_to(ROOT / "examples")
        path = f"{Path(argosy_command()).parent}:{os.environ['PATH']}"
        with log.open("wb") as output:
            return subprocess.Popen(
                [*inside, "bash", "-c", f"cd {home} && {text}"],
                env=environment(home, PATH=path, HOME=str(home), TERM="dumb"),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    def run(self, command: Command) -> None:
        """Run one command as the page has it; it must succeed."""
        if command.text == "poweroff":
            self.power_off(command.machine)
            wait_until(f"the loss of {command.machine} to be noticed", lambda: self._is_missed(command.machine))
            return
        if command.text.startswith("argosy machine remove"):  # an election also looks like a lost quorum
            wait_until("a lost machine", lambda: " lost " in self._said(command.machine, "argosy machine list"))
        if command.text.startswith("systemctl"):
            started, host = self.hosts[command.machine]
            if "stop" in command.text:
                os.killpg(host.pid, signal.SIGTERM)
                host.wait(COMMAND_S)  # the shell; the host prepares its restart first
                wait_until("the host to end", lambda: not self._said(command.machine, "pgrep -f '[a]rgosy start'"))
            else:
                self.run(started)
            return
        log = self.folder / f"{command.machine}-{command.line}.log"
        process = self.start(command.machine, command.text.replace("ID.SECRET.DIGEST", self.token), log)
        if command.stays_open:
            self.open.append(process)
            if command.text.startswith("argosy start"):
                self.hosts[command.machine] = command, process
                wait_until(f"{command.machine} to be ready: {log.read_text()}", lambda: self._is_ready(command.machine))
            return
        try:
            status = process.wait(COMMAND_S)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            status = -1
        said = log.read_text(errors="replace")
        assert status == command.status, f"line {command.line}: {command.text}: exit status {status}: {said}"
        if (token := TOKEN.search(said)) is not None:
            self.token = token[0]

    def _is_ready(self, name: str) -> bool:
        return bool(re.search(rf"^{name} .* ready ", self._said(name, "argosy --timeout 5 machine list"), re.M))

    def _is_missed(self, name: str) -> bool:
        """Whether a running host lists the machine as lost or has no quorum, or no host is left."""
        others = [other for other in self.hosts if other in self.running]
        said = self._said(others[0], "argosy --timeout 5 machine list; argosy cluster status") if others else ""
        return not others or bool(re.search(rf"^{name} .* lost |NO QUORUM", said, re.M))

    def _said(self, name: str, text: str) -> str:
        log = self.folder / "poll.log"
        self.start(name, text, log).wait(COMMAND_S)
        return log.read_text(errors="replace")

    def close(self) -> None:
        """Stop all machines."""
        for name in list(self.running):
            self.power_off(name)
        for process in self.open:
            process.wait()


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    if reason := missing():
        pytest.skip(reason)
    network = Network([*HOSTS, READER], "10.0.0")
    made = Machines(tmp_path, network)
    try:
        network.open()
        yield made
    finally:
        made.close()
        network.close()


@pytest.mark.parametrize(
    "page",
    [page for page in PAGES if page not in (WORDPRESS, STORAGE, *RUNBOOKS) and not all(map(elsewhere, commands(page)))],
    ids=lambda page: page.name,
)
def test_every_command_of_a_page_works(machines: Machines, page: Path) -> None:
    """They run in order, as a reader types them."""
    if page.name in WITH_CLUSTER:
        machines.run(Command(0, READER, "argosy up --machines 3 --detach"))
    elif page.name == "workstation.md":
        machines.run(Command(0, "alpha", "argosy start --data-dir /var/lib/argosy --bootstrap"))
    elif page.name == "tutorial-units.md":
        if reason := engine.missing():
            pytest.skip(reason)
        machines.start_engine(READER)
    machines.save_files(page)
    pages = [page, *RUNBOOKS] if page.name == "by-hand.md" else [page]
    for command in chain.from_iterable(map(commands, pages)):
        if "snapshot save store.snap" in command.text:  # the recovered cluster should have units
            start = "argosy unit submit examples/hello/hello@.service && argosy unit start 'hello@{1..3}'"
            machines.run(Command(0, "alpha", start))
        if not elsewhere(command):
            machines.run(command)


def test_installing_by_hand_ends_with_a_clean_doctor(machines: Machines) -> None:
    """Missing precautions leave the exit status at 0, so only the output shows them."""
    *steps, last = commands(ROOT / "docs" / "advanced" / "by-hand.md")
    for command in steps:
        machines.run(command)
    assert last.text.startswith("argosy doctor")
    wait_until("a clean report", lambda: machines._said(last.machine, last.text).endswith("\nno problems\n"))


@before_merge
def test_no_exception_outlives_its_command() -> None:
    """Each entry must match a command on some page."""
    reasons = {elsewhere(command) for page in PAGES for command in commands(page)}
    assert not set(ELSEWHERE.values()) - reasons


@before_merge
def test_the_unit_file_in_the_tour_is_the_example() -> None:
    """It is shown, and submitted from the folder of examples."""
    assert (ROOT / "examples" / "hello" / "hello@.service").read_text() in TOUR.read_text()
