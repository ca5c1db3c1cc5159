"""The life of a cluster on stock Debian 12 and 13, from the WordPress example to its removal.

The tests are the steps of one story, in order.  The workstation has its downloads and the example's base image
beforehand, since it has no route out.  Replicated storage needs one release of Debian on all machines, so it is left to
``test_rented_server.py``.

`make test-all` installs WordPress only once, in ``../install/test_wordpress.py``.  Here the tutorial's commands deploy
``small_blog/`` in its place.
"""

from __future__ import annotations

import os
import shutil
import signal
import ssl
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from argosy.cli.demo.lab.machine import child_of
from argosy.cli.demo.wordpress import blog
from argosy.cli.provision.package import describe
from argosy_core.rules.version import VERSION

from ...waiting import PATIENCE_S, wait_until
from ..install.test_docs import WORDPRESS, commands
from . import StockSite, missing, packages, stock_site
from .leftovers import leftovers

pytestmark = [pytest.mark.timeout(3600)]
SUITES = {"alpha": "bookworm", "bravo": "trixie", "charlie": "bookworm"}
DOMAIN = "blog.example.com"
HOLD_LOCK = (
    "import fcntl, sys; fcntl.lockf(lock := open(sys.argv[1], 'w'), fcntl.LOCK_EX); print(flush=True); sys.stdin.read()"
)


def tutorial(part: str) -> str:
    return next(command.text for command in commands(WORDPRESS) if part in command.text).replace(" --storage", "")


@dataclass
class Story:
    site: StockSite
    checkout: Path
    #: whether a machine serves the post that was written after the deployment
    serves_post: Callable[[blog.Blog], object] | None = None

    def shell(self, text: str) -> tuple[str, ...]:
        return ("env", "-C", str(self.checkout), "bash", "-c", text)

    def type(self, text: str) -> str:
        done = self.site.run(*self.shell(text))
        print(f"$ {text}\n{done.stderr}{done.stdout}")
        assert done.returncode == 0
        return done.stderr

    def on_each(self, *words: str) -> list[str]:
        return [machine.ok(*words).strip() for machine in self.site.machines.values()]

    def blogs(self) -> list[blog.Blog]:
        trust = ssl.create_default_context(cadata=self.site.ok("certificate", "authority"))
        return [blog.Blog(machine.address, trust, host=DOMAIN) for machine in self.site.machines.values()]

    def await_post(self) -> None:
        assert self.serves_post is not None, "the deployment has failed"
        with self.site.on_workstation():
            for one in self.blogs():
                wait_until("the post is served", lambda: self.serves_post(one))


@pytest.fixture(scope="module")
def story(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Story]:
    if reason := missing("pipx"):
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("tutorial")
    with stock_site(folder, SUITES) as site:
        yield Story(site, site.install_client(tutorial("pipx install")))


def test_no_machine_is_changed_while_one_is_unfit(story: Story) -> None:
    last = story.site.machines["charlie"]
    last.ok("hostname", "alpha")
    last.ok("systemd-run", "--unit=web", "--socket-property=ListenStream=80", "true")
    refused = story.site.run(*story.shell(tutorial("machine add")))
    last.ok("systemctl", "stop", "web.socket")
    last.ok("hostname", last.name)
    assert refused.returncode == 1, refused.stderr
    assert f"{last.destination}: another program listens on port 80" in refused.stderr
    assert f"{last.destination}: each is named alpha" in refused.stderr
    assert not any("docker.io" in listed or "argosy" in listed for listed in story.on_each("dpkg-query", "--show"))


def test_the_installation_waits_for_apt_and_is_repeated_after_ctrl_c(story: Story) -> None:
    site, pipe = story.site, subprocess.PIPE
    alpha, bravo, _ = site.machines.values()
    said = site.folder / "said"
    holding = bravo.command("python3", "-c", HOLD_LOCK, "/var/lib/dpkg/lock-frontend")
    with subprocess.Popen(holding, stdin=pipe, stdout=pipe) as holder, said.open("w") as log:
        holder.stdout.readline()
        command = site.command("env", "--default-signal=INT", "setsid", *story.shell(tutorial("machine add")))
        adding = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until("it waits", lambda: "waiting for another" in said.read_text() or adding.poll(), 4 * PATIENCE_S)
        assert adding.poll() is None, said.read_text()
        wait_until("dpkg has begun elsewhere", lambda: "containerd" in alpha.run("cat", "/var/log/dpkg.log").stdout)
        os.killpg(child_of(adding), signal.SIGINT)
        assert adding.wait(PATIENCE_S) != 0
    assert "Traceback" not in said.read_text()
    story.type(tutorial("machine add"))
    assert {row["name"]: row["state"] for row in site.json("machine", "list")} == dict.fromkeys(SUITES, "ready")
    assert story.on_each("dpkg", "--audit") == [""] * 3
    assert all("Server" in text for text in story.on_each("docker", "version"))
    hosts = story.on_each("systemctl", "show", "--property=MainPID", "argosy")
    assert "installing" not in story.type(tutorial("machine add"))
    assert story.on_each("systemctl", "show", "--property=MainPID", "argosy") == hosts


