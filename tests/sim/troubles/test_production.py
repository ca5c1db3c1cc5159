"""The commands that ``doctor`` prints take an application to production.

``tests/real/apps/test_production.py`` does the same with real containers, on one machine.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from fleet.sessions import Observation
from runners.sim.processes import SimHandle, SimSession

from ...patient import follow, readme_compose
from ..journeys import backups
from ..journeys.site import Setting, Site, open_site
from ..notify.pager import TARGET_URL

MIB = 2**20
#: The open port of each service, and the peak of its memory.
SERVICES = {"shop-web.service": (8080, 300 * MIB), "shop-db.service": (5432, 40 * MIB)}
OWN = {"PASSWORD_FILE": "../password", "REPOSITORY": backups.ADDRESS, "URL": TARGET_URL, "PING_URL": "http://m.test/"}


@pytest.fixture
def programs(monkeypatch: pytest.MonkeyPatch) -> dict[str, tuple[int, bytes]]:
    """The exit status and output of each program in the images.  Containers also get open ports and figures."""
    installed = {"wget": (0, b""), "pg_isready": (0, b"")}
    request = Site._request

    def answer(handle, on_news, status, output):
        session = SimSession(())
        session.code = status
        session._output = [("stdout", output)]
        handle._owner.machine.later(0.01, on_news)
        return session

    def enter(handle, name, command, size, on_news):
        words = " ".join(command.argv).split()
        return answer(handle, on_news, *next((installed[word] for word in words if word in installed), (127, b"")))

    def observe(handle, request, size, on_news):
        ports = (f"{SERVICES[handle._unit][0]}/tcp",)
        return answer(handle, on_news, 0, msgspec.json.encode(Observation(True, ports)))

    def with_figures(site, session, verb, timeout=None, /, **args):
        if verb == "figures.series":
            return {"series": {"memory_peak_bytes": [None, SERVICES[args["unit"]][1], MIB, MIB, MIB]}, "step_s": 300}
        return request(site, session, verb, timeout, **args)

    monkeypatch.setattr(SimHandle, "enter", enter)
    monkeypatch.setattr(SimHandle, "open_channel", observe)
    monkeypatch.setattr(Site, "_request", with_figures)
    return installed


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    folder = tmp_path / "shop"
    folder.mkdir()
    (folder / "compose.yaml").write_text(readme_compose().replace("build: .", "image: r.test/web:1"))
    (folder / ".env").write_text("DB_PASSWORD=made-up\n")
    (tmp_path / "password").write_text("made-up")
    return folder


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path, programs: object) -> Iterator[Site]:
    with open_site(tmp_path, Setting(1, machines=getattr(request, "param", 1))) as site:
        site.publish("r.test/web:1")
        site.publish("postgres:17")
        yield site


def findings(site: Site) -> dict[str, dict[str, str]]:
    report = json.loads(site.run("doctor", "--json").stdout)
    return {one["id"]: one for one in report["problems"] + report["missing"]}


@pytest.mark.thorough
@pytest.mark.parametrize("site", [3], indirect=True)
def test_the_printed_commands_lead_to_a_clean_report(site, shop):
    def run(line: str) -> None:
        for command in line.split("argosy ")[1:]:
            site.ok(*shlex.split(command.partition(" > ")[0].removesuffix(" && ")), cwd=shop)
        site.world.run(5)

    run("argosy app deploy . --route web=shop.example.com")
    followed = follow(lambda: site.run("doctor").stdout, run, shop, OWN)
    assert [command.partition(" > ")[0] for command in followed] == [
        "argosy secret set restic-password --file PASSWORD_FILE",
        "argosy app backup shop REPOSITORY --every daily",
        f"argosy cluster backup {backups.ADDRESS} --every daily",
        "(umask 077; argosy secret recovery-key",
        "argosy storage enable",
        "argosy volume replicate shop.data",
        "argosy notify add URL && argosy notify test",
        "argosy notify heartbeat PING_URL",
        "argosy app deploy . --rehearse",
        "argosy app backup shop --verify weekly",
    ]
    override = (shop / "compose.override.yaml").read_text()
    assert override.count("mem_limit: 1024m") == 2 and "pg_isready" in override and "wget" in override
    assert "300 MiB in about 10 minutes" in override
    assert site.ok("doctor").endswith("\nno problems in what could be checked\n")
    assert "Survives the loss of any one machine: yes" in site.ok("app", "status", "shop")


def test_only_a_check_that_passes_is_suggested_with_the_options_of_the_last_deployment(site, shop, programs):
    def web() -> dict[str, str]:
        return findings(site)["no-health-check/shop-web.service"]

    (shop / "compose.yaml").write_text((shop / "compose.yaml").read_text().replace("    restart: always\n", "", 1))
    site.ok(*"app deploy shop/compose.yaml --env-file shop/.env --route web=a.test".split(), cwd=shop.parent)
    for answer in ((1, b""), (0, b"  HTTP/1.1 302 Found\n")):
        programs["wget"] = answer
        assert not web()["edit"]
    del programs["wget"]
    advice = web()
    assert "healthcheck: {disable: true}" in advice["edit"] and "restart: unless-stopped" in advice["edit"]
    files = "--file compose.yaml --file compose.argosy.yaml --env-file .env"
    assert advice["fix"] == f"argosy app deploy . {files} --rehearse"
    (shop / advice["edit_file"]).write_text(advice["edit"])
    site.ok("app", "deploy", ".", *files.split(), cwd=shop)
    assert not [one for one in findings(site) if one.endswith(".service")]
    last_line = site.ok("doctor", "--skip=quorum", "--skip=backups").splitlines()[-1]
    assert last_line == "no problems in what could be checked; 2 precautions are missing for production"


@pytest.mark.thorough
def test_a_backup_is_remembered_after_a_reboot(site, shop):
    site.ok("app", "deploy", ".", cwd=shop)
    site.ok("secret", "set", "restic-password", "--file", "../password", cwd=shop)
    site.ok("app", "backup", "shop", backups.ADDRESS, "--every", "daily")
    site.world.run(2)
    site.cut_power(0, 2)
    site.world.run(30)
    assert "backup.shop.service succeeded on " in site.run("doctor").stdout


@pytest.mark.thorough
def test_the_advised_deployment_repeats_the_live_release(site, shop, monkeypatch):
    def advice() -> dict[str, str]:
        return findings(site)["no-health-check/shop-web.service"]

    (shop / "staging.yaml").write_text("services: {web: {environment: {STAGE: test}}}\n")
    site.ok("app", "deploy", ".", "--route", "web=a.test", cwd=shop)
    site.ok("app", "deploy", "compose.yaml", "--file", "staging.yaml", cwd=shop)
    site.ok("app", "rollback", "shop")
    assert advice()["fix"] == "argosy app deploy . --rehearse"
    site.fleet.data["m1"]["shop.data"] = b"rows"
    site.ok("app", "clone", "shop", "trial")
    assert site.ask("app.deployed", {"name": "trial"})["invocation"] is None
    monkeypatch.setenv("COMPOSE_PROFILES", "workers")
    site.ok("app", "deploy", "compose.yaml", "--file", "staging.yaml", cwd=shop)
    assert "your usual options" in advice()["remedy"]
