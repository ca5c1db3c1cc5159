"""The name of a clone gives nobody the logs, usage figures or deployments of another application."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import msgspec
import pytest

from actors.replica.messages import Propose
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.records import key_of
from argosy_core.store import commands
from kernel.errors import ArgosyError
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..shell import in_front_of
from ..units.test_figures import FixedMeter
from .journal import keep_logs
from .site import CloneSite, container, release


@pytest.fixture
def site(tmp_path, monkeypatch: pytest.MonkeyPatch) -> Iterator[CloneSite]:
    """A machine that keeps logs and usage figures, with the application ``shop``."""
    plain = Fleet._ports

    def ports(fleet, machine):
        found, *rest = plain(fleet, machine)
        meter = FixedMeter(machine, tmp_path / machine.name)
        meter.free_bytes = 2**31
        return replace(found, meter=meter), *rest

    monkeypatch.setattr(Fleet, "_ports", ports)
    keep_logs(monkeypatch)
    with World(1, Faults()) as world:
        made = CloneSite(world)
        deploy(made, "shop", "shop")
        yield made


def deploy(site: CloneSite, name: str, says: str, service: str = "web", **more) -> None:
    site.ask("app.deploy", **release({service: container(f"Environment=SAYS={says}", app=name)}, name), **more)
    site.settle(name)


def grant(site: CloneSite, name: str, role: str, *applications: str) -> str:
    return site.ask("access.grant", name=name, role=role, applications=list(applications))["token"]


def logs(site: CloneSite, **args) -> set[str]:
    return {line[1] for stream in site.ask("unit.logs", **args)["streams"] for line in stream["lines"]}


def every_way_to_read(site: CloneSite, name: str) -> list[set[str]]:
    unit = f"{name}-web.service"
    source = site.ask("unit.logs", units=[unit])["streams"][0]["source"]
    return [
        logs(site, app=name, earlier=True),
        logs(site, units=[unit], since=1.0),
        logs(site, units=[unit], grep="."),
        logs(site, after={source: "0:0"}),
        logs(site, app=name, after={source: "0:0"}),
        {line[1] for line in site.ask("unit.status", unit=unit)["log"]},
    ]


def first_figure(site: CloneSite, **subject: str) -> float:
    """The time of the first step that has a value."""
    found = site.ask("figures.series", points=360, **subject)
    return next(time for time, value in zip(found["times"], found["series"]["cpu"], strict=True) if value)


def test_a_clone_shows_nothing_of_a_removed_application_with_its_name(site: CloneSite) -> None:
    deploy(site, "payroll", "salary")
    site.world.run(70)
    site.ask("app.remove", name="payroll")
    administrator, reader = grant(site, "ann", "administrator"), grant(site, "rita", "reader")
    site.token = operator = grant(site, "ci", "operator", "shop")
    created = site.clone("payroll")["created"]
    site.world.run(70)
    for site.token in (operator, reader):
        assert every_way_to_read(site, "payroll") == [{"shop"}] * 6
        assert first_figure(site, app="payroll") == first_figure(site, unit="payroll-web") >= created
    site.token = administrator
    assert every_way_to_read(site, "payroll") == [{"salary", "shop"}] * 6
    assert first_figure(site, app="payroll") < created - 30


def test_a_service_that_a_clone_has_had_shows_nothing_from_before_the_clone(site: CloneSite) -> None:
    deploy(site, "pay-roll", "salary", "db")
    site.ask("app.remove", name="pay-roll")
    site.token = grant(site, "ci", "operator", "shop")
    site.clone("pay")
    deploy(site, "pay", "preview", "roll-db")
    deploy(site, "pay", "later")
    assert logs(site, app="pay", earlier=True) == {"shop", "preview", "later"}


def test_an_application_shows_nothing_of_an_earlier_clone_with_its_name(site: CloneSite) -> None:
    site.clone("wiki")
    site.world.run(70)
    site.ask("app.remove", name="wiki")
    removed = site.fleet.leader().wall()
    site.token = grant(site, "ci", "operator", "wiki")
    deploy(site, "wiki", "first")
    site.ask("app.remove", name="wiki")
    deploy(site, "wiki", "second")
    site.world.run(70)
    assert every_way_to_read(site, "wiki") == [{"first", "second"}] * 6
    assert first_figure(site, app="wiki") >= removed - 1
    site.token = ""
    assert "shop" in logs(site, app="wiki")


def test_a_clone_keeps_its_log_when_one_with_a_similar_name_is_removed(site: CloneSite) -> None:
    site.token = grant(site, "ci", "operator", "shop")
    site.clone("trial")
    site.clone("trial-2")
    site.ask("app.remove", name="trial")
    assert logs(site, app="trial-2") == {"shop"}


def as_version_0_5(site: CloneSite, key: bytes, **changes) -> None:
    record = {name: value for name, value in msgspec.json.decode(site.live[key].value).items() if name != "by_operator"}
    site.fleet.leader().host.raft.tell(Propose(commands.put(key, msgspec.json.encode(record | changes))))
    site.world.run(0.5)


@pytest.mark.parametrize("is_old", [False, True])
def test_a_clone_of_another_operator_takes_only_deployments_that_ask_for_it(site: CloneSite, is_old: bool) -> None:
    administrator, colleague = grant(site, "ann", "administrator"), grant(site, "olga", "operator", "shop")
    operator = grant(site, "ci", "operator", "shop")
    for site.token, name in ((operator, "billing"), (administrator, "review")):
        site.clone(name)
        if is_old:
            as_version_0_5(site, key_of(CLONES, name))
    for site.token in (administrator, colleague):
        with pytest.raises(ArgosyError, match="billing is a clone of shop that ci has created.*--clone billing"):
            deploy(site, "billing", "token")
    assert "token" not in site.text("billing-web")
    for site.token, name, more in (
        (operator, "billing", {}),
        (operator, "review", {}),
        (administrator, "billing", {"is_clone": True}),
    ):
        deploy(site, name, says := f"preview{len(more)}", **more)
        assert says in site.text(f"{name}-web") and "Sealed=yes" in site.text(f"{name}-web")


@pytest.fixture
def preview(site: CloneSite, tmp_path):
    """Runs ``argosy app`` in a folder that has the project ``shop``, with a shipped file and a secret."""
    (tmp_path / "shop/secrets").mkdir(parents=True)
    text = "[Container]\nImage=r.example/app:2\nNetwork=none\nSecret=token\n[X-Argosy]\nUpdate=monitor 0s\nFile=motto\n"
    for name, content in {"web.container": text, "motto": "hello", "secrets/token": "sesame"}.items():
        (tmp_path / "shop" / name).write_text(content)
    with in_front_of(site.fleet) as shell:

        def run(*words: str, status: int = 0) -> str:
            done = shell.run("app", *words, cwd=tmp_path)
            assert done.exit_code == status, done.output
            return done.output

        yield run


def test_a_preview_needs_its_clone(site: CloneSite, preview) -> None:
    assert "there is no clone trial" in preview("deploy", "shop", "--clone", "trial", status=1)
    assert "shop is an application, not a clone" in preview("deploy", "shop", "--clone", "shop", status=1)
    assert "it is empty" in preview("deploy", "shop", "--clone", "", status=2)
    assert "exclude each other" in preview("deploy", "shop", "--clone", "trial", "--name", "trial", status=2)
    with pytest.raises(ArgosyError, match="there is no clone trial"):
        deploy(site, "trial", "mail", is_clone=True)
    assert site.traces() == []
    preview("clone", "shop", "trial")
    assert "release 2 of trial: 1 to change" in preview("plan", "shop", "--clone", "trial", status=1)
    assert "release 2 of trial is live" in preview("deploy", "shop", "--clone", "trial")
    assert "Sealed=yes" in site.text("trial-web")
    preview("remove", "trial")
    assert "there is no clone trial" in preview("deploy", "shop", "--clone", "trial", status=1)


def test_nothing_is_sent_to_the_clone_of_another_operator(site: CloneSite, preview, tmp_path) -> None:
    site.token = grant(site, "ci", "operator", "shop")
    site.clone("billing")
    site.world.run(5)
    before = site.traces("billing")
    assert "that ci has created" in preview("deploy", "shop", "--name", "billing", status=1)
    assert site.traces("billing") == before


@pytest.mark.parametrize("words", [("shpo", "trial"), ("shop", "trial", "--ttl", "30d")])
def test_the_name_of_a_clone_that_was_refused_takes_no_deployment(site: CloneSite, preview, words) -> None:
    preview("clone", *words, status=2 if "--ttl" in words else 1)
    assert "the clone trial could not be made" in preview("deploy", "shop", "--name", "trial", status=1)
    assert site.traces() == []
    preview("remove", "trial")
    assert "release 1 of trial is live" in preview("deploy", "shop", "--name", "trial")


def test_a_clone_that_is_made_after_a_refusal_takes_deployments(site: CloneSite, preview) -> None:
    preview("clone", "shpo", "trial", status=1)
    preview("clone", "shop", "trial")
    assert "release 2 of trial is live" in preview("deploy", "shop", "--name", "trial")
    preview("remove", "trial")
    assert "release 1 of trial is live" in preview("deploy", "shop", "--name", "trial")


def test_a_refused_clone_reserves_no_name_that_is_somebody_elses(site: CloneSite) -> None:
    theirs = grant(site, "them", "operator", "wiki")
    site.token = grant(site, "ci", "operator", "shop")
    with pytest.raises(ArgosyError, match="used by the grant them"):
        site.clone("wiki")
    site.token = theirs
    deploy(site, "wiki", "hello")
    assert "Sealed" not in site.text("wiki-web")
