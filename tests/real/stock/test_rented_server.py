"""From a rented server to a trusted URL, and on to three machines.  The tests are the steps of one story.

The machines resemble Ubuntu 26.04: Debian testing with sudo-rs, Rust's coreutils, needrestart and the newest packaged
Docker.  The workstation reaches them through 1:1 NAT, where only ssh, HTTP and HTTPS are open.  Pebble stands in for
Let's Encrypt.
"""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..pebble import INSTALLED, Pebble, pebble
from . import StockSite, missing, stock_site
from .machine import StockMachine
from .site import WORKSTATION

pytestmark = [pytest.mark.thorough, pytest.mark.timeout(1800)]
PRIVATE = {f"m{number}": f"192.168.7.{number}" for number in (1, 2, 3)}
PACKAGES = ("sudo-rs", "rust-coreutils", "needrestart", "iptables", "passwd", "busybox-static")
HOST = "shop.test"
LIKE_UBUNTU = r"""
useradd --create-home --password '*' sam
cp -a /root/.ssh /home/sam/ && chown -R sam /home/sam/.ssh && rm /root/.ssh/authorized_keys
echo 'sam ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/sam && chmod 440 /etc/sudoers.d/sam
mkdir -p /etc/docker && echo '{"features": {"containerd-snapshotter": true}}' > /etc/docker/daemon.json
busybox ln -sf /usr/bin/sudo-rs /usr/bin/sudo
for name in $(dpkg -L coreutils | sed -n 's,^/usr/bin/,,p'); do
    case $name in cp | mv | rm) continue ;; esac
    new=/usr/lib/cargo/bin/coreutils/$name
    if [ -e "$new" ]; then busybox ln -sf "$new" /usr/bin/; fi
done
"""
#: The provider's NAT and security group.
PROVIDER = """
ip address add {private}/24 dev eth0
iptables -t nat -A PREROUTING -d {public} -j DNAT --to-destination {private}
iptables -t raw -A PREROUTING -i eth0 -p tcp -m multiport --dports 22,80,443 -j ACCEPT
iptables -t raw -A PREROUTING -i eth0 -p tcp --syn -j DROP
iptables -t raw -A PREROUTING -i eth0 -p udp --dport 7002 -j DROP
"""
COMPOSE = f"""services:
  web:
    build: .
    init: true
    x-argosy:
      route: {HOST},port=8080
"""
DOCKERFILE = 'FROM scratch\nCOPY . /\nCMD ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]\n'


@dataclass
class Story:
    site: StockSite
    acme: Pebble
    url: str = ""

    @property
    def first(self) -> StockMachine:
        return self.site.machines["m1"]

    def type(self, *words: str | Path) -> str:
        """Run a command in the project's folder, at a terminal."""
        line = shlex.join(map(str, ("argosy", "--timeout=300", *words)))
        folder = self.site.folder / "shop"
        done = self.site.run("env", "-C", folder, "TERM=dumb", "script", "-qec", line, "/dev/null")
        print(f"$ {line}\n{done.stdout}")
        assert done.returncode == 0
        return done.stdout.replace("\r", "")

    def fetch(self, machine: StockMachine) -> str:
        """The page at the printed URL, for a visitor who trusts only the ACME server's authority."""
        where = ("--resolve", f"{HOST}:443:{machine.address}")
        return self.site.run(
            "curl", "-sS", "-m", "10", "--cacert", self.site.folder / "root.pem", *where, self.url
        ).stdout


@pytest.fixture(scope="module")
def story(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Story]:
    if reason := missing("pebble", "curl", "busybox-static"):
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("rented")
    (project := folder / "shop/www").mkdir(parents=True)
    shutil.copy("/bin/busybox", project.parent)
    for name, text in {"compose.yaml": COMPOSE, "Dockerfile": DOCKERFILE, "www/index.html": "open\n"}.items():
        (project.parent / name).write_text(text)
    with stock_site(folder, dict.fromkeys(PRIVATE, "forky"), installed=PACKAGES) as site:
        for name, machine in site.machines.items():
            machine.ok("sh", "-ec", LIKE_UBUNTU + PROVIDER.format(private=PRIVATE[name], public=machine.address))
            machine.destination = f"sam@{machine.address}"
        site.variables["ARGOSY_COMPOSE"] = str(docker_compose.program())
        site.workstation.start_docker()
        target, desk = (site.machines["m1"].address, 80), site.network.addresses[WORKSTATION]
        with pebble(folder / "pebble", INSTALLED, target, desk, site.workstation.command) as acme:
            (folder / "root.pem").write_text(acme.root())
            yield Story(site, acme)


def test_two_commands_lead_to_a_trusted_url(story: Story) -> None:
    site, first = story.site, story.first
    assert "sudo-rs" in first.ok("sudo", "--version") and "uutils" in first.ok("df", "--version")
    acme = ("--acme", story.acme.directory, "--acme-authority", story.acme.authority)
    assert "warning" not in story.type("machine", "add", "--bootstrap", "--docker", *acme, first.destination)
    assert [row["address"] for row in site.json("machine", "list")] == [f"{PRIVATE['m1']}:7001"]
    assert site.run("curl", "-sm2", f"{first.address}:7001").returncode == 28, "the port is closed"
    deployed = story.type("app", "deploy")
    assert "another voter" not in deployed
    (story.url,) = re.findall(r"^https://\S+$", deployed, re.MULTILINE)
    wait_until("the trusted page", lambda: story.fetch(first) == "open\n", look_s=1.0)
    assert [one["certificate"] for one in site.json("app", "status", "shop")["sites"]] == ["acme"]


def test_needrestart_leaves_the_ingress_running(story: Story) -> None:
    first = story.first
    ingress = first.ok("systemctl", "show", "--property=MainPID", "argosy-ingress")
    first.ok("sh", "-ec", 'for libc in /usr/lib/*-linux-gnu/libc.so.6; do cp -a "$libc" /new; mv /new "$libc"; done')
    said = first.ok("sh", "-c", "needrestart -r a -l 2>&1")
    assert "argosy-ingress" in said.partition("deferred")[2], said
    assert first.ok("systemctl", "show", "--property=MainPID", "argosy-ingress") == ingress
    wait_until("the page", lambda: story.fetch(first) == "open\n", look_s=1.0)
    wait_until("the host", lambda: story.site.argosy("kv", "put", "/after", "restart").returncode == 0, look_s=1.0)


def test_the_cluster_grows_to_three_and_outlives_its_first_machine(story: Story) -> None:
    site = story.site
    for machine in site.machines.values():
        machine.ok("iptables", "-t", "raw", "-I", "PREROUTING", "-s", "192.168.7.0/24", "-j", "ACCEPT")
    story.type("machine", "add", "--docker", *site.destinations[1:])
    wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1, look_s=1.0)
    for machine in site.machines.values():
        wait_until(f"the page on {machine.name}", lambda: story.fetch(machine) == "open\n", look_s=1.0)
    story.first.power_off()
    wait_until("a write", lambda: site.argosy("kv", "put", "/after", "loss").returncode == 0, look_s=1.0)
