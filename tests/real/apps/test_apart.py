"""Applications stay apart with real Docker: names in a shared network, a clone's logs, and seals through restarts.

The machine begins with Argosy 0.5.0 and is upgraded, so that it also has containers which that version has started.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from argosy.cli.demo.lab.network import in_network

from ...previous import FORMAT_0_5, install_previous
from ...waiting import wait_until
from ..cluster import run_argosy
from ..network.site import Site, missing, running_site
from .billing import app
from .project import Project

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """One machine, on which version 0.5.0 has started ``one``, ``shop`` and its clone ``old``."""
    folder = tmp_path_factory.mktemp("apart")
    with ExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYTHONPATH", str(install_previous(folder / "previous", FORMAT_0_5)))
            site = stack.enter_context(running_site(folder, 1, 0))
            Project(site, "neighbour", "one").deploy()
            Project(site, "mailer", "shop").deploy()
            app(site, "clone", "shop", "old")
            assert [row["argosy"] for row in site.json("machine", "list")] == ["0.5.0"]
        before = site.container("old-web")
        site.kill(1)
        site.start(1)
        wait_until(
            "the upgrade", lambda: [row["argosy"] for row in site.rows("machine", "list")] not in ([], ["0.5.0"])
        )
        Project(site, "neighbour", "two").deploy()
        assert site.container("old-web") == before
        yield site


class Relay:
    """Stands for the machine's mail relay.  The containers of the project ``mailer`` send it their unit's name."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self.senders: set[str] = set()

    def await_mail(self) -> None:
        """Read what has arrived, until production has sent several more messages."""
        self._read()
        received = []

        def has_enough() -> bool:
            received.extend(self._read())
            return received.count("shop-web.service") >= 3

        wait_until("mail from production", has_enough)

    def _read(self) -> list[str]:
        senders = []
        with suppress(BlockingIOError):
            while True:
                with self._listener.accept()[0] as connection, suppress(OSError):
                    connection.settimeout(5)
                    senders += connection.recv(100).decode().split()
        self.senders.update(senders)
        return senders


@pytest.fixture
def relay(site: Site) -> Iterator[Relay]:
    with in_network(site[1].process):
        listener = socket.create_server(("", 25), backlog=1024)
    with listener:
        listener.setblocking(False)
        yield Relay(listener)


def holder_and_container(site: Site, clone: str) -> list[str]:
    holder = site[1].ok("docker", "ps", "-qf", f"label=argosy.holds={clone}-web.service").strip()
    return [holder, site.container(f"{clone}-web")[1]]


def await_next_run(site: Site, clone: str, last_start: str) -> None:
    def rounds() -> int:
        return len(site.inside(f"{clone}-web", "cat", "/tmp/rounds").stdout)

    wait_until("a new run", lambda: site.start_of(f"{clone}-web") != last_start)
    earlier_rounds = rounds()
    wait_until("its attempts", lambda: rounds() > earlier_rounds + 1)


def restart_docker(site: Site) -> None:
    machine = site[1]
    pid = machine.ok("cat", "/run/docker.pid").strip()
    words = machine.ok("cat", f"/proc/{pid}/cmdline").split("\0")[:-1]
    variables = machine.ok("cat", f"/proc/{pid}/environ").split("\0")[:-1]
    machine.ok("kill", pid)
    wait_until("Docker has ended", lambda: machine.run("test", "-e", f"/proc/{pid}/exe").returncode)
    machine.spawn("env", "-i", *variables, *words, log="engine")
    wait_until("Docker answers", lambda: not machine.run("docker", "ps").returncode)


def test_each_application_reaches_its_own_database_in_a_shared_network(site: Site) -> None:
    script = "for name in db db db db db db db db tasks.db db.proxy; do probe get $name 80; done"
    for name in ("one", "two"):
        answers = site.inside(f"{name}-app", "sh", "-c", script).stdout.splitlines()
        assert [line.split()[0] for line in answers] == [name] * 10
        assert site.inside(f"{name}-app", "nslookup", "-type=a", "db.internal").stdout.count("Name:") == 1
    assert site.inside("one-app", "probe", "get", "db.two.internal", "80").stdout.startswith("two")
    assert "in the network proxy" in Project(site, "neighbour", "three").run(1, "plan")
    assert "shared-names/proxy" in site.argosy("doctor", "--json").stdout


def test_a_clone_does_not_show_the_log_of_a_removed_application(site: Site) -> None:
    payroll = Project(site, "mailer", "payroll")
    payroll.deploy()
    payroll.await_log("web", "started for payroll")
    app(site, "remove", "payroll", "--volumes", "--secrets")
    site.ok("access", "grant", "ci", "--role", "operator", "--app", "shop", "--out", "ci.toml")

    def as_operator(*words: str) -> str:
        done = run_argosy(site.folder, "--context", "ci.toml", *words, before=site.operator)
        assert done.returncode == 0, done.stderr
        return done.stdout

    as_operator("app", "clone", "shop", "payroll")
    wait_until("its own line", lambda: "started for shop" in as_operator("app", "logs", "payroll", "--all"))
    for words in (("app", "logs", "payroll", "--all"), ("unit", "logs", "payroll-web", "--grep", "started")):
        assert "started for payroll" not in as_operator(*words)
    assert "started for payroll" in app(site, "logs", "payroll", "--all")
    as_operator("app", "remove", "payroll")


@pytest.mark.parametrize("clone", ["old", "new"])
def test_restarting_containers_opens_no_seal_while_the_host_is_stopped(site: Site, relay: Relay, clone: str) -> None:
    if clone == "new":
        app(site, "clone", "shop", clone)
    containers = holder_and_container(site, clone)
    last_start = site.start_of(f"{clone}-web")
    site.kill(1)
    try:
        site[1].run("docker", "restart", *containers)
        site[1].run("docker", "start", *containers)
        relay.await_mail()
    finally:
        site.start(1)
    await_next_run(site, clone, last_start)
    relay.await_mail()
    assert relay.senders == {"shop-web.service"}
    app(site, "remove", clone)


def test_a_container_starts_again_when_its_holder_is_restarted(site: Site, relay: Relay) -> None:
    app(site, "clone", "shop", "copy")
    for count in (2, 1):  # both containers, and then only the holder
        containers = holder_and_container(site, "copy")
        last_start = site.start_of("copy-web")
        site[1].run("docker", "restart", *containers[:count])
        await_next_run(site, "copy", last_start)
    relay.await_mail()
    assert relay.senders == {"shop-web.service"}
    app(site, "remove", "copy")


def test_restarting_docker_opens_no_seal_while_the_host_is_stopped(site: Site, relay: Relay) -> None:
    app(site, "clone", "shop", "last")
    containers = [*holder_and_container(site, "last"), site.container("shop-web")[1]]
    last_start = site.start_of("last-web")
    site.kill(1)
    try:
        restart_docker(site)
        for _ in range(2):
            site[1].run("docker", "start", *containers)
        relay.await_mail()
    finally:
        site.start(1)
    await_next_run(site, "last", last_start)
    relay.await_mail()
    assert relay.senders == {"shop-web.service"}
