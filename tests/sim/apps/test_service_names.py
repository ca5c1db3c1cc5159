"""Every command takes and prints the names that a Compose file gives its services."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import click
import msgspec
import pytest
from msgspec.structs import replace

import argosy
from actors.replica.messages import Propose
from argosy.cli.commands.apps.app import app
from argosy.cli.session import ClientSession
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import key_of
from argosy_core.store import commands

from ..files.site import stored
from .stories.desk import Desk, open_desk

#: The stem of each service's unit.
STEMS = {"shop_web": "shop-web", "db_old": "db-old-2", "db-old": "db-old", "no_net": "no-net-2", "no-net": "no-net"}
BASE = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
#: The commands that act in a container. A simulated one has no processes, so they end when they name their unit.
REACHING = {
    "exec": "app exec shop {} true",
    "run": "app run shop {} true",
    "cp": "app cp shop {}:/file copy",
    "forward": "app forward shop {} 80",
    "logs": "app logs shop {}",
}
#: The commands that answer with the units that they have changed.
CHANGING = {"stop": "app stop shop {}", "start": "app start shop {}", "restart": "app restart shop {}"}


def write(desk: Desk, version: int = 1, **more: dict[str, Any]) -> None:
    base = BASE | {"image": f"r.test/app:{version}"}
    services = {name: base | ({"network_mode": "none"} if name.startswith("no") else {}) for name in STEMS}
    document = {"services": {name: keys | more.get(name, {}) for name, keys in services.items()}}
    (desk.folder / "compose.yaml").write_text(json.dumps(document))


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    with open_desk(tmp_path_factory.mktemp("names")) as desk:
        write(desk)
        desk.run("app deploy .")
        yield desk


def stems_in(value: object) -> set[str]:
    return set(re.findall(r"shop-([\w-]+?)(?:-run-\d+)?(?:@\d*)?\.service", str(value)))


def listed(desk: Desk) -> dict[str, str]:
    return {row["service"]: stems_in(row["unit"]).pop() for row in desk.json("app status shop")["services"]}


def test_these_are_all_commands_with_a_service_among_their_arguments() -> None:
    context = click.Context(app)
    arguments = {"service", "services", "counts", "destination"}
    found = {
        name
        for name in app.list_commands(context)
        if any(
            one.name in arguments and isinstance(one, click.Argument) for one in app.get_command(context, name).params
        )
    }
    assert found == {*REACHING, *CHANGING, "scale"}


def reached_by(desk: Desk, *lines: str) -> list[set[str]]:
    """Return the stems that each command first names to the cluster."""
    send = ClientSession.try_ask
    reached: list[set[str]] = []

    def intercept(session: ClientSession, verb: str, timeout: float | None = None, /, **args: Any) -> Any:
        if stems_in(args) and verb != "app.end-run":
            reached.append(stems_in(args))
            raise SystemExit(0)
        return send(session, verb, timeout, **args)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ClientSession, "try_ask", intercept)
        for line in lines:
            desk.run(line)
    return reached


@pytest.mark.parametrize("command", REACHING)
def test_a_command_reaches_the_container_of_the_named_service(desk: Desk, command: str) -> None:
    assert reached_by(desk, *map(REACHING[command].format, STEMS)) == [{stem} for stem in STEMS.values()]


@pytest.mark.parametrize("name", STEMS)
def test_a_command_changes_only_the_named_service(desk: Desk, name: str) -> None:
    for line in (*CHANGING.values(), "app scale shop {}=2", "app scale shop {}=1"):
        assert stems_in(desk.json(line.format(name))) == {STEMS[name]}, line


def test_other_spellings_work_unless_they_are_ambiguous(desk: Desk) -> None:
    for name, stem in {"shop-web": "shop-web", "Shop.Web": "shop-web", "db-old-2": "db-old-2"}.items():
        assert stems_in(desk.json(f"app start shop {name}")) == {stem}
    refusal = "shop has no service db.old; it has db-old, db_old, no-net, no_net, shop_web"
    assert refusal in desk.run("app stop shop db.old", status=1)
    assert refusal in desk.run("app logs shop db.old", status=2)


def test_tables_completion_and_the_package_have_the_names_of_the_file(desk: Desk) -> None:
    assert listed(desk) == STEMS
    assert set(STEMS) <= {line.partition(" ")[0] for line in desk.run("app status shop").splitlines()}
    assert desk.site.ask("names", {"kind": "service", "app": "shop", "prefix": "db"}) == ["db-old", "db_old"]
    status = msgspec.convert(desk.site.ask("app.status", {"name": "shop"}), argosy.AppStatus)
    assert {service.service for service in status.services} == set(STEMS)


def test_logs_have_the_names_of_the_file(desk: Desk) -> None:
    streams = desk.site.ask("unit.logs", {"app": "shop"})["streams"]
    assert {stream["service"].partition("@")[0]: stems_in(stream["unit"]).pop() for stream in streams} == STEMS


def test_a_schedule_tests_the_named_service(desk: Desk) -> None:
    desk.run("app update shop --every weekly --test db_old true")
    assert re.search(r"service\W+db_old", desk.site.ok("cluster", "export"))
    desk.run("app update shop --every never")


def test_a_deployment_teaches_what_an_old_history_lacks_and_restarts_nothing(desk: Desk) -> None:
    key = key_of(APPS, "shop")
    record = AppRecord.load(stored(desk.site, APPS)[key])
    old = replace(record, releases=tuple(replace(release, service_names={}) for release in record.releases))
    desk.site.fleet.leader().host.raft.ask(Propose(commands.put(key, old.dump()), 5.0), block=False)
    desk.site.world.run(1)
    assert listed(desk).keys() ^ STEMS.keys() == {"no_net", "no-net-2"}
    assert "has no service no_net" in desk.run("app stop shop no_net", status=1)
    assert desk.json("app deploy .")["changes"] == 0
    assert listed(desk) == STEMS


def test_options_follow_the_named_service_through_a_rollback(desk: Desk) -> None:
    ports = {"db_old": {"ports": ["8081:80"]}, "db-old": {"ports": ["8082:80"]}}
    write(desk, **ports)
    desk.run("app deploy .")
    write(desk, version=2, **ports)
    output = desk.run("app deploy . --close-port db_old=80 --route shop_web=shop.test,port=80")
    assert "no_net" in output and "no-net-2" not in output
    assert [row["service"] for row in desk.json("app routes shop")] == ["shop_web"]
    assert "db_old" in desk.run("app releases shop")
    assert "db_old: the port 8081:80 stays closed" in desk.run("app rollback shop")
    assert [desk.site.answers_on(port) for port in (8081, 8082)] == [False, True]


def test_a_live_service_keeps_its_unit(desk: Desk) -> None:
    write(desk)
    desk.run("app deploy .")
    file = desk.folder / "compose.yaml"
    services = json.loads(file.read_text())["services"]
    file.write_text(json.dumps({"services": services | {"shop-web": services["shop_web"]}}))
    assert "services.shop-web: the live service shop_web has this name" in desk.run("app deploy .", status=2)

    del services["db-old"], services["no-net"]
    file.write_text(json.dumps({"services": services | {"shop.web": services["shop_web"]}}))
    desk.run("app deploy .")
    assert listed(desk) == {
        "shop_web": "shop-web",
        "shop.web": "shop-web-2",
        "db_old": "db-old-2",
        "no_net": "no-net-2",
    }


def test_the_logs_of_a_service_that_has_returned_are_those_of_its_live_unit(desk: Desk) -> None:
    file = desk.folder / "compose.yaml"
    for names in (["shop_web", "a-b", "a_b"], ["shop_web"], ["shop_web", "a_b"]):
        file.write_text(json.dumps({"services": dict.fromkeys(names, BASE | {"image": "r.test/app:1"})}))
        desk.run("app deploy . --name shop")
    assert reached_by(desk, "app logs shop a_b") == [{"a-b"}]
    assert desk.run("app logs shop other", status=2).count("a_b") == 1


def test_doctor_suggests_edits_for_the_services_of_the_file(desk: Desk) -> None:
    write(desk, **{name: {"restart": "no"} for name in STEMS})
    desk.run("app deploy .")
    report = desk.json("doctor")
    edits = [finding["edit"] for finding in report["problems"] + report["missing"] if finding.get("edit")]
    assert set(re.findall(r"(?m)^  \"?([\w-]+)\"?:$", edits[0])) == set(STEMS)
