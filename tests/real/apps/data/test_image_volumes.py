"""Redis with the volume of its image, and PostgreSQL with a named one, through restarts, drains and lost machines."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.version import VERSION

from ....previous import install_previous
from ....waiting import wait_until
from ...cluster import argosy_command, environment
from ...network.site import ENGINE, Site, missing, running_site
from .. import stock_images
from ..project import Project
from ..stock_images import POSTGRES, REDIS

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

#: Release 0.3.0, which deletes the volumes of images.
BEFORE_IMAGE_VOLUMES = "c8fd82025db503599e21ea61a23a426e63353b37"


def equip(site: Site, number: int) -> None:
    site.ok("machine", "metadata", f"h{number}", "pool=data")
    with closing(site[number].engine()) as client:
        stock_images.load(client, POSTGRES, REDIS)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """The services run on the agents h2 and h3."""
    with running_site(tmp_path_factory.mktemp("volumes"), 1, 2) as made:
        equip(made, 2)
        equip(made, 3)
        yield made


def visits(project: Project) -> int:
    """Count one more in Redis."""
    return int(project.read("redis", "redis-cli -e incr visits"))


def home(project: Project, service: str) -> int:
    return int(project.site.container(f"{project.name}-{service}")[0].name.removeprefix("h"))


def running_on(site: Site, number: int, unit: str) -> list[str]:
    with closing(site[number].engine()) as client:
        return [one["Id"] for one in client.containers(filters={"label": f"argosy.unit={unit}.service"})]


def old_copy(site: Site, application: str) -> dict[str, Any] | None:
    rows = (row for row in site.json("volume", "list") if row["volume"].startswith(f"{application}."))
    return next((row for row in rows if row["state"] == "old"), None)


def test_redis_keeps_its_data_until_its_machine_is_lost_and_can_get_it_back(site: Site) -> None:
    cache = Project(site, "cache")
    with (cache.folder / "compose.yaml").open("a") as file:
        file.write("    x-argosy: {on_volume_loss: start-empty}\n")
    output = cache.deploy()
    assert "/data as cache.redis_1_data" in output and "starts empty" in output
    assert visits(cache) == 1
    site.ok("unit", "restart", "cache-redis")
    assert visits(cache) == 2
    machine, container = site.container("cache-redis")
    with closing(machine.engine()) as client:
        client.kill(container)
    assert visits(cache) == 3
    cache.deploy(EDITION="2")
    assert visits(cache) == 4
    assert "nothing to change" in cache.run(0, "plan")

    first = home(cache, "redis")
    site.ok("--timeout=150", "machine", "drain", f"h{first}")
    second = 5 - first
    assert (visits(cache), home(cache, "redis")) == (5, second)
    site.ok("machine", "undrain", f"h{first}")

    site.cut_power(second)
    assert (visits(cache), home(cache, "redis")) == (1, first)
    site.power_on(second)
    old = wait_until("the old copy", lambda: old_copy(site, "cache"))["volume"].removeprefix("cache.")
    wait_until("the advice", lambda: f"mount the volume {old}" in " ".join(site.argosy("doctor").stdout.split()))
    site.ok("--timeout=150", "machine", "drain", f"h{first}")
    assert (visits(cache), home(cache, "redis")) == (2, second)
    site.ok("machine", "undrain", f"h{first}")

    with (cache.folder / "compose.yaml").open("a") as file:
        file.write(f"    volumes: [{old}:/data]\nvolumes:\n  {old}:\n")
    cache.deploy()
    assert visits(cache) == 6
    assert old_copy(site, "cache") is None


def test_a_power_cut_neither_drops_written_data_nor_repeats_a_seed(site: Site) -> None:
    project = Project(site, "written")
    site.ok("machine", "metadata", "h2", "written=yes")
    project.deploy()
    site.ok("machine", "metadata", "h3", "written=yes")
    project.read("idle", "touch /outside-any-volume")
    project.read("uploads", "mkdir /data/new && echo picture > /data/new/one")
    project.read("list", "echo somebody >> /members.txt")
    site.inside("written-seed", "touch", "/tmp/go")

    def is_recorded() -> bool:
        status = project.status()
        reasons = [one["reason"] for one in status["survival"]["obstacles"]]
        waiting = {
            name for name in ("uploads", "list", "idle") for text in reasons if f"-{name}." in text and "wait" in text
        }
        return waiting == {"uploads", "list"} and "completed" in [row["state"] for row in status["services"]]

    wait_until("the verdict", is_recorded)
    site.cut_power(2)
    wait_until("the failover", lambda: all(running_on(site, 3, f"written-{name}") for name in ("idle", "themed@1")))
    assert not any(running_on(site, 3, f"written-{name}") for name in ("uploads", "list", "seed"))
    assert "it has done its work on h2" in site.ok("unit", "why", "written-seed")
    site.power_on(2)
    assert project.read("uploads", "cat /data/new/one") == "picture"
    assert project.read("list", "cat /members.txt").split() == ["nobody", "somebody"]
    site.ok("--timeout=150", "app", "remove", "written", "--volumes")


def test_a_unit_outside_applications_is_told_that_its_volume_is_not_kept(site: Site) -> None:
    file = site.folder / "lone.container"
    file.write_text("[Container]\nImage=localhost/redis:7\n[X-Fleet]\nMachineMetadata=pool=data\n")
    site.ok("unit", "submit", str(file))
    site.ok("--timeout=150", "unit", "start", "lone")
    log = site.ok("unit", "logs", "lone")
    site.ok("--timeout=150", "unit", "destroy", "lone")
    assert "Volume=NAME:/data" in log


def test_the_plan_knows_the_volumes_of_built_and_pushed_images(site: Site) -> None:
    site.client.start_engine(ENGINE)
    with closing(site.client.engine()) as client:
        stock_images.load(client, REDIS)
        client.tag("localhost/redis:7", "localhost/pushed", "1")
    site.client.ok(argosy_command(), f"--context={site.folder}/h1/context.toml", "image", "push", "localhost/pushed:1")
    own = Project(site, "cache", "own", IMAGE="localhost/pushed:1")
    (own.folder / "Dockerfile").write_text("FROM localhost/redis:7\nVOLUME /uploads /tmp\n")
    with (own.folder / "compose.yaml").open("a") as file:
        file.write(
            "  web:\n    build: .\n    volumes: [/notes]\n    deploy: {replicas: 2, update_config: {monitor: 1s}}\n"
        )
    plan = own.start("plan").communicate()[0]
    assert "/data as own.redis_1_data" in plan and "/uploads as own.web_N_uploads" in plan
    own.deploy()
    assert home(own, "web@1") != home(own, "web@2")
    for replica in ("web@1", "web@2"):
        own.read(replica, f"touch /uploads/{replica} /notes/{replica} /tmp/{replica}")
    site.ok("unit", "restart", "own-web@2")
    files = "find /uploads /notes /tmp -type f"
    assert own.read("web@2", files).split() == ["/uploads/web@2", "/notes/web@2", "/tmp/web@2"]
    site.ok("--timeout=150", "unit", "unload", "own-web@2")
    site.ok("--timeout=150", "unit", "start", "own-web@2")
    assert own.read("web@2", files).split() == ["/uploads/web@2", "/notes/web@2"], "a new container has a new /tmp"
    site.ok("--timeout=150", "app", "remove", "own", "--volumes")


def test_postgres_outlives_a_partition_and_yields_to_a_restore(site: Site) -> None:
    database, psql = Project(site, "database"), "psql -h 127.0.0.1 -U postgres -Atc"
    database.deploy()
    database.read("db", f"{psql} 'create table t as select 1 as n'")
    command = site.client.command(argosy_command(), f"--context={site.folder}/h1/context.toml", "secret", "set")
    subprocess.run([*command, "restic-password"], input=b"x", env=environment(site.folder), check=True)
    site.ok("--timeout=150", "volume", "backup", "database.rows", str(site.folder / "backups"))
    first = home(database, "db")
    before = running_on(site, first, "database-db")

    site.network.cut(f"h{first}")
    wait_until("the loss", lambda: site.states()[f"h{first}"] == "lost")
    site[first].ok("docker", "exec", *before, "sh", "-c", f"{psql} 'insert into t values (2)'")
    done = site.argosy("--timeout=150", "volume", "restore", "database.rows", "--machine", f"h{5 - first}")
    assert done.returncode == 0 and "database-db.service still runs there" in done.stderr, done.stderr
    assert running_on(site, first, "database-db") == before

    site.network.heal(f"h{first}")
    wait_until("the old copy to stop", lambda: not running_on(site, first, "database-db"))
    assert database.read("db", f"{psql} 'select count(*) from t'") == "1"
    look = "pg_controldata; echo 'select count(*) from t' | postgres --single"
    run = ("docker", "run", "--rm", "--network=none", "--user=postgres", "-v", "database.rows:/var/lib/postgresql/data")
    kept = site[first].ok(*run, "localhost/postgres:15", "sh", "-c", look)
    assert " shut down\n" in kept and 'count = "2"' in kept


def test_a_container_of_the_release_before_keeps_its_data_through_the_upgrade(tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as previous:
        previous.setenv("PYTHONPATH", str(install_previous(tmp_path / "source", BEFORE_IMAGE_VOLUMES)))
        with running_site(tmp_path, 1, 0) as site:
            equip(site, 1)
            cache = Project(site, "cache")
            cache.deploy()
            assert visits(cache) == 1
            site.ok("unit", "restart", "cache-redis")
            assert visits(cache) == 1

            previous.undo()
            site.kill(1)
            site.start(1)
            wait_until("the upgrade", lambda: [row.get("argosy") for row in site.rows("machine", "list")] == [VERSION])
            site.ok("--timeout=150", "unit", "restart", "cache-redis")
            assert visits(cache) == 2
            cache.run(1, "deploy", OPTION="--no-such-option")
            assert visits(cache) == 3
            cache.deploy()
            assert visits(cache) == 4
            with closing(site[1].engine()) as client:
                assert [one["Name"] for one in client.volumes()["Volumes"]] == ["cache.redis_1_data"]
