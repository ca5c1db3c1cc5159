"""``examples/shop`` from Docker Compose to Argosy and on to a new cluster, without the loss of an order."""

from __future__ import annotations

import json
import shutil
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from uuid import uuid4

import pytest

from argosy.cli import examples

from ... import docker_compose
from ...waiting import wait_until
from ..network import clients
from ..network.site import Site, missing
from . import stock_images
from .data.backups import problems, site_with
from .project import RELEASE_S, Project
from .stock_images import DJANGO, NGINX, POSTGRES, REDIS

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

VARIABLES = {"DB_PASSWORD": "password-of-the-database", "SECRET_KEY": "key-of-django", "DOMAIN": "shop.test"}
#: Each transaction of pgbench adds the same amount to all three.
SUMS = "select sum(abalance) from pgbench_accounts union all select sum(bbalance) from pgbench_branches union all select sum(delta) from pgbench_history"
LOAD = "pgbench -n -U postgres -c 2 -R 200 -T 3600 postgres & while psql -qU postgres -c checkpoint; do sleep 0.5; done"


class Customers:
    """Use the shop through the ingress; ``orders`` has those that were acknowledged."""

    def __init__(self, site: Site, orders: dict[int, str]) -> None:
        self.orders = orders
        self._site, self._trust = site, site.trust()

    def request(self, path: str, body: str | None = None) -> str:
        site = self._site
        with closing(clients.connect(site.client.process, site[1].address, "shop.test", self._trust)) as connection:
            form = {"Content-Type": "application/x-www-form-urlencoded"}
            connection.request("POST" if body else "GET", path, body, form)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise OSError(f"{response.status} {text}")
        return text

    @contextmanager
    def ordering(self) -> Iterator[None]:
        """Keep ordering, from before the block until after it."""
        is_over = threading.Event()

        def order() -> None:
            while not is_over.wait(0.2):
                with suppress(*clients.FAILURES):
                    item = uuid4().hex
                    self.orders[json.loads(self.request("/orders", f"item={item}"))["number"]] = item

        thread = threading.Thread(target=order)
        thread.start()
        try:
            self._await_orders()
            yield
            self._await_orders()
        finally:
            is_over.set()
            thread.join()

    def _await_orders(self) -> None:
        wanted = len(self.orders) + 5
        wait_until("more orders", lambda: len(self.orders) >= wanted)

    def check(self, visits: int) -> None:
        """PostgreSQL has every order, Redis has counted the visits, and the first receipt is still there."""
        page = json.loads(wait_until("the orders", lambda: self.request("/orders")))
        assert self.orders.items() <= {order["number"]: order["item"] for order in page["orders"]}.items()
        assert page["visits"] >= visits
        assert self.request("/receipts/1.txt") == "Order 1: anchor\n"


def run_under_compose(shop: Project) -> None:
    """On the second machine, with one order and a thousand visits."""
    machine = shop.site[2]
    stock_images.load(machine.engine(), DJANGO)
    variables = (*map("=".join, VARIABLES.items()), "DOCKER_HOST=unix:///run/docker.sock")
    compose = ("env", *variables, str(docker_compose.program()), "--project-directory", str(shop.folder))
    get = (*compose, "exec", "-T", "nginx", "wget", "-qO-")
    machine.ok(*compose, "up", "--detach", seconds=RELEASE_S)
    wait_until("the shop", lambda: machine.run(*get, "--post-data=item=anchor", "127.0.0.1/orders").stdout)
    wait_until("the receipt", lambda: machine.run(*get, "127.0.0.1/receipts/1.txt").stdout)
    machine.ok(*compose, "exec", "-T", "redis", "redis-cli", "set", "visits", "1000")
    machine.ok(*compose, "stop")


def rename_database(shop: Project) -> None:
    file = shop.folder / "compose.yaml"
    text = file.read_text().replace("  db:", "  database:")
    file.write_text(text.replace("    SECRET_KEY:", "    DB_HOST: database\n    SECRET_KEY:"))
    shop.deploy()
    assert {"db", "database"} & shop.containers().keys() == {"database"}


def test_no_acknowledged_order_is_lost(tmp_path: Path) -> None:
    repository, source = str(tmp_path / "repository"), str(examples.folder() / "shop")
    with site_with(tmp_path / "old", POSTGRES, REDIS, NGINX) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        site.client.start_engine()
        stock_images.load(site.client.engine(), DJANGO)
        shop, customers = Project(site, source, "shop", **VARIABLES), Customers(site, {1: "anchor"})
        run_under_compose(shop)

        shop.deploy()
        customers.check(visits=1001)
        with customers.ordering():
            rename_database(shop)
        customers.check(visits=1002)
        last_start = site.start_of("shop-redis")
        with customers.ordering():
            shop.run(0, "restart")
        assert site.start_of("shop-redis") != last_start
        customers.check(visits=1003)

        shop.read("database", "pgbench -U postgres -i -s 2 postgres")
        machine, container = site.container("shop-database")
        machine.ok("docker", "exec", "--detach", container, "sh", "-c", LOAD)
        with customers.ordering():
            acknowledged = dict(customers.orders)
            shop.run(0, "backup", repository, "--every", "2099-01-01", "--max-pause", "120")
        (backup,) = site.json("app", "backups", "shop")
        assert (backup["safe"], backup["partial"], len(backup["volumes"])) == (True, False, 3)
        assert problems(site) == {}
    shutil.rmtree(tmp_path / "old")

    with site_with(tmp_path / "new", POSTGRES, REDIS, NGINX, agents=0) as site:
        shop = Project(site, source, "shop")
        shutil.rmtree(shop.folder)
        assert "argosy ingress enable" in shop.run(0, "restore", repository)
        site.ok("--timeout", "150", "ingress", "enable")
        customers = Customers(site, acknowledged)
        customers.check(visits=1004)
        accounts, branches, history = shop.read("database", f"psql -U postgres -Atc '{SUMS}'").split()
        assert accounts == branches == history
        with customers.ordering():
            assert shop.status()["state"] == "running"
