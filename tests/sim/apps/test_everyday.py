"""Stopping, starting, scaling, one-off containers and schedules, and what operators may do with them."""

from __future__ import annotations

from typing import Any
from unittest.mock import patch

import pytest

from actors.operator.command import Command
from actors.unit.sessions import Sessions
from argosy.control.audit import about
from argosy_core.rules.records import PLACES, PlaceRecord
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.errors import ArgosyError
from kernel.sim import Faults, World

from ..files.site import until
from ..images.yard import Yard
from ..notify.test_notifier import scene
from ..ports.processes import SimHandle
from ..storage.volume_site import VolumeSite
from . import shop as shops
from .test_rights import CONTAINER, PROCESS, deploy, yard

__all__ = ["yard"]

WEB = CONTAINER.format("x:1")
FILES = {
    "db.container": CONTAINER.format("postgres:17") + "Volume=%p:/var/lib/postgresql/data\n",
    "web.container": WEB + "[X-Argosy]\nStartRequires=db.service\n",
}


def running(yard: Yard) -> set[str]:
    return {unit[5:-8] for unit, machines in yard.fleet.books.running.items() if machines}


def app(yard: Yard, verb: str, *words: str, status: int = 0) -> str:
    done = yard.run("app", verb, "shop", *words)
    assert done.exit_code == status, done.output
    return done.output


def run(yard: Yard, service: str, **options: Any) -> UnitSpec:
    unit = yard.relay("app.run", {"name": "shop", "service": service, "options": options})["unit"]
    return parser.load_shared(unit, yard.ask("unit.records", {"units": [unit]})[0]["content"])


def test_services_stop_and_start_with_their_extra_replicas(yard: Yard) -> None:
    assert not deploy(yard, "shop", FILES)
    assert "it has db, web" in app(yard, "stop", "wbe", status=1)
    assert "second server" in app(yard, "scale", "web=3", "db=2", status=1) and running(yard) == {"db", "web"}
    app(yard, "scale", "web=3")
    app(yard, "stop", "db")
    assert running(yard) == {"web", "web@2", "web@3"}
    app(yard, "stop")
    assert not running(yard)
    app(yard, "start", "web")
    app(yard, "scale", "web=2")
    app(yard, "restart")
    assert running(yard) == {"db", "web", "web@2"}
    app(yard, "scale", "web=0")
    assert running(yard) == {"db"}


def test_deployments_and_removals_leave_no_extras(yard: Yard) -> None:
    assert not deploy(yard, "shop", FILES)
    app(yard, "scale", "web=3")
    assert not deploy(
        yard, "shop", {"db.container": FILES["db.container"], "web@.container": WEB + "[X-Argosy]\nReplicas=2\n"}
    )
    until(yard, lambda: running(yard) == {"db", "web@1", "web@2"})
    app(yard, "scale", "web=1")
    run(yard, "web")
    until(yard, lambda: running(yard) == {"db", "web@1", "web-run-1@1"})
    assert not deploy(yard, "shop", FILES)
    app(yard, "scale", "web=2")
    run(yard, "web", is_detached=True)
    app(yard, "remove")
    assert not yard.ask("unit.files", {})


def test_a_database_waits_for_a_one_off_container_which_ends_without_its_client(yard: Yard) -> None:
    assert not deploy(yard, "shop", FILES)
    assert run(yard, "db", argv=["sh"]).container.binds == ["shop.shop-db:/var/lib/postgresql/data:ro"]
    app(yard, "stop", "db")
    assert run(yard, "db").container.binds == ["shop.shop-db:/var/lib/postgresql/data"]
    with pytest.raises(ArgosyError, match=r"shop-db-run-2\.service is using"):
        run(yard, "db", argv=["postgres"])
    app(yard, "start", "--no-block")
    yard.world.run(10)
    assert running(yard) == {"web", "db-run-1", "db-run-2"}
    until(yard, lambda: running(yard) == {"web", "db"})


