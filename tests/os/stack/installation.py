"""Follows the README from three fresh machines to a replicated database, and adds a shared volume."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy_core.rules.storage.packages import PACKAGES as CEPH

from ... import docker_compose
from ...real.distribution import PORT
from ...real.stock import stock_site
from ...real.stock.customers import DATABASE_PORT, UPLOAD_PORT
from ...real.stock.shop import DEVICES, HOST, Story, readme, shop
from ...waiting import wait_until

#: The other two machines run under systemd-nspawn, and mount with FUSE.
GUEST = "alpha"
MACHINES = (GUEST, "bravo", "charlie")
_ADD_USER = """
useradd --create-home --password '*' sam
cp -a /root/.ssh /home/sam/ && chown -R sam /home/sam/.ssh
echo 'sam ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/sam
"""
#: systemd-nspawn makes a new /dev at every boot.
_DEVICES_UNIT = b"""[Unit]
Before=argosy.service
[Service]
Type=oneshot
ExecStart=sh -e /etc/devices
[Install]
WantedBy=multi-user.target
"""
_OVERRIDE = f"""services:
  db:
    stop_grace_period: 2m
    ports: ["0.0.0.0:{DATABASE_PORT}:{DATABASE_PORT}"]
  files:
    build: .
    init: true
    restart: always
    deploy: {{mode: global}}
    ports: ["{UPLOAD_PORT}:8080"]
    volumes: ["uploads:/uploads"]
volumes:
  uploads:
    x-argosy: {{storage: shared, size: 64M}}
"""
_UPLOAD = """#!/busybox sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo "${QUERY_STRING#*=}" >> "/uploads/${QUERY_STRING%=*}" && echo stored
"""


@contextmanager
def fresh_machines(folder: Path) -> Iterator[Story]:
    """Their image has the packages of Docker and Ceph already, which would take the guest long to unpack."""
    suites = dict.fromkeys(MACHINES, "trixie")
    with stock_site(
        folder, suites, docker=True, available=["udev"], guests=[GUEST], installed=CEPH, subnet="203.0.113"
    ) as site:
        site.machines[GUEST].ok("sh", "-ec", "apt-get update; apt-get install --yes --no-install-recommends udev")
        site.machines[GUEST].ok("systemctl", "start", "systemd-udevd")
        engine = {"registry-mirrors": [f"http://{site.workstation.address}:{PORT}"]}
        for name, machine in site.machines.items():
            machine.write("/etc/docker/daemon.json", json.dumps(engine).encode())
            machine.write("/usr/bin/busybox", Path("/bin/busybox").read_bytes())
            machine.ok("sh", "-ec", f"{_ADD_USER}chmod +x /usr/bin/busybox; systemctl reload docker")
            if name != GUEST:
                machine.write("/etc/devices", DEVICES.encode())
                machine.write("/etc/systemd/system/devices.service", _DEVICES_UNIT)
                machine.ok("systemctl", "enable", "--now", "devices")
        site.variables["ARGOSY_COMPOSE"] = str(docker_compose.program())
        with shop(site) as story:
            yield story


def deploy_on_one_server(story: Story) -> None:
    story.type(readme("--bootstrap"))
    story.url = f"https://{HOST}/"
    assert story.url in story.type(readme("app deploy"))
    story.await_page(story.first)
    story.sql("create extension amcheck; create table orders(number int primary key); insert into orders values (0)")


def replicate(story: Story) -> None:
    """The storage is small, because the machines share one disk."""
    story.type(readme("--storage"))
    wait_until("three voters", lambda: story.site.json("cluster", "status")["quorum_margin"] == 1, look_s=2.0)
    story.type(readme("storage enable") + " --size=6G")
    story.type(readme("volume replicate"))
    verdict = "Survives the loss of any one machine: yes"
    wait_until("all copies", lambda: verdict in story.site.argosy("app", "status", "shop").stdout, look_s=2.0)


def open_to_customers(story: Story) -> None:
    """Publish the database's port, and let every machine accept uploads."""
    project = story.site.folder / "shop"
    (project / "compose.override.yaml").write_text(_OVERRIDE)
    script = project / "www/cgi-bin/upload"
    script.parent.mkdir(exist_ok=True)
    script.write_text(_UPLOAD)
    script.chmod(0o755)
    story.type(readme("app deploy"))