def test_the_packages_python_follows_the_machine(story: Story) -> None:
    """It trusts the machine's authorities, all its modules find their libraries, and it has byte code."""
    script = """if True:
        import glob, os, ssl, sys, actors.raft_peer
        assert ssl.create_default_context().get_ca_certs() and os.path.exists(actors.raft_peer.__spec__.cached)
        for path in glob.glob(sys.prefix + "/lib/*/lib-dynload/*.so"):
            __import__(os.path.basename(path).partition(".")[0])
        print(sys.base_prefix)
    """
    assert story.on_each("/opt/argosy/bin/python3", "-Bc", script) == ["/opt/argosy"] * 3


def deploy_small_blog(story: Story, example: Path) -> None:
    """Its post is a random text, which the service ``db`` writes into its empty volume."""

    def read_post(visited: blog.Blog) -> bytes:
        return visited.request("/cgi-bin/post")[1]

    shutil.rmtree(example)
    shutil.copytree(Path(__file__).with_name("small_blog"), example)
    shutil.copy("/bin/busybox", example)
    story.type(f"{tutorial('export')}; {tutorial('app deploy')}")
    first = story.blogs()[0]
    with story.site.on_workstation():
        post = wait_until("the post", lambda: read_post(first))
    story.serves_post = lambda visited: read_post(visited) == post


def test_the_site_is_deployed_and_served_by_every_machine(story: Story) -> None:
    story.site.workstation.start_docker()
    deploy_small_blog(story, story.checkout / "examples/wordpress")
    story.await_post()


def test_a_broken_upgrade_is_rolled_back(story: Story) -> None:
    builds, containers = story.on_each("cat", "/opt/argosy/build"), story.on_each("docker", "ps", "--quiet")
    failed = story.site.argosy(
        "cluster", "upgrade", "--start-timeout=300", "--package", packages.broken(), *story.site.destinations
    )
    assert failed.returncode == 1 and "this build is broken" in failed.stderr, failed.stderr
    assert story.on_each("cat", "/opt/argosy/build") == builds
    assert story.on_each("docker", "ps", "--quiet") == containers
    story.await_post()


def test_all_machines_reboot_in_turn(story: Story) -> None:
    boots = story.on_each("cat", "/proc/sys/kernel/random/boot_id")
    story.type("argosy --timeout 1800 machine reboot --all")
    assert set(boots).isdisjoint(story.on_each("cat", "/proc/sys/kernel/random/boot_id"))
    story.await_post()


def test_a_purge_leaves_nothing_but_the_volumes(story: Story) -> None:
    """The first machine has no host when it is purged, and the last one no quorum."""
    machines, left = story.site.machines, {}
    volumes = story.on_each("docker", "volume", "ls", "--quiet")
    machines["alpha"].ok("systemctl", "stop", "argosy")
    for name, machine in machines.items():
        assert any("haproxy" in line for line in leftovers(machine)), "the ingress runs"
        said = machine.ok("sh", "-c", "apt-get purge --yes argosy 2>&1")
        print(said)
        assert "/var/lib/docker/volumes" in said
        left[name] = leftovers(machine) + [line for line in said.splitlines() if "could not" in line]
    story.site.context.unlink()
    assert left == {name: [] for name in machines}
    assert story.on_each("docker", "volume", "ls", "--quiet") == volumes and "database" in "".join(volumes)


def test_the_previous_release_is_upgraded_and_one_machine_grows_to_three(story: Story) -> None:
    """On the purged machines.  That release's package fits only Debian 12."""
    site, (first, *others) = story.site, story.site.destinations
    site.ok("machine", "add", "--bootstrap", "--package", packages.previous(), first)
    site.ok("unit", "submit", story.checkout / "examples/hello/hello@.service")
    site.ok("unit", "start", "hello@1")
    (before,) = site.json("unit", "list")
    refused = site.argosy("machine", "add", *others)
    assert f"the cluster runs {describe(packages.previous()).version}" in refused.stderr
    story.type(f"argosy cluster upgrade --start-timeout=300 {first}")
    site.ok("machine", "add", *others)
    assert [row["version"] for row in site.json("machine", "list")] == [VERSION] * 3
    wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1)
    assert [row["pid_or_container"] for row in site.json("unit", "list")] == [before["pid_or_container"]]
