"""What `app deploy`, `app status` and `app restart` tell the person who runs them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.cli.output import show
from argosy.cli.session import die
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from kernel.util.host_port import host_of

from ..ingress.test_certificates import DIRECTORY, scene
from ..ports.processes import SimHandle
from ..shell import Shell, in_front_of, open_shell

WEB = "[Service]\nExecStart=/bin/serve {}\nUser=app\n[X-Argosy]\nUpdate=monitor 1s\n"
ROUTED = WEB + "Port=http\nRoute=shop.test\nRoute=plain.test/api,tls=none\n"


def project(folder: Path, **texts: str) -> Path:
    (folder := folder / "shop").mkdir(exist_ok=True)
    for name, text in texts.items():
        (folder / f"{name}.service").write_text(text)
    return folder


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_shell() as made:
        yield made


def test_sites_are_shown_with_what_keeps_a_browser_from_them(tmp_path: Path) -> None:
    with scene("") as s, in_front_of(s.fleet) as shell:
        ingress = host_of(shell.ask("machine.list", {})[0]["address"])
        shell.dns = {"shop.test": {"198.51.100.9"}, "plain.test": set()}
        lines = shell.ok("app", "deploy", project(tmp_path, web=ROUTED.format(1))).splitlines()
        assert lines[-6:-2] == [
            "http://plain.test/api",
            f"  its name is not in the DNS; point it at {ingress}",
            "https://shop.test/",
            f"  its name points at 198.51.100.9; unless that leads to the ingress, point it at {ingress}",
        ]
        assert "browsers do not trust" in lines[-2] and lines[-1] == "release 1 of shop is live"

        shell.dns = {"shop.test": {ingress}, "plain.test": {ingress}}
        assert "accepts the terms" in shell.run("ingress", "enable", "--acme", DIRECTORY).stderr
        site = json.loads(shell.ok("app", "status", "shop", "--json"))["sites"][1]
        assert (site["certificate"], site["dns"]) == ("pending", "") and "browsers warn until" in site["detail"]
        shell.dns = {"shop.test": {ingress, "2001:db8::9"}, "plain.test": {ingress, "198.51.100.9"}}
        status = shell.ok("app", "status", "shop")
        assert "also points at 2001:db8::9;" in status and "also points at 198.51.100.9;" in status
        shell.dns["plain.test"] = {ingress}
        s.wait(lambda: s.rows().get("acme/shop.test"), 600)
        assert shell.ok("app", "status", "shop").startswith("http://plain.test/api\nhttps://shop.test/\nshop: running")


def test_letsencrypt_is_a_name_for_its_directory_and_its_terms_are_printed() -> None:
    """Without a route, nothing is ordered, not even from the simulated server."""
    with scene("") as s, in_front_of(s.fleet) as shell:
        assert "https://letsencrypt.org/repository/" in shell.run("ingress", "enable", "--acme=letsencrypt").stderr
        stored = IngressConfig.load(s.stored(CONFIG)[CONFIG])
        assert stored.acme == "https://acme-v02.api.letsencrypt.org/directory"


@pytest.mark.parametrize("option", ["--acme=letsencrpyt", "--acme=", "--acme-email=a@shop.test"])
def test_machine_add_checks_its_acme_options_first(shell: Shell, option: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.provision.addition.add_machines", lambda *_: pytest.fail("machines were contacted"))
    refused = shell.run("machine", "add", option, "m1")
    assert refused.exit_code == 2 and "letsencrypt" in refused.stderr


def test_machine_add_with_acme_enables_the_ingress(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.provision.addition.add_machines", lambda _, __, wanted: ["m1"] * wanted.ingress)
    with scene("") as s, in_front_of(s.fleet) as shell:
        assert "m1" in shell.ok("machine", "add", "--acme", DIRECTORY, "m1")
        assert IngressConfig.load(s.stored(CONFIG)[CONFIG]).acme == DIRECTORY


def ignore_sigterm(monkeypatch: pytest.MonkeyPatch) -> None:
    kill = SimHandle.kill
    monkeypatch.setattr(SimHandle, "kill", lambda self, signal, *more: signal == 9 and kill(self, signal, *more))


def test_a_route_that_waits_for_a_release_is_no_critical_problem(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with scene("") as s, in_front_of(s.fleet) as shell:
        shell.ok("app", "deploy", project(tmp_path, web=ROUTED.format(1)))
        ignore_sigterm(monkeypatch)
        shell.ok("app", "deploy", "--no-block", project(tmp_path, web=ROUTED.format(2)))
        s.world.run(8)
        found = shell.ask("troubles", {})["troubles"]
        assert [one["severity"] for one in found] == ["warning"] * 2 and "waits for release 2" in found[0]["summary"]


def test_only_a_person_gets_the_current_directory_as_the_default(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "compose.yaml").touch()
    assert "Missing argument 'PATH'" in shell.run("app", "deploy", cwd=tmp_path).stderr
    monkeypatch.setattr(show, "is_for_person", lambda: True)
    monkeypatch.setattr(
        "argosy.cli.apps.deploying.loading.load", lambda path, *_, **__: die(f"read {path.resolve()}", 7)
    )
    assert f"read {tmp_path}" in shell.run("app", "deploy", cwd=tmp_path).stderr
    assert "no compose.yaml" in shell.run("app", "deploy", cwd=project(tmp_path)).stderr


def test_a_service_that_ignores_its_stop_signal_is_named_once(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = WEB.replace("User=app", "TimeoutStopSec=10")
    shell.ok("app", "deploy", project(tmp_path, web=text.format(1)))
    assert "stop signal" not in shell.run("app", "deploy", project(tmp_path, web=text.format(2))).stderr
    ignore_sigterm(monkeypatch)
    done = shell.run("app", "deploy", project(tmp_path, web=text.format(3)))
    assert done.exit_code == 0 and done.stderr.count("shop-web.service still runs") == 1 and "init: true" in done.stderr


def test_app_restart_takes_the_names_of_services(shell: Shell, tmp_path: Path) -> None:
    def processes() -> list[int]:
        return [row["pid_or_container"] for row in shell.ask("unit.list", {})]

    shell.ok("app", "deploy", project(tmp_path, db=WEB.format(1), web=WEB.format(1)))
    db, web = processes()
    assert "it has db, web" in shell.run("app", "restart", "shop", "web", "wbe").stderr and processes() == [db, web]
    shell.ok("app", "restart", "shop", "web")
    assert processes()[0] == db and processes()[1] != web
    shell.ok("app", "stop", "shop", "db")
    assert "db is a job, or is stopped" in shell.run("app", "restart", "shop", "db").stderr


def test_maintenance_is_switched_and_shown_on_the_command_line(shell: Shell, tmp_path: Path) -> None:
    shell.ok("app", "deploy", project(tmp_path, web=WEB.format(1)))
    (page := tmp_path / "page.html").write_bytes(b"\xff")
    refused = shell.run("app", "maintenance", "on", "shop", "--page", page)
    assert refused.exit_code == 2 and "UTF-8" in refused.stderr
    page.write_text("<p>soon")
    said = shell.ok("app", "maintenance", "set", "shop", "--page", page, "--retry-after", "10min")
    assert "its own page and Retry-After: 600" in said and "maintenance" not in shell.ok("app", "list")
    assert "no HTTP route" in shell.run("app", "maintenance", "on", "shop").stderr
    assert "'argosy app maintenance off shop' ends that" in shell.ok("app", "status", "shop")
    done = shell.run("app", "deploy", project(tmp_path, web=WEB.format(2)), "--maintenance")
    assert done.exit_code == 0 and "opens a maintenance window" in done.stdout and "is in maintenance" in done.stderr
    shell.ok("app", "maintenance", "off", "shop")
    assert json.loads(shell.ok("app", "status", "shop", "--json"))["maintenance"] is None