def test_options_need_the_rights_of_their_keys(yard: Yard) -> None:
    more = {"files.container": WEB + "Volume=/srv/a:/a\nUser=7\n", "root.container": WEB + "Privileged=yes\n"}
    assert not deploy(yard, "shop", {"web.container": WEB.replace("=none", "=bridge"), **more})
    assert run(yard, "web", is_privileged=True).container.is_privileged
    yard.act_as(role="operator", applications=["shop"])
    assert run(yard, "web", user="0", volumes=["other.data:/d"], is_detached=True).volumes == ("shop.other.data",)
    assert run(yard, "files", argv=["a\nPrivileged=yes"]).container.exec == ["a\nPrivileged=yes"]
    for line in (
        "run --privileged web",
        "run -v /srv:/x web",
        "run --cap-add NET_ADMIN web",
        "run -p 80:80 web",
        "run -u 0 files",
        "run root",
        "exec --privileged web",
        "exec -u 0 files",
        "exec root",
        "cp files:/a -",
        "forward root 0:80",
        "scale files=2",
    ):
        assert "administrator" in app(yard, *line.split(), status=1), line
    assert "control character" in app(yard, "run", "-w", "/\nPrivileged=yes", "web", status=2)
    app(yard, "scale", "web=2")
    assert "name shop; web=2" in str(yard.ask("access.log", {}))
    _, second = yard.relay("app.replicas", {"name": "shop", "service": "web"})
    assert yard.relay(
        "app.exec", {"unit": second["unit"], "on": second["machine"], "argv": ["id"], "options": {"user": "0"}}
    )


@pytest.mark.parametrize("grant", [{"role": "reader"}, {"role": "operator", "applications": ["other"]}])
def test_other_roles_may_do_none_of_it(yard: Yard, grant: dict[str, Any]) -> None:
    assert not deploy(yard, "shop", {"web.container": WEB})
    yard.act_as(**grant)
    for line in ("exec web", "run web", "stop", "start", "scale web=2", "cp web:/a -", "forward web 0:80"):
        assert "your" in app(yard, *line.split(), status=1), line


def test_a_job_that_is_nearly_always_running_shows_and_notifies_its_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shops, "MIGRATION_S", 58.0)
    job = "[Service]\nType=oneshot\nExecStart=/bin/migrate bad\n[X-Argosy]\nApplication=shop\n"
    with scene(1, 0) as stage:
        server, shop = stage.add("hook"), shops.Shop(stage, monkeypatch)
        assert not shop.outcome({"job": job, "job.timer": "[Timer]\nOnCalendar=minutely\n"})
        until(stage, lambda: shop.status()["schedules"][0]["result"].startswith("failed"), 150)
        (row,) = shop.status()["schedules"]
        assert row["next"] - row["last"] == pytest.approx(2, abs=1)
        stage.world.run(45)
        assert len(server.titles) == 1 and "shop-job.service" in server.titles[0]


