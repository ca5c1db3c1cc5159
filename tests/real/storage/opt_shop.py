"""A shop with PostgreSQL under /opt goes from ``docker compose up`` on one machine to three, by commands alone."""

from __future__ import annotations

import threading

from ... import docker_compose
from ...waiting import wait_until
from ..network.site import Site

COMPOSE = """
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD: made-up, PGUSER: postgres}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 120}
    volumes:
      - /opt/shop/postgres:/var/lib/postgresql/data
      - /opt/shop/exports:/exports
"""
DATA, EXPORTS, UNIT = "/opt/shop/postgres", "/opt/shop/exports", "shop-db.service"


class _Customer(threading.Thread):
    """Inserts rows all along, and remembers those that the database has acknowledged."""

    def __init__(self, site: Site) -> None:
        super().__init__(daemon=True)
        self._site, self.has_left, self.acknowledged = site, threading.Event(), {0}

    def run(self) -> None:
        number = 0
        while not self.has_left.wait(1.0):
            number += 1
            if self._site.inside(UNIT, "psql", "-c", f"insert into orders values ({number})").returncode == 0:
                self.acknowledged.add(number)


def _read(site: Site, *command: str) -> set[str]:
    return set(wait_until(" ".join(command), lambda: site.inside(UNIT, *command).stdout.split()))


def migrate_and_cut_power(site: Site) -> None:
    """The site needs replicated storage and the image of PostgreSQL.  Its second machine is off afterwards."""
    for machine in site.machines.values():  # the machines share all other files
        (machine.disk / "opt").mkdir()
        machine.ok("mount", "--bind", str(machine.disk / "opt"), "/opt")
    (folder := site.folder / "shop").mkdir()
    (folder / "compose.yaml").write_text(COMPOSE)
    compose = (str(docker_compose.program()), "--project-directory", str(folder))
    site[2].ok(*compose, "up", "--detach", "--wait")
    script = "psql -c 'create table orders as select 0 as n' && echo invoice > /exports/first"
    site[2].ok(*compose, "exec", "-T", "db", "sh", "-c", script)
    site[2].ok(*compose, "stop")

    assert f"{EXPORTS} on h2 is copied" in site.argosy("app", "plan", str(folder), "--adopt-path", EXPORTS).stdout
    site.ok("app", "deploy", str(folder), "--adopt-path", EXPORTS)
    assert site.json("app", "status", "shop")["survival"]["answer"] == "no"

    customer = _Customer(site)
    customer.start()
    try:
        wait_until("an order before the conversion", lambda: len(customer.acknowledged) > 1)
        assert "now mounts the replicated volume shop.path.opt.shop.postgres" in site.ok("volume", "replicate", DATA)
        before = len(customer.acknowledged)
        wait_until("an order after the conversion", lambda: len(customer.acknowledged) > before)
    finally:
        customer.has_left.set()
        customer.join()
    assert "nothing to change" in site.ok("app", "deploy", str(folder))
    assert (site[2].disk / "opt/shop/postgres/PG_VERSION").read_text() == "15\n"

    site.cut_power(2)
    assert _read(site, "psql", "-Atc", "select n from orders") >= set(map(str, customer.acknowledged))
    assert _read(site, "cat", "/exports/first") == {"invoice"}
    assert not any((site[number].disk / "opt/shop").exists() for number in (1, 3))
