"""Compose projects of different shapes, as their users deploy them, on one cluster of three machines."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from http.client import HTTPConnection

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..network import clients
from ..network.clients import Steady
from ..network.machine import child_of
from ..network.site import ENGINE, Site, running_site
from ..storage.site import await_storage, load_images, missing, remove_disks
from . import stock_images
from .project import RELEASE_S, Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

PASSWORD = "a\"b$c%n'"
SCHEMA = "probe get db 80 /cgi-bin/schema"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """The voter h1 and two agents, with the ingress."""
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("projects"), 1, 2) as made:
        made.ok("--timeout", "150", "ingress", "enable")
        yield made
    remove_disks(made.folder)


# -- shop: dependencies, a migration, a route and releases ----------------------------------------------


@pytest.fixture(scope="module")
def shop(site: Site) -> Project:
    """Each test leaves it healthy, with the release that its folder and variables describe."""
    project = Project(site, "shop", SHOP_KEY="first-key")
    project.deploy()
    return project


def ingress(site: Site) -> partial[HTTPConnection]:
    return partial(clients.connect, site.client.process, site[1].address, "shop.test", site.trust())


def pages(site: Site) -> set[str]:
    """What the web servers answer through the route: their script, their edition and their secret."""
    connect = ingress(site)

    def ask() -> set[str]:
        with closing(connect()) as connection:
            return {clients.post(connection).split()[0] for _ in range(6)}

    return wait_until("the route", ask)


def test_services_wait_for_each_other_across_machines(site: Site, shop: Project) -> None:
    machines, status = shop.machines(), shop.status()
    assert (machines["db"], machines["migrate"]) == ("h1", "h2")
    assert machines["web@1"] != machines["web@2"]
    assert (status["state"], status["healthy"], status["units"]) == ("running", 5, 5)
    since = {row["unit"]: row["since_s"] for row in status["instances"]}
    assert min(since["shop-cache.service"], since["shop-migrate.service"]) >= since["shop-web@1.service"]
    assert shop.read("web@1", SCHEMA).startswith("1")
    assert shop.answer("web@2", "cache") == "cache"
    assert len(pages(site)) == 1


def test_an_unchanged_deployment_restarts_nothing(site: Site, shop: Project) -> None:
    before = shop.containers(), shop.read("cache", SCHEMA), len(shop.status()["releases"])
    assert "nothing to change" in shop.run(0, "plan")
    assert "nothing to change" in shop.deploy()
    assert (shop.containers(), shop.read("cache", SCHEMA), len(shop.status()["releases"])) == before


def test_a_failed_migration_changes_no_service(site: Site, shop: Project) -> None:
    before = shop.containers(), shop.read("cache", SCHEMA), pages(site)
    output = shop.run(1, "deploy", MIGRATION="echo no such $((6 * 7)); exit 7", WEB_EDITION="next", DB_EDITION="next")
    assert "  migrate: no such 42" in output
    assert (shop.containers(), shop.read("cache", SCHEMA), pages(site)) == before
    status = shop.status()
    assert (status["state"], status["releases"][-1]["culprit"]) == ("running", "shop-migrate.service")
    shop.run(0, "plan")


def test_a_failed_service_takes_the_others_back_with_it(site: Site, shop: Project) -> None:
    before, schema, old = pages(site), shop.read("cache", SCHEMA), shop.containers()
    with Steady(ingress(site), pause_s=0.2) as load:
        output = shop.run(1, "deploy", WEB_EDITION="broken", DB_EDITION="next")
    assert "this edition cannot start" in output
    assert load.failures == []
    assert shop.containers()["db"] != old["db"], "it had the new file"
    assert (shop.read("db", "echo $EDITION"), shop.read("cache", SCHEMA), pages(site)) == ("1", schema, before)
    assert shop.status()["state"] == "running"
    shop.run(0, "plan")


def test_a_rollback_brings_back_file_and_secret_and_runs_no_job(site: Site, shop: Project) -> None:
    before, schema, script = pages(site), shop.read("cache", SCHEMA), (shop.folder / "web.sh").read_text()
    (shop.folder / "web.sh").write_text(script.replace("first-script", "second-script"))
    with Steady(ingress(site), pause_s=0.2) as load:
        shop.run(0, "deploy", SHOP_KEY="second-key", WEB_EDITION="2", MIGRATION=f"{SCHEMA}?2")
        assert pages(site) == {"second-script,2,second-key"}
        shop.run(0, "rollback")
    (shop.folder / "web.sh").write_text(script)
    assert load.failures == []
    assert (pages(site), shop.read("cache", SCHEMA)) == (before, f"{schema}2")
    shop.run(0, "plan")


def test_a_release_goes_on_when_its_client_is_killed(site: Site, shop: Project) -> None:
    changes = {"WEB_EDITION": "3", "MIGRATION": f"{SCHEMA}?begun; until {SCHEMA} | grep go; do sleep 0.3; done"}
    with shop.start("deploy", **changes) as client:
        shop.read("cache", f"{SCHEMA} | grep begun")
        os.kill(child_of(client), signal.SIGKILL)
    shop.variables |= changes
    assert shop.status()["state"] == "deploying"
    shop.read("cache", f"{SCHEMA}?go")
    wait_until("the release", lambda: shop.status()["releases"][-1]["state"] == "current", RELEASE_S, look_s=1)
    assert pages(site) == {"first-script,3,first-key"}


# -- wiki: storage, files and passwords -----------------------------------------------------------------


def test_mounts_and_passwords_arrive_and_data_outlives_the_application(site: Site) -> None:
    wiki = Project(site, "wiki", PASSWORD=PASSWORD)
    os.chown(wiki.folder / "data/seed", 999, 998)
    output = wiki.deploy()
    wiki.await_log(
        "app", f"on a terminal: [--password={PASSWORD}] [{PASSWORD}] [http://wiki:{PASSWORD}@db/] [100% wiki]"
    )
    assert "b$" not in output + site.ok("unit", "cat", "wiki-app")
    assert wiki.read("app", "probe get db 80 /seed") == "imported"
    assert wiki.read("db", "stat -c %u:%g /var/lib/db/seed") == "999:998"
    assert wiki.read("db", "probe get app 80 /help/") == "help page"
    files = wiki.read("app", "cat /motd; echo; cat /etc/wiki.ini /run/secrets/api-token")
    assert files.splitlines() == ["Welcome to wiki", "theme = plain", "not a real token"]
    assert wiki.read("app", "stat -c %u:%a /run/secrets/api-token") == "33:400"
    assert "Read-only" in wiki.shell("app", "touch /www/new").stderr
    wiki.read("app", "echo picture > /www/uploads/cat")
    wiki.read("db", "echo written > /var/lib/db/seed")
    assert wiki.read("thumbnails", "cat /uploads/cat") == "picture"

    assert "kept volumes: wiki.data-dir, wiki.uploads" in wiki.run(0, "remove")
    assert wiki.containers() == {}
    assert "is not imported" in wiki.deploy("--verbose")
    assert wiki.read("app", "probe get db 80 /seed; cat /www/uploads/cat").split() == ["written", "picture"]

    assert "deleted volumes: wiki.data-dir, wiki.uploads" in wiki.run(0, "remove", "--volumes", "--secrets")
    assert "wiki" not in site.ok("volume", "list") + site.ok("secret", "list") + site.ok("app", "list")
    for machine in site.machines.values():
        assert "wiki" not in machine.ok("docker", "volume", "ls")


# -- zones: networks ------------------------------------------------------------------------------------


def test_networks_give_names_and_keep_services_and_applications_apart(site: Site, shop: Project) -> None:
    zones = Project(site, "zones")
    zones.deploy()
    assert {zones.answer("proxy", name) for name in ("api", "backend", "the_api")} == {"api"}
    assert {zones.answer("api", name) for name in ("db", "postgres", "db.zones.internal")} == {"db-of-zones"}
    assert zones.answer("db", "api") == "api"
    assert shop.read("cache", SCHEMA).startswith("1"), "the other db"
    for project, service, name in ((zones, "proxy", "db"), (zones, "db", "backend"), (shop, "cache", "postgres")):
        with pytest.raises(OSError, match=name):
            clients.resolve(site.process_of(f"{project.name}-{service}"), name, seconds=1)
    for source, target in (("zones-proxy", "zones-db"), ("shop-db", "zones-db"), ("zones-api", "shop-db")):
        with pytest.raises((TimeoutError, ConnectionRefusedError)):
            clients.connect(site.process_of(source), site.address_of(target), "db", seconds=1).close()
    zones.run(0, "remove")


# -- greeter: images that are built ---------------------------------------------------------------------


def test_built_images_reach_the_machines_and_a_rollback_needs_no_client(site: Site) -> None:
    site.client.start_engine(ENGINE)
    greeter = Project(site, "greeter")
    greeter.deploy()
    assert greeter.answer("worker", "app") == "hello"
    assert "nothing to change" in greeter.deploy()
    assert re.search(r"sent [\d.]+[BK] of [\d.]+M", greeter.deploy(GREETING="ahoy")), "only the top layer"
    assert (greeter.answer("worker", "app"), greeter.read("worker", "cat /greeting")) == ("ahoy", "ahoy")
    site.client.ok("docker", "image", "prune", "--all", "--force")
    greeter.run(0, "rollback")
    assert (greeter.answer("worker", "app"), greeter.read("worker", "cat /greeting")) == ("hello", "hello")
    greeter.run(0, "remove")


# -- monitor: global mode, replicas and profiles --------------------------------------------------------


def test_a_rehearsal_changes_a_copy_of_the_data_and_then_deploys(site: Site) -> None:
    notes = Project(site, "rehearsed", EDITION="1")
    notes.deploy()
    notes.read("box", "echo real >/data/row")
    test = "grep real /data/row && echo $EDITION >>/data/row && ! probe lookup mail.test"
    output = notes.deploy("--rehearse", "--test", "box", test, EDITION="2")
    assert "rehearsal 1 of rehearsed: passed" in output and re.search("refused: .*mail.test", output), output
    assert notes.read("box", "echo $EDITION $(cat /data/row)") == "2 real"
    assert not [row for row in site.json("volume", "list") if row["volume"].startswith("rehearsal-")]
    notes.run(0, "remove", "--no-block")


def test_a_global_service_is_rolled_and_replicas_and_profiles_come_and_go(site: Site) -> None:
    def exporters() -> list[str]:
        def ask(address: str) -> str:
            return wait_until(address, lambda: site.client.run("curl", "-s", "--noproxy", "*", address).stdout)

        return [ask(f"{machine.address}:9100").split()[0] for machine in site.machines.values()]

    monitor = Project(site, "monitor")
    assert "not deployed unless you enable them with --profile: debug" in monitor.deploy()
    first = monitor.containers()
    assert (first.keys(), exporters()) == ({"exporter", "collector@1"}, ["h1-1", "h2-1", "h3-1"])
    with closing((found := site.container("monitor-collector@1"))[0].engine()) as client:
        assert client.inspect_container(found[1])["HostConfig"]["Memory"] == 32 * 1024 * 1024

    monitor.deploy("--profile", "debug", COLLECTORS="3")
    assert first.items() < monitor.containers().items()
    assert {machine for unit, machine in monitor.machines().items() if "@" in unit} == {"h1", "h2", "h3"}
    assert monitor.answer("debug", "collector") == "collector"

    monitor.deploy("--no-profile", "debug", COLLECTORS="1", EDITION="2")
    assert exporters() == ["h1-2", "h2-2", "h3-2"]
    wait_until("the others have stopped", lambda: monitor.containers().keys() == first.keys())
    assert monitor.containers()["collector@1"] == first["collector@1"]
    monitor.run(0, "remove")


# -- orders: replicated storage; last, because it leaves a machine off ----------------------------------


def test_a_database_keeps_its_commits_when_its_machine_loses_power(site: Site) -> None:
    def await_commits() -> list[str]:
        def acknowledged() -> list[str]:
            return client.read_text().split()

        before = len(acknowledged())
        wait_until("20 more commits", lambda: len(acknowledged()) >= before + 20)
        return acknowledged()

    site.ok("storage", "enable", "--size=2G", "--machine=h1", "--machine=h2", "--machine=h3")
    load_images(site, stock_images.POSTGRES)
    for agent in ("h2", "h3"):
        site.ok("machine", "metadata", agent, "pool=data")
    orders = Project(site, "orders")
    orders.deploy()
    # The initdb of this image does not sync its files.
    orders.read("db", "psql -c 'create table if not exists orders (id uuid)' && sync -f $PGDATA")
    client = site.process_of("orders-client") / "root/tmp/acknowledged"
    await_storage(site)
    await_commits()
    site.cut_power(int(orders.machines()["db"].removeprefix("h")))
    assert set(await_commits()) <= set(orders.read("db", "psql -Atc 'table orders'").split())
