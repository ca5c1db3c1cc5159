"""Follows the runbook for a lost cluster, and then the doctor's advice."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import run_argosy
from ..network.site import ENGINE, Site, missing
from . import stock_images
from .data.backups import API_KEY, deploy_tally, problems, site_with, values, write
from .project import RELEASE_S, Project
from .stock_images import NGINX, REDIS

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

MANUAL = Path(__file__).parents[3] / "docs/guides/recovery.md"
QUEUE_IMAGE = replace(REDIS, name="queue:1", folders=("data", "spool"))
QUEUE = "[Container]\nImage=localhost/queue:1\nVolume=jobs:/data\nExec=redis-server --appendonly yes\n"
#: The runbook's words in capitals.
WORDS = {"APP": "tally", "VOLUME": "jobs", "TAG": "localhost/queue:1", "NAME": "ci", "ROLE": "operator"}


def runbook() -> list[str]:
    """The commands of its table."""
    section = MANUAL.read_text().partition("## Everything is lost")[2].partition("\n## ")[0]
    commands = re.findall(r"^\|.*?\| `(argosy (?:app|volume|image|access) [^`]+)`", section, re.MULTILINE)
    return [" ".join(WORDS.get(word, word) for word in command.split()) for command in commands]


def run(site: Site, command: str) -> None:
    """Run a command on the client's machine, which has an engine."""
    words = ("--context", "h1/context.toml", f"--timeout={RELEASE_S}", *shlex.split(command)[1:])
    done = run_argosy(site.folder, *words, before=site.client.command("env", "DOCKER_HOST=unix:///run/docker.sock"))
    assert done.returncode == 0, f"{command}: {done.stderr}"


def save(site: Site, safe: Path) -> None:
    tally = deploy_tally(site)
    write(tally, "saved")
    stock_images.load(site.client.engine(), QUEUE_IMAGE)
    run(site, f"argosy image push {WORDS['TAG']}")
    site.submit({"queue.container": QUEUE})
    site.ok("unit", "start", "queue")
    wait_until("Redis", lambda: "OK" in site.inside("queue", "redis-cli", "set", "job", "saved").stdout)
    site.ok("access", "grant", "ci", "--role", "operator", "--app", "tally")
    for subject in ("app backup tally", "volume backup jobs"):
        run(site, f"argosy {subject} {safe}/repository --every 2099-01-01")
    site.ok("cluster", "snapshot", "save", str(safe / "store.snap"))
    (safe / "recovery.key").write_text(site.ok("secret", "recovery-key"))


def found_from_snapshot(site: Site, safe: Path) -> str:
    site.open()
    site.client.start_engine()
    for machine in (site.client, *site.machines.values()):
        stock_images.load(machine.engine(), REDIS, NGINX)
    stock_images.load(site.client.engine(), QUEUE_IMAGE)
    options = (f"--recovery-key={safe}/recovery.key", "--name=h1", "--data-dir=h1", f"--transport={site.address(1)}")
    done = run_argosy(
        site.folder, "cluster", "snapshot", "restore", f"{safe}/store.snap", *options, before=site[1].command()
    )
    assert done.returncode == 0, done.stderr
    site.start(1)
    wait_until("the founder", lambda: site.ready() == ["h1"])
    site.join(2, "agent")
    wait_until("both machines", lambda: len(site.ready()) == 2)
    return done.stdout


def test_the_doctor_leads_from_a_snapshot_to_a_whole_cluster(tmp_path: Path) -> None:
    with site_with(tmp_path / "old", REDIS, NGINX) as old:
        save(old, tmp_path)
    (tmp_path / "new").mkdir()
    site = Site(tmp_path / "new", 2, ENGINE)
    try:
        assert "'argosy doctor'" in found_from_snapshot(site, tmp_path)
        found = problems(site).values()
        assert not [one for one in found if "the unit's requirements" in one["remedy"]]
        assert next(iter(found))["id"].startswith("image-gone/"), "a unit fails if its volume comes first"
        assert len(runbook()) == 4
        for command in runbook():
            fixes = {one["fix"] for one in found if one["fix"].startswith(command)}
            assert len(fixes) == 1, (command, found)
            run(site, fixes.pop().replace("MACHINE", "h2"))

        tally = Project(site, "tally")
        assert (values(tally), tally.read("cache", "echo $API_KEY")) == ({"saved"}, API_KEY)
        wait_until("the queue", lambda: site.inside("queue", "redis-cli", "get", "job").stdout == "saved\n")
        assert "running" in site.ok("--context", "ci.toml", "app", "status", "tally")
        assert tally.read("store", "cat /data/seeds") == "seeded"
        assert problems(site) == {}, "the cache has waited for its data, so it has never started empty"
    finally:
        site.stop()
