"""PostgreSQL from a Compose file on real Ceph: conversions, a migration that goes wrong, and backups."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator

import pytest

from ...waiting import wait_until
from ..apps import stock_images
from ..apps.project import accepting_local_files
from ..network import images
from ..network.site import Site
from .site import missing, storage_site

pytestmark = [
    pytest.mark.timeout(1800),
    pytest.mark.skipif(bool(missing()), reason=missing()),
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]

COMPOSE = """
services:
  db:
    image: postgres:15
    pull_policy: never
    environment: {POSTGRES_PASSWORD: secret, PGUSER: postgres}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 60}
    volumes:
      - data:/var/lib/postgresql/data
      - {type: bind, source: ./uploads, target: /uploads, x-argosy: {storage: shared, size: 64m}}
    deploy: {placement: {constraints: [node.hostname == h1]}}
  web:
    image: postgres:15
    pull_policy: never
    init: true
    environment: {PGPASSWORD: secret}
    command: [sh, -c, "until mv /tmp/job /tmp/taken 2>/dev/null; do sleep 1; done; sh /tmp/taken; sleep 1d"]
    volumes: [scans:/scans]
    tmpfs: [/var/lib/postgresql/data]
    deploy: {placement: {constraints: [node.hostname == h2]}}
  migrate:
    image: postgres:15
    pull_policy: never
    environment: {PGPASSWORD: secret}
    command: [psql, -h, db, -U, postgres, -c, "STATEMENT"]
    depends_on: {db: {condition: service_healthy}}
    deploy: {mode: replicated-job}
volumes:
  data: {x-argosy: {storage: local}}
  scans: {x-argosy: {storage: block, size: 64m}}
"""
#: Stores a file on one machine, then its row on another, and so on.
UPLOADER = r"""
n=0
while n=$((n + 1)); do
  printf '\\! : > /scans/%s; sleep 0.05\ninsert into scans values (%s);\n' $n $n
