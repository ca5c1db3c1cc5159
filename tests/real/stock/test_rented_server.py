"""The README's commands: from a rented server to a trusted URL, and on to three machines with replicated storage.

The tests are the steps of one story.  The machines resemble Ubuntu 26.04: Debian testing with sudo-rs, Rust's
coreutils, needrestart and the newest packaged Docker.  The workstation reaches them through 1:1 NAT, where only ssh,
HTTP and HTTPS are open.  Nothing has a route out: Pebble stands in for Let's Encrypt, and a mirror with Debian's
PostgreSQL for Docker Hub.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from fleet.storage.packages import PACKAGES as CEPH

from ...waiting import wait_until
from ..distribution import PORT
from . import missing, stock_site
from .shop import DEVICES, README, Story, readme, shop

pytestmark = [pytest.mark.thorough, pytest.mark.timeout(1800)]
PRIVATE = {"alpha": "10.0.0.1", "bravo": "10.0.0.2", "charlie": "10.0.0.3"}
PACKAGES = ("sudo-rs", "rust-coreutils", "needrestart", "iptables", "passwd", "busybox-static")
LIKE_UBUNTU = r"""
useradd --create-home --password '*' sam
cp -a /root/.ssh /home/sam/ && chown -R sam /home/sam/.ssh && rm /root/.ssh/authorized_keys
echo 'sam ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/sam && chmod 440 /etc/sudoers.d/sam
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
NEW_LIBC = 'for libc in /usr/lib/*-linux-gnu/libc.so.6; do cp -a "$libc" /new; mv /new "$libc"; done'


@contextmanager
def rented_servers(folder: Path) -> Iterator[Story]:
    suites = dict.fromkeys(PRIVATE, "forky")
    with ExitStack() as stack:
        site = stack.enter_context(stock_site(folder, suites, available=CEPH, installed=PACKAGES, subnet="203.0.113"))
        desk = site.workstation
        engine = {"features": {"containerd-snapshotter": True}, "registry-mirrors": [f"http://{desk.address}:{PORT}"]}
        for name, machine in site.machines.items():
            machine.write("/etc/docker/daemon.json", json.dumps(engine).encode())
            machine.ok(
                "sh", "-ec", DEVICES + LIKE_UBUNTU + PROVIDER.format(private=PRIVATE[name], public=machine.address)
            )
        yield stack.enter_context(shop(site))


@pytest.fixture(scope="module")
def story(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Story]:
    if reason := missing("pipx", "pebble", "curl", "busybox-static"):
        pytest.skip(reason)
    with rented_servers(tmp_path_factory.mktemp("rented")) as made:
        made.site.install_client(readme("pipx install"))
        yield made


def test_a_server_is_installed_through_ssh_alone(story: Story) -> None:
    site, first = story.site, story.first
    assert "sudo-rs" in first.ok("sh", "-c", "sudo --version 2>&1") and "uutils" in first.ok("df", "--version")
    assert "warning" not in story.type(readme("--bootstrap"))
    assert [row["address"] for row in site.json("machine", "list")] == [f"{PRIVATE['alpha']}:7001"]
    assert site.run("curl", "-sm2", f"{first.address}:7001").returncode == 28, "the port is closed"


def test_the_deployment_prints_a_url_that_browsers_trust(story: Story) -> None:
    deployed = story.type(readme("app deploy"))
    (story.url,) = re.findall(r"^https://\S+$", deployed, re.MULTILINE)
    story.await_page(story.first)
    assert [(one["certificate"], one["dns"]) for one in story.site.json("app", "status", "shop")["sites"]] == [
        ("acme", "")
    ]
    assert story.sql("create table orders as select 'on one server' as placed") == "SELECT 1"
    assert "ready to accept" in story.site.ok("app", "logs", "shop", "db", "--grep=ready")
    assert "another voter" not in deployed and deployed.splitlines()[-1] in README.read_text()


def test_the_cluster_grows_to_three(story: Story) -> None:
    site = story.site
    for machine in site.machines.values():
        for port in ("-p tcp --dport 7001", "-p udp --dport 7002"):
            machine.ok(*f"iptables -t raw -I PREROUTING -s 10.0.0.0/24 {port} -j ACCEPT".split())
    story.type(readme("--storage"))
    wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1, look_s=1.0)
    for machine in site.machines.values():
        story.await_page(machine)


def test_the_database_moves_into_replicated_storage(story: Story) -> None:
    story.type(readme("storage enable") + " --size=3G")  # the machines share one disk
    story.type(readme("volume replicate"))
    wait_until(
        "all copies", lambda: story.site.json("app", "status", "shop")["survival"]["answer"] == "yes", look_s=2.0
    )
    verdict = story.type(readme("app status")).splitlines()[-1]
    assert verdict in README.read_text()


def test_needrestart_interrupts_neither_the_site_nor_the_storage(story: Story) -> None:
    first = story.first
    serving = ("pgrep", "-lf", "^(haproxy |ceph-(mon|osd|mds) |qemu-storage|/sbin/docker-init|postgres$)")
    host = ("systemctl", "show", "--property=MainPID", "argosy")
    before, old_host = set(first.ok(*serving).splitlines()), first.ok(*host)
    assert {"haproxy", "ceph-osd", "postgres"} <= {line.split()[1] for line in before}
    print(first.ok("sh", "-ec", f"{NEW_LIBC}; needrestart -r a -l 2>&1"))
    assert first.ok(*host) != old_host
    assert story.sql("table orders") == "on one server"
    story.await_page(first)
    assert before <= set(first.ok(*serving).splitlines())


def test_the_site_and_every_commit_outlive_the_machine_of_the_database(story: Story) -> None:
    machines = dict(story.site.machines)
    (name,) = (row["machine"] for row in story.site.json("unit", "list") if row["unit"] == "shop-db.service")
    assert story.sql("insert into orders values ('on three')") == "INSERT 0 1"
    machines.pop(name).power_off()
    assert story.sql("table orders") == "on one server\non three"
    for machine in machines.values():
        story.await_page(machine)
