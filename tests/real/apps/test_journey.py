"""One fixed journey with Docker, HAProxy and restic, which the random ones in ``tests/sim/journeys`` only imitate."""

from __future__ import annotations

import json
import re

import pytest

from ...waiting import wait_until
from ..network.site import Site, missing
from .data.backups import site_with
from .project import Project

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]
#: What curl reports as the status if it gets no connection.
CLOSED = "000"


class Shop(Project):
    """The site's client is the office, and its second machine is a stranger."""

    def __init__(self, site: Site) -> None:
        super().__init__(site, "journey", "shop")

    def write(self, text: str) -> None:
        self.read("web", f"echo {text} > /data/rows && sync")

    def visit(self, visitor, machine: int, port: int = 80) -> str:
        """Return the rows, or the status of any other answer."""
        url = f"http://{self.site[machine].address}:{port}/rows"
        options = ["-s", "--noproxy", "*", "--max-time", "20", "-w", " %{http_code}", "-H", "Host: shop.test"]
        *body, status = visitor.run("curl", *options, url).stdout.split()
        return body[0] if status == "200" else status

    def on_ports(self) -> set[str]:
        return {self.visit(self.site.client, machine, 8080) for machine in self.site.machines}

    def expect(self, answer: str) -> None:
        """Check what the office gets, that nobody else gets in, and that the omitted service does not run."""
        wait_until(f"{answer} for the office", lambda: self.visit(self.site.client, 1) == answer)
        assert self.visit(self.site[2], 1) == "403"
        assert self.on_ports() == {CLOSED}
        assert self.containers().keys() == {"web"}


@pytest.fixture
def shop(tmp_path):
    with site_with(tmp_path, agents=1) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        yield Shop(site)


def test_a_shop_keeps_its_protection_and_its_data_throughout_its_life(shop):
    site = shop.site
    shop.deploy()
    shop.write("first")
    wait_until("the published port", lambda: "first" in shop.on_ports())
    shop.run(0, "backup", str(site.folder / "repository"), "--keep", "2")
    shop.deploy("--route", f"web=shop.test,tls=none,allow={site.client.address}/32", "--omit", "extra")
    # A release is live before the services that it drops are destroyed.
    wait_until("the omitted service has stopped", lambda: "extra" not in shop.containers())
    shop.write("second")
    shop.expect("second")

    # The backup is from before the protection.
    shop.run(0, "restore")
    shop.expect("first")

    # A migration fails twice, and the power fails before anybody has dealt with it.
    shop.write("third")
    for _ in range(2):
        shop.run(1, "deploy", "--maintenance", "--backup", MIGRATION="echo torn > /data/rows; sync; exit 1")
    shop.run(0, "backup")
    damaged = json.loads(shop.run(0, "backups", "--json"))[-1]["id"]
    site.cut_power(1)
    site.power_on(1)
    assert shop.read("web", "cat /data/rows") == "torn"
    shop.expect("503")
    for command in re.findall(r"'argosy (app (?:rollback|maintenance)[^']*)'", shop.status()["maintenance_advice"]):
        site.ok(*command.split())
    shop.expect("third")

    # The wrong backup is restored, which no visitor sees, and that is undone.
    said = shop.run(0, "restore", "--snapshot", damaged)
    shop.expect("503")
    shop.run(0, "rollback", "--data", "--before", re.search(r"--before (\d+)' undoes", said)[1])
    site.ok("app", "maintenance", "off", "shop")
    shop.expect("third")

    shop.run(0, "remove")
    wait_until("the name is free", lambda: shop.visit(site.client, 1) == "404")
    assert "shop.test" in shop.deploy()
    shop.expect("third")