done | psql -q -h db -U postgres &
echo $! > /tmp/pid
"""
WEB, SCANS = "bank-web.service", "bank.scans"
DB, DATA, UPLOADS = "bank-db.service", "bank.data", "bank.uploads-dir"


def deploy(site: Site, statement: str, *options: str) -> None:
    (site.folder / "bank/compose.yaml").write_text(COMPOSE.replace("STATEMENT", statement))
    site.ok("app", "deploy", str(site.folder / "bank"), *options)


def shell(site: Site, script: str) -> str:
    wait_until("the database", lambda: site.inside(DB, "pg_isready").returncode == 0)
    done = site.inside(DB, "sh", "-ec", script)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def rows(site: Site, table: str = "t") -> int:
    return int(shell(site, f"psql -Atc 'select count(*) from {table}'"))


def back_up_during_uploads(site: Site, repository: str) -> int:
    """Returns the number of uploads by the end of the backup."""
    shell(site, "psql -c 'create table scans (n int)'")
    site.inside(WEB, "sh", "-c", 'printf %s "$1" > /tmp/new; mv /tmp/new /tmp/job', "sh", UPLOADER)
    wait_until("the first uploads", lambda: rows(site, "scans") >= 3)
    done = site.argosy("app", "backup", "bank", repository, "--max-pause", "120")
    site.inside(WEB, "sh", "-c", "kill $(cat /tmp/pid)")
    assert done.returncode == 0 and f"are of one moment: {DATA}, {SCANS}, {UPLOADS}" in done.stderr, done.stderr
    # The shared volume may be read on any machine, and is then named in the same line.
    for volume, machine in ((DATA, "h1"), (SCANS, "h2")):
        assert re.search(rf"^saving {volume}(, {UPLOADS})? on {machine}$", done.stderr, re.MULTILINE), done.stderr
    return rows(site, "scans")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with storage_site(tmp_path_factory.mktemp("operations"), network="routes") as site:
        for machine in site.machines.values():
            machine.ok("mount", "--make-shared", "/run")  # as under systemd
            stock_images.load(machine.engine(), stock_images.POSTGRES)
        (site.folder / "bank/uploads").mkdir(parents=True)
        (site.folder / "bank/uploads/picture").write_text("imported")
        (site.folder / "password").write_text("hunter2")
        site.ok("secret", "set", "restic-password", "--file", str(site.folder / "password"))
        deploy(site, "create table t as select generate_series(1, 1000) as n")
        yield site


def test_a_database_is_converted_migrated_backed_up_and_converted_back(site: Site) -> None:
    machine, _ = site.container(DB)
    other = machine.ok(
        "docker", "run", "-d", "--network=none", "-v", f"{DATA}:/d", "postgres:15", "sleep", "1d"
    ).strip()
    assert "is used by the container" in site.argosy("volume", "replicate", DATA).stderr  # after the first copy
    machine.ok("docker", "rm", "-f", other)
    assert rows(site) == 1000
    site.ok("volume", "replicate", DATA)
    assert rows(site) == 1000 and DATA not in machine.ok("docker", "volume", "ls", "-q").split()

    deploy(site, "delete from t")
    assert rows(site) == 0
    site.ok("volume", "restore", DATA, "--snapshot", "before-release-2")
    assert rows(site) == 1000

    repository = str(site.folder / "repository")
    site.ok("volume", "backup", DATA, repository, "--max-pause", "0")
    assert [row["safe"] for row in site.json("volume", "backups", DATA)] == [True]
    uploads = back_up_during_uploads(site, repository)
    shell(site, "psql -c 'delete from t'; rm /uploads/picture")
    site.ok("app", "restore", "bank", repository, "--yes")
    assert (rows(site), shell(site, "cat /uploads/picture")) == (1000, "imported")
    scans = [name for name in site.inside(WEB, "ls", "/scans").stdout.split() if name.isdigit()]
    assert 3 <= rows(site, "scans") < uploads and len(scans) - rows(site, "scans") in (0, 1)
    (site.folder / "bank/uploads/picture").write_text("edited")  # the backup knows that the service has not written it
    refusal = site.argosy("app", "deploy", str(site.folder / "bank")).stderr
    deploy(site, "delete from t", *accepting_local_files(refusal))
    assert shell(site, "cat /uploads/picture") == "edited"

    assert "its data from before a restore" in site.argosy("volume", "localize", DATA).stderr
    for row in site.json("volume", "snapshots", DATA):
        if row["snapshot"].startswith("before-restore"):
            site.ok("volume", "snapshots", DATA, "--delete", row["snapshot"])
    site.ok("volume", "localize", DATA)
    shell(site, "pg_amcheck --install-missing postgres")
    assert rows(site) == 1000
    site.ok("unit", "destroy", f"backup-{DATA}.service")
    assert site.json("app", "remove", "bank", "--volumes")["deleted_volumes"] == [DATA, SCANS, UPLOADS]


def test_edits_arrive_in_replicated_volumes_and_roll_back_on_another_machine(site: Site) -> None:
    folder, kinds, unit = site.folder / "edited", ("block", "shared"), "edited-app.service"

    def write(text: str) -> None:
        for path in (folder / kind / name for kind in kinds for name in ("code", "state")):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{text}\n")

    def files() -> list[str]:
        return wait_until("its files", lambda: site.inside(unit, "sh", "-c", "cat /block/* /shared/*").stdout.split())

    write("one")
    options = {"size": "64m", "edits": True}
    mounts = [
        {"type": "bind", "source": f"./{kind}", "target": f"/{kind}", "x-argosy": {"storage": kind, **options}}
        for kind in kinds
    ]
    app = {"image": images.MUSL, "pull_policy": "never", "command": "probe serve 80 up", "volumes": mounts}
    (folder / "compose.yaml").write_text(json.dumps({"services": {"app": app}}))
    site.ok("app", "deploy", str(folder))
    site.inside(unit, "sh", "-c", "echo own | tee /block/state /shared/state")
    write("two")
    assert site.ok("app", "deploy", str(folder)).count("conflict in state:") == 2
    assert files() == ["two", "own"] * 2
    first, _ = site.container(unit)
    site.ok("volume", "move", "edited.block-dir", "h1" if first is not site[1] else "h2")
    site.ok("app", "rollback", "edited")
    assert files() == ["one", "own"] * 2 and site.container(unit)[0] is not first
    site.ok("app", "remove", "edited", "--volumes")
