"""A deployment shows the notes that are true and new, and every warning."""

from __future__ import annotations

import pytest

from argosy.cli.files.imports import fill_volumes
from argosy.cli.session import ClientSession
from argosy_core.rules.apps.notes import digest_of

from ....mock_session import mock_session
from .desk import open_desk

VARIABLES = "containers also get INVOCATION_ID"
WARNING = "127.0.0.1 is reachable only from the machine"


@pytest.fixture
def desk(tmp_path):
    with open_desk(tmp_path, has_storage=True) as made:
        yield made


def test_old_notes_are_left_out_unless_everything_is_asked_for(desk):
    desk.edit("8080:80", "127.0.0.1:8080:80")
    assert "becomes a replicated block volume" in desk.run("app deploy .")
    desk.edit("THEME: light", "THEME: light, API_TOKEN: a-long-token")
    notes = [line for line in desk.run("app deploy .").splitlines() if line.startswith("note: ")]
    assert notes == ["note: web: environment: stored as secrets: API_TOKEN, DB_PASSWORD"]
    for command in ("app plan .", "app deploy . --verbose", "app deploy . --json"):
        output = desk.run(command)
        assert VARIABLES in output and WARNING in output


def test_a_service_that_gains_or_loses_replicas_is_neither_removed_nor_new(desk):
    desk.run("app deploy .")
    desk.edit("  worker:\n", "  worker:\n    scale: 2\n    init: true\n")
    lines = ["worker: its instances get new names", "worker: deploy.replicas added; init added"]
    assert desk.run("app deploy .").splitlines()[:2] == lines
    desk.edit("    scale: 2\n", "")
    assert desk.run("app deploy .").splitlines()[:2] == ["worker: deploy.replicas removed", lines[0]]


def test_a_start_interval_that_0_8_has_ignored_restarts_nothing(desk, monkeypatch):
    check = "    healthcheck: {test: 'true', start_period: 1m}\n"
    desk.edit("  worker:\n", "  worker:\n" + check.replace("1m", "1m, start_interval: 1s"))
    with monkeypatch.context() as patch:
        patch.setattr("argosy.cli.apps.deploying.loading.machine_versions", lambda session: {"m1": "0.8.0"})
        assert "start_interval has no effect until" in desk.run("app deploy .")
    assert "nothing to change" in desk.run("app deploy .")
    desk.edit("  web:\n", "  web:\n" + check)
    assert desk.run("app deploy .").startswith("web: healthcheck added\n")
    desk.edit("1m}", "1m, start_interval: 2s}")
    assert desk.run("app deploy .").startswith("web: healthcheck changed\n")
    desk.edit("  worker:\n", "  worker:\n    init: true\n")
    assert desk.run("app deploy .").startswith("worker: healthcheck changed; init added\n")


OPTIONAL = "depends_on: {db: {condition: service_started, required: false}}"


def test_a_dependency_that_becomes_optional_changes_its_service(desk):
    desk.run("app deploy .")
    desk.edit("depends_on: [db]", OPTIONAL)
    assert desk.run("app deploy .").startswith("web: depends_on changed\n")


@pytest.mark.parametrize(
    ("line", "change"),
    [("init: true", "depends_on changed; init added"), ("x-argosy: {serves_without: [db]}", "depends_on changed")],
)
def test_a_dependency_that_was_optional_with_0_8_waits_for_the_next_change(desk, monkeypatch, line, change):
    desk.edit("depends_on: [db]", OPTIONAL)
    with monkeypatch.context() as patch:
        patch.setattr("argosy.cli.apps.deploying.loading.machine_versions", lambda session: {"m1": "0.8.0"})
        desk.run("app deploy .")
    assert "nothing to change" in desk.run("app deploy .")
    desk.edit("  web:\n", f"  web:\n    {line}\n")
    assert desk.run("app deploy .").startswith(f"web: {change}\n")


def test_a_deployment_names_the_port_that_it_waits_for(desk):
    world = desk.site.world
    opens_at = world.now + 20
    world.machines["m1"].place.listens = lambda unit, port: world.now > opens_at
    assert "nothing listens at port 80" in desk.run("app deploy . --route web=shop.test --verbose")


