"""From a rented server to a trusted URL with the README's commands, and on to failover with those of ``doctor``.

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

from argosy_core.rules.storage.packages import PACKAGES as CEPH

from ...outside.recipients import Webhook, webhook
from ...patient import follow
from ...waiting import PATIENCE_S, wait_until
from ..distribution import PORT
from . import missing, stock_site
from .machine import StockMachine
from .shop import DEVICES, README, Story, readme, shop

pytestmark = [pytest.mark.timeout(1800)]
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


def connect(machine: StockMachine) -> None:
    """Do what the provider does at each boot."""
    machine.ok("sh", "-ec", DEVICES + PROVIDER.format(private=PRIVATE[machine.name], public=machine.address))


def open_cluster_ports(machine: StockMachine) -> None:
    for port in ("-p tcp --dport 7001", "-p udp --dport 7002"):
        machine.ok(*f"iptables -t raw -I PREROUTING -s 10.0.0.0/24 {port} -j ACCEPT".split())


def await_failover(story: Story) -> None:
    def survives() -> bool:
        return "any one machine: yes" in story.site.argosy("app", "status", "shop").stdout

    wait_until("three machines with all copies", survives, 3 * PATIENCE_S, look_s=5.0)


@contextmanager
def rented_servers(folder: Path) -> Iterator[Story]:
    suites = dict.fromkeys(PRIVATE, "forky")
    with ExitStack() as stack:
        site = stack.enter_context(stock_site(folder, suites, available=CEPH, installed=PACKAGES, subnet="203.0.113"))
        desk = site.workstation
        engine = {"features": {"containerd-snapshotter": True}, "registry-mirrors": [f"http://{desk.address}:{PORT}"]}
        for machine in site.machines.values():
            machine.write("/etc/docker/daemon.json", json.dumps(engine).encode())
            machine.ok("sh", "-ec", LIKE_UBUNTU)
            connect(machine)
        yield stack.enter_context(shop(site))


@pytest.fixture(scope="module")
def story(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Story]:
    if reason := missing("pipx", "pebble", "curl", "busybox-static"):
        pytest.skip(reason)
    with rented_servers(tmp_path_factory.mktemp("rented")) as made:
        made.site.install_client(readme("pipx install"))
        yield made


@pytest.fixture(scope="module")
def monitor(story: Story) -> Iterator[Webhook]:
    with ExitStack() as stack:
        with story.site.on_workstation():
            hook = stack.enter_context(webhook(host=story.site.workstation.address))
        yield hook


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


def test_the_commands_of_doctor_lead_from_one_server_to_failover(story: Story, monitor: Webhook) -> None:
    def run(line: str) -> None:
        story.type(line.replace("storage enable", "storage enable --size=3G"))  # The machines share one disk.
        if "machine add" in line:
            wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1, look_s=1.0)

    site = story.site
    (site.folder / "password").write_text("made-up")
    own = {
        "PASSWORD_FILE": "../password",
        "REPOSITORY": f"rest:http://{site.serve_backups()}/",
        "USER": "sam",
        "HOST1": site.machines["bravo"].address,
        "HOST2": site.machines["charlie"].address,
        "URL": monitor.url,
        "PING_URL": f"http://{monitor.address}/ping",
    }
    assert "Open TCP port 7001 and UDP port 7002" in site.argosy("doctor").stdout
    for machine in site.machines.values():
        open_cluster_ports(machine)
    # The disk is that of the computer which runs the test, and may be nearly full.
    followed = follow(lambda: site.argosy("doctor", "--skip=disks").stdout, run, site.folder / "shop", own)
    assert "argosy machine add --docker --storage USER@HOST1 USER@HOST2" in followed
    assert f"argosy machine add --storage sam@{story.first.address} && {readme('storage enable')}" in followed
    assert readme("volume replicate") in followed and monitor.posts
    await_failover(story)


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


def test_the_site_and_every_commit_outlive_the_loss_of_each_machine(story: Story) -> None:
    site = story.site
    orders = ["on one server"]
    for lost in site.machines.values():
        orders.append(f"before the loss of {lost.name}")
        assert story.sql(f"insert into orders values ('{orders[-1]}')") == "INSERT 0 1"
        lost.power_off()
        assert story.sql("table orders").splitlines() == orders
        for machine in site.machines.values():
            if machine is not lost:
                story.await_page(machine)
        lost.power_on()
        lost.await_boot()
        connect(lost)
        open_cluster_ports(lost)
        await_failover(story)


def test_the_commands_of_the_readme_find_all_servers_equipped(story: Story) -> None:
    assert story.type(readme("--storage")).count("belongs to a cluster already") == len(PRIVATE)
    wait_until(
        "the README's verdict",
        lambda: (
            "Survives" + story.type(readme("app status")).split("Survives")[1].splitlines()[0] in README.read_text()
        ),
        look_s=5.0,
    )