def test_a_one_off_container_mounts_the_replicated_volume_of_a_stopped_service(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        site = VolumeSite(world, agents=1, size=1, before=lambda fleet: setattr(fleet, "has_engines", True))
        files = {"db": shops.container("1", "[Container]\nVolume=shop.data:/data\n[X-Fleet]\nMachineID=a1\n")}
        assert not shops.Shop(site, monkeypatch).outcome(files)
        site.fleet.do("app.stop", name="shop")
        site.fleet.do("app.run", name="shop", service="db")
        site.wait(lambda: site.where("shop-db-run-1") == "a1")
        (place,) = (item for key, item in site.live.items() if key.startswith(PLACES) and b"-run-" in key)
        assert dict(PlaceRecord.load(place.value).mounts) == {"shop.data": site.record("shop.data").name}
        assert site.writers("shop.data") == ["a1"]


@pytest.mark.parametrize(
    ("keys", "volumes"), [("[Service]\nExecStopPost=/bin/true\n", []), ("Volume=/etc:/host\n", ["spare:/host"])]
)
def test_an_operator_gets_no_copy_of_a_service_of_root(yard: Yard, keys: str, volumes: list[str]) -> None:
    """The copy lacks the key, but has the secrets of the service, and the volumes that root trusts."""
    assert not deploy(yard, "shop", {"web.container": WEB + "Volume=data:/data\n" + keys})
    yard.act_as(role="operator", applications=["shop"])
    with pytest.raises(ArgosyError, match="root on the machine"):
        run(yard, "web", argv=["sh"], volumes=volumes)


def test_a_session_cannot_choose_the_folder_that_root_reads_credentials_from(yard: Yard) -> None:
    assert not deploy(yard, "shop", {"api.service": PROCESS})
    (api,) = yard.relay("app.replicas", {"name": "shop", "service": "api"})
    request = {"unit": api["unit"], "on": api["machine"], "argv": ["id"]}
    assert yard.relay("app.exec", request | {"options": {"environment": ["A=b"]}})
    with pytest.raises(ArgosyError, match="ARGOSY_TOKEN_FILE"):
        yard.relay("app.exec", request | {"options": {"environment": ["ARGOSY_TOKEN_FILE=/srv/other/x"]}})


def test_an_operator_forwards_no_port_of_the_machine(yard: Yard) -> None:
    assert not deploy(yard, "shop", {"web.container": WEB.replace("=none", "=host") + "DropCapability=ALL\n"})
    yard.act_as(role="operator", applications=["shop"])
    (web,) = yard.relay("app.replicas", {"name": "shop", "service": "web"})
    with pytest.raises(ArgosyError, match="only administrators"):
        yard.relay("app.forward", {"unit": web["unit"], "on": web["machine"], "port": 80})


def test_forwarded_connections_do_not_flood_the_audit_log(yard: Yard) -> None:
    assert not deploy(yard, "shop", {"web.container": WEB})
    (web,) = yard.relay("app.replicas", {"name": "shop", "service": "web"})
    with patch.object(Sessions, "enter", return_value="opened"):
        for port in (80, 80, 81, 80):
            yard.relay("app.forward", {"unit": web["unit"], "on": web["machine"], "port": port})
    log = str(yard.ask("access.log", {}))
    assert (log.count("port 80;"), log.count("port 81;")) == (1, 1)


def test_the_audit_log_has_the_unit_and_the_powers_but_no_variables() -> None:
    assert about(Command("app.cp", {"path": "/a" * 200, "unit": "shop-db.service"})).endswith("…; unit shop-db.service")
    options = {"user": "0", "volumes": ["/:/host"], "environment": ["A=b"], "argv": ["sh"]}
    assert about(Command("app.run", {"name": "shop", "options": options})) == "name shop; user 0; volumes /:/host"


def test_added_replicas_stay_with_the_files_of_the_first(yard: Yard) -> None:
    assert not deploy(yard, "shop", {"web.container": WEB + "Volume=/srv/notes:/data\n"})
    assert "write to /srv/notes" in app(yard, "scale", "web=3")
    machines = [one["machine"] for one in yard.relay("app.replicas", {"name": "shop", "service": "web"})]
    assert machines == machines[:1] * 3


def test_a_stop_has_its_own_grace_period_once(yard: Yard) -> None:
    def seconds(*words: str) -> float:
        app(yard, "start")
        begun = yard.world.now
        app(yard, "stop", *words)
        assert not running(yard)
        return yard.world.now - begun

    assert not deploy(yard, "shop", {"web.container": WEB + "StopTimeout=5\n"})
    kill = SimHandle.kill
    with patch.object(SimHandle, "kill", lambda handle, number, whole: number == 9 and kill(handle, number, whole)):
        assert seconds("-t", "0") < 5 < seconds() < 12 < seconds("--timeout", "12")


def test_variables_come_from_files_and_options_override_them(yard: Yard) -> None:
    (file := yard.folder / "env").write_text("# both\nA='a b'\nB=file\n")
    with patch("argosy.cli.commands.apps.services.one_off", side_effect=SystemExit(0)) as made:
        app(yard, "run", "--env-from-file", str(file), "-e", "B=option", "web")
    assert not deploy(yard, "shop", {"web.container": WEB})
    spec = run(yard, "web", environment=list(made.call_args.args[1].options.environment))
    assert spec.container.environment == {"A": "a b", "B": "option"}


def test_a_failed_job_with_the_image_of_a_database_can_be_run_by_hand(yard: Yard) -> None:
    job = CONTAINER.format("postgres:17") + "Volume=dumps:/dumps\n[Service]\nType=oneshot\nTimeoutStartSec=1\n"
    job += "[X-Fleet]\nMachineID=a1\n"  # an agent, which gets no login for a job that is not placed yet
    assert not deploy(yard, "shop", {"dump.container": job, "dump.timer": "[Timer]\nOnActiveSec=5\n"})
    until(yard, lambda: "failed" in yard.ask("app.status", {"name": "shop"})["schedules"][0]["result"])
    assert run(yard, "dump").container.binds == ["shop.dumps:/dumps"]