def test_an_adopted_path_is_not_said_to_pin_its_service(desk):
    desk.edit('"rows:/rows"', '"/srv/rows:/rows", "/srv/logs:/logs"')
    assert "not replicated: /srv/logs, /srv/rows" in desk.run("app plan .", status=1)
    for command in ("app deploy . --adopt-path /srv/rows", "app plan ."):
        output = desk.run(command)
        assert "/srv/logs is a host path" in output and "/srv/rows is a host path" not in output


def test_a_clone_is_not_said_to_have_ports(desk):
    assert "are published on whichever machine" in desk.run("app deploy .")
    desk.run("app clone shop trial")
    assert "are published on whichever machine" not in desk.run("app deploy . --clone trial --verbose")


def test_warnings_are_printed_although_the_client_stops_following(desk):
    def interrupt(verb):
        if verb == "app.status":
            raise KeyboardInterrupt

    desk.edit("8080:80", "127.0.0.1:8080:80")
    desk.site.before_request = interrupt
    assert WARNING in desk.site.run("app", "deploy", desk.folder).stdout


def test_many_sites_are_listed_only_when_a_route_changes(desk):
    routes = " ".join(f"--route web={name}.test" for name in "abcde")
    assert desk.run(f"app deploy . {routes}").count("https://") == 5
    desk.edit("app:1", "app:2")
    output = desk.run("app deploy .")
    assert output.count("https://") == 1 and "and 4 more, 4 with a problem" in output


def test_a_change_that_moves_a_service_says_so(tmp_path):
    with open_desk(tmp_path, machines=3) as desk:
        desk.edit("[db]\n    deploy: {", "[db]\n    deploy: {placement: {constraints: [node.hostname == m1]}, ")
        desk.run("app deploy .")
        desk.edit("== m1", "== m2")
        assert "web: deploy.placement changed; leaves m1: " in desk.run("app deploy . --no-block")


def test_a_job_is_not_said_to_run_in_a_rollback(desk):
    desk.edit("[db]", "{migrate: {condition: service_completed_successfully}}")
    desk.edit("  worker:", "  migrate: {image: 'r.test/app:3'}\n  worker:")
    desk.run("app deploy .")
    desk.edit("db:1", "app:2")
    desk.run("app deploy .")
    assert "migrate: does not run again\n" in desk.run("app rollback shop --data --yes")


def test_a_folder_that_is_imported_again_is_news(tmp_path):
    (tmp_path / "row").write_text("1")
    session = mock_session(**{"call.return_value": []})
    (imported,) = fill_volumes(session, [], {"shop.rows": tmp_path}, dry_run=True)
    session.call.return_value = [
        {"volume": "shop.rows", "state": "used", "machine": "m1", "moving_to": "", "units": []}
    ]
    (skipped,) = fill_volumes(session, [], {"shop.rows": tmp_path}, dry_run=True)
    assert digest_of(imported) != digest_of(skipped)


def test_a_pipe_is_told_about_a_slow_step(desk):
    desk.run("app deploy .")
    desk.edit("monitor: 2s", "monitor: 14s")
    assert "web: updating" in desk.run("app deploy .")


def test_the_replies_of_0_6_are_accepted(desk, monkeypatch):
    ask = ClientSession.try_ask

    def as_0_6(session, verb, timeout=None, **args):
        args.pop("provenance", None)
        reply = ask(session, verb, timeout, **args)
        if verb in ("app.plan", "app.deploy"):
            del reply["summary"], reply["known_notes"], reply["facts"]
        for release in reply["releases"] if verb == "app.status" else ():
            del release["commit"], release["not_listening"]
        return reply

    with monkeypatch.context() as patch:
        patch.setattr(ClientSession, "try_ask", as_0_6)
        assert desk.run("app deploy .").startswith("shop-db.service, shop-web.service, shop-worker.service: create\n")
        assert "are published on whichever machine" in desk.run("app plan .")
        assert "Survives the loss of any one machine: no" in desk.run("app status shop")
