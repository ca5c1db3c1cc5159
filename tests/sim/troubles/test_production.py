"""The commands that ``doctor`` prints take an application to production.

``tests/real/apps/test_production.py`` does the same with real containers, on one machine.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from actors.operator.verbs.apps import rehearsal
from argosy_core.rules.memory_settings import NO_SETTINGS
from argosy_core.rules.records.sides import unit_of
from argosy_core.rules.sessions import Observation
from argosy_core.rules.troubles.applications import overrides

from ...patient import follow, readme_compose
from ..fleet import Fleet
from ..journeys import backups
from ..journeys.site import Setting, Site, open_site
from ..notify.pager import TARGET_URL
from ..ports.processes import SimHandle, SimSession

MIB = 2**20
#: The open port of each service, and the peak of its memory.
SERVICES = {"shop-web.service": (8080, 300 * MIB), "shop-db.service": (5432, 40 * MIB)}
OWN = {"PASSWORD_FILE": "../password", "REPOSITORY": backups.ADDRESS, "URL": TARGET_URL, "PING_URL": "http://m.test/"}


@pytest.fixture
def facts() -> dict[str, int]:
    """The status that visitors get, and the hours for which the services have been measured."""
    return {"status": 200, "hours": 24}


@pytest.fixture
def programs(monkeypatch: pytest.MonkeyPatch, facts: dict[str, int]) -> dict[str, tuple[int, bytes]]:
    """The exit status and output of each program in the images.  Containers also get open ports and figures."""
    installed = {"wget": (0, b"  HTTP/1.1 200 OK\n"), "pg_isready": (0, b"")}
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
        ports = (f"{SERVICES[unit_of(handle._unit)][0]}/tcp",)
        statuses = {page.route: facts["status"] for page in request.requests}
        return answer(handle, on_news, 0, msgspec.json.encode(Observation(True, ports, statuses, NO_SETTINGS)))

    def with_figures(site, session, verb, timeout=None, /, **args):
        if verb == "figures.series":
            peaks = [None, SERVICES[args["unit"]][1], MIB, *[MIB] * facts["hours"]]
            return {"series": {"memory_peak_bytes": peaks}, "step_s": 3600}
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
    assert "300 MiB in about 24 hours" in override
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


def test_a_backup_is_remembered_after_a_reboot(site, shop):
    site.ok("app", "deploy", ".", cwd=shop)
    site.ok("secret", "set", "restic-password", "--file", "../password", cwd=shop)
    site.ok("app", "backup", "shop", backups.ADDRESS, "--every", "daily")
    site.world.run(2)
    site.cut_power(0, 2)
    site.world.run(30)
    assert "backup.shop.service succeeded on " in site.run("doctor").stdout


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


def test_app_status_shows_the_findings_of_its_application_in_the_order_of_doctor(site, shop):
    site.ok("app", "deploy", "compose.yaml", "--env-file", ".env", cwd=shop)
    (shop / "other.yaml").write_text("services: {web: {image: 'r.test/web:1'}}")
    site.ok("app", "deploy", "other.yaml", "--name", "other", cwd=shop)
    report = site.ask("doctor", {})
    by_id = {finding["id"]: finding for finding in report["problems"] + report["missing"]}
    shown = json.loads(site.ok("app", "status", "shop", "--json"))["findings"]
    of_others = ("no-cluster-backup", "no-heartbeat", "other-web.service")
    assert shown == json.loads(json.dumps([by_id[name] for name in report["order"] if not name.endswith(of_others)]))
    assert by_id["quorum-margin"]["fix"] == "argosy machine add --docker --storage USER@HOST1 USER@HOST2"
    port = by_id["obstacle/published-port/shop-web.service"]
    assert port in report["missing"]
    assert port["fix"] == "argosy app deploy . --file compose.yaml --env-file .env --route web=tcp:8080"
    status = site.ok("app", "status", "shop", "--verbose")
    print(status)
    assert status.count(f"obstacle: {port['summary']}") == 1 and "missing: nobody gets alerts" in status


def test_machines_without_docker_are_an_obstacle_that_leaves_the_exit_status_alone(tmp_path, shop, monkeypatch):
    def with_one_engine(fleet, machine):
        ports, *rest = ports_of(fleet, machine)
        return ports if machine.name == "m1" else replace(ports, containers=None), *rest

    ports_of = Fleet._ports
    monkeypatch.setattr(Fleet, "_ports", with_one_engine)
    with open_site(tmp_path, Setting(1, machines=3)) as site:
        site.publish("r.test/web:1")
        site.publish("postgres:17")
        site.ok("app", "deploy", ".", cwd=shop)
        fix = "argosy machine add --docker USER@HOST_OF_m2 USER@HOST_OF_m3"
        assert fix in site.ok("doctor", "--skip=backups", "--skip=health-checks")
        assert fix in site.ok("app", "status", "shop", "--verbose")


def deploy_with(site: Site, shop: Path, **services: dict[str, object]) -> None:
    (shop / "compose.override.yaml").write_text(json.dumps({"services": services}))
    site.ok("app", "deploy", ".", "--route", "web=a.test", cwd=shop)


def test_a_weak_check_is_replaced_by_one_that_gets_the_answer_of_a_visitor(site, shop, facts):
    old = "curl -sS --noproxy '*' -o /dev/null -w '%{http_code}' http://127.0.0.1:8080/ | grep '^[1-4]'"
    deploy_with(site, shop, web={"healthcheck": {"test": ["CMD-SHELL", old]}})
    weak = "weak-health-check/shop-web.service"
    for status in (500, 404):
        facts["status"] = status
        assert not findings(site)[weak]["edit"]
    facts["status"] = 200
    edit = findings(site)[weak]["edit"]
    assert "Host: a.test" in edit and "X-Forwarded-Proto: https" in edit
    (shop / "compose.override.yaml").write_text(edit)
    site.ok("app", "deploy", ".", cwd=shop)
    assert weak not in findings(site)


def test_a_connection_neither_hides_a_failing_client_nor_vouches_for_an_update(site, shop, programs):
    programs.update(nc=(0, b""), pg_isready=(1, b""))
    deploy_with(site, shop)
    assert not findings(site)["no-health-check/shop-db.service"]["edit"]
    del programs["pg_isready"]
    edit = findings(site)["no-health-check/shop-db.service"]["edit"]
    assert "only opens a connection" in edit
    (shop / "compose.override.yaml").write_text(edit)
    site.ok("app", "deploy", ".", cwd=shop)
    assert "the health check of shop-db.service only opens a connection" in site.run("doctor").stdout
    for verb in (rehearsal.SUBJECTS, rehearsal.SERVICES):
        assert [row["name"] for row in site.ask(verb.name, {"name": "shop"}) if row["is_checked"]] == ["web"]


def test_a_new_service_gets_a_limit_only_from_its_settings(tmp_path, shop, programs, facts):
    facts["hours"] = 1
    with open_site(tmp_path, Setting(1, machines=3)) as site:
        site.publish("r.test/web:1")
        site.publish("postgres:17")
        deploy_with(site, shop, db={"command": "postgres -c shared_buffers=2GB", "mem_limit": "1g"})
        site.ok("storage", "enable")
        found = findings(site)
        edit = found["low-memory-limit/shop-db.service"]["edit"]
        assert edit.count("mem_limit: ") == 1 and "mem_limit: 8448m" in edit
        assert f"shop-web.service: {overrides.TOO_BRIEF}" in found["no-memory-limit"]["remedy"]
