"""A job that prepares a service runs again when a release, a clone or a restore starts that service empty."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.apps.releases import turn
from kernel.sim import Faults, World

from ....argosy_core.rules.compose.projects import project, volume
from ...shell import in_front_of
from ...stage import Stage
from ..backups.repository import Repository
from ..test_depends_on import CHECKED, COMPLETED, HEALTHY, VOLUMES, Composed

FOLLOWS = HEALTHY | {"restart": True}
NEW = {"image": "app:2"}
KEPT = {"volumes": [volume("data")]}
POSTGRES = {"volumes": [volume("data", "/var/lib/postgresql/data")]}
REMEDY = "'argosy unit restart shop-setup.service'"
IN_ORDER = ["broker", "broker healthy", "setup", "setup ends"]


class Prepared(Composed):
    """Jobs end by themselves after a second, and fail while they are in ``failing``."""

    failing: tuple[str, ...] = ()
    lines = ""  # of the last plan

    def begin_with(self, services: dict[str, Any], **options: Any) -> None:
        self.started.clear()
        alone = {name: {"network_mode": "none"} | keys for name, keys in services.items()}
        units = units_of(project(alone, volumes=VOLUMES | {"other": {"name": "shop_other"}}))
        files = msgspec.to_builtins(units.files)
        self.note(self.fleet.do("app.deploy", name="shop", files=files, replicas=units.replicas, **options))

    def note(self, plan: dict[str, Any]) -> None:
        self.lines = "\n".join([*plan["warnings"], *plan["notes"]])

    def ship(self, services: dict[str, Any], **options: Any) -> str:
        """Deploy, and return why the release has failed."""
        self.begin_with(services, **options)
        return self.finish()

    def finish(self) -> str:
        deadline = self.world.now + 400
        while not (release := self.releases()[-1])["ended"]:
            assert self.world.now < deadline, self.fleet.report(str(self.status()))
            running = [unit for unit, machines in self.fleet.books.running.items() if machines]
            self.world.run(1)
            for unit in running:
                name = unit.removeprefix("shop-").removesuffix(".service")
                if not self.fleet.books.running.get(unit):
                    continue
                if name in self.failing:
                    self.stage.end(f"shop-{name}")
                elif name.startswith(("setup", "migrate")):
                    self.started.append(f"{name} ends")
                    self.complete(unit)
        return str(release["reason"])


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Prepared]:
    with World(1, Faults()) as world:
        yield Prepared(Stage(world, 1, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch)


def site(**edits: dict[str, Any]) -> dict[str, Any]:
    services: dict[str, Any] = {
        "broker": CHECKED,
        "setup": {"depends_on": {"broker": HEALTHY}},
        "app": {"restart": "always", "depends_on": {"setup": COMPLETED}},
    }
    return {name: services.get(name, {}) | edits.get(name, {}) for name in services | edits}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({}, NEW),
        ({}, KEPT),
        (KEPT, {}),
        (KEPT, {"volumes": [volume("other", "/data")]}),
        (POSTGRES, {"volumes": [volume("other", "/var/lib/postgresql/data")]}),
        ({"tmpfs": ["/data"]}, NEW | {"tmpfs": ["/data"]}),
        ({"volumes": [volume("memory")]}, NEW | {"volumes": [volume("memory")]}),
        ({"volumes": [volume("data", "/var/log/broker")]}, NEW | {"volumes": [volume("data", "/var/log/broker")]}),
    ],
    ids=["none", "added", "dropped", "new", "new-database", "tmpfs", "tmpfs-volume", "only-logs"],
)
def test_it_runs_after_a_service_that_starts_empty_and_leaves_unchanged_dependents_alone(
    shop: Prepared, before: dict[str, Any], after: dict[str, Any]
) -> None:
    assert not shop.ship(site(broker=before)) and "setup" not in shop.lines
    assert not shop.ship(site(broker=after)) and shop.started == IN_ORDER
    assert "note: setup runs after broker, because broker starts without its data" in shop.lines
    assert not shop.ship(site(broker=after)) and shop.started == [] and len(shop.releases()) == 2


@pytest.mark.parametrize("setup", [{}, NEW], ids=["unchanged", "changed"])
def test_migrations_come_first_and_changed_dependents_last(shop: Prepared, setup: dict[str, Any]) -> None:
    app = {"depends_on": dict.fromkeys(("setup2", "migrate"), COMPLETED)}
    second = {"depends_on": {"setup": COMPLETED}}
    shop.ship(site(app=app, migrate={}, setup2=second))
    assert not shop.ship(site(broker=NEW, setup=setup, app=app | NEW, migrate=NEW, setup2=second))
    assert shop.started == ["migrate", "migrate ends", *IN_ORDER, "setup2", "setup2 ends", "app"]
    assert "deploy that first" not in shop.lines


def test_a_kept_volume_or_another_replica_repeats_nothing(shop: Prepared) -> None:
    shop.ship(site(broker=KEPT))
    assert not shop.ship(site(broker=KEPT | NEW)) and "setup" not in shop.lines + str(shop.started)
    shop.ship(site(broker={"deploy": {"replicas": 1}}))
    assert not shop.ship(site(broker={"deploy": {"replicas": 2}})) and "setup" not in shop.lines + str(shop.started)


@pytest.mark.parametrize("storage", [{}, KEPT], ids=["empty", "kept"])
def test_restart_true_runs_it_against_the_new_container(shop: Prepared, storage: dict[str, Any]) -> None:
    setup = {"depends_on": {"broker": FOLLOWS}}
    shop.ship(site(broker=storage, setup=setup))
    assert not shop.ship(site(broker=storage | NEW, setup=setup)) and shop.started == IN_ORDER
    assert "setup runs after broker" in shop.lines and "deploy that first" not in shop.lines


def test_a_migration_with_restart_true_still_precedes_its_database(shop: Prepared) -> None:
    setup = {"depends_on": {"broker": FOLLOWS}}
    shop.ship(site(broker=POSTGRES, setup=setup))
    assert not shop.ship(site(broker=POSTGRES | NEW, setup=setup)) and shop.started[:2] == ["setup", "setup ends"]
    assert REMEDY in shop.lines and "deploy that first" not in shop.lines


@pytest.mark.parametrize("is_direct", [True, False])
def test_a_job_that_also_depends_on_a_kept_volume_is_only_named(shop: Prepared, is_direct: bool) -> None:
    broker = {} if is_direct else {"depends_on": {"db": HEALTHY}}
    setup = {"depends_on": dict.fromkeys(("broker", "db")[: 1 + is_direct], HEALTHY)}
    shop.ship(site(db=CHECKED | KEPT, broker=broker, setup=setup))
    assert not shop.ship(site(db=CHECKED | KEPT, broker=broker | NEW, setup=setup)) and "setup" not in shop.started
    assert "its work may be in the data of db" in shop.lines and REMEDY in shop.lines
    assert not shop.ship(site(db=CHECKED | KEPT, broker=broker, setup=setup | NEW))
    assert shop.started == ["setup", "setup ends", "broker", "broker healthy"] and REMEDY in shop.lines


@pytest.mark.parametrize("dependency", [HEALTHY, FOLLOWS])
def test_a_scheduled_job_never_runs_for_it(shop: Prepared, dependency: dict[str, Any]) -> None:
    report = {"depends_on": {"broker": dependency}, "x-argosy": {"schedule": "yearly"}}
    shop.ship(site(report=report))
    assert not shop.ship(site(broker=NEW, report=report)) and shop.started == IN_ORDER and "report" not in shop.lines


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_each_instance_runs_once_after_all_replicas(
    shop: Prepared, order: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = {"deploy": {"replicas": 2, "update_config": {"order": order}}}
    setup = {"deploy": {"replicas": 3}}
    shop.ship(site(broker=broker, setup=setup))
    monkeypatch.setattr(turn, "EDITS_MAX", 2)
    assert not shop.ship(site(broker=broker | NEW, setup=setup))
    assert {"broker@1 healthy", "broker@2 healthy"} <= set(shop.started[:-6])
    assert sorted(shop.started[-6:]) == [f"setup@{number}{end}" for number in "123" for end in ("", " ends")]


def test_it_runs_after_a_service_that_starts_first_unless_the_old_container_returns(shop: Prepared) -> None:
    broker = {"deploy": {"update_config": {"order": "start-first"}}}
    shop.ship(site(broker=broker))
    assert not shop.ship(site(broker=broker | NEW)) and shop.started == IN_ORDER
    assert "broker starts first" in shop.lines
    shop.check_s = 1e6
    shop.begin_with(site(broker=broker))
    shop.stage.wait(lambda: "broker" in shop.started)
    shop.fleet.do("app.rollback", name="shop")
    assert shop.finish() and shop.started == ["broker"] and not shop.releases()[-1]["due_jobs"]


def test_it_runs_for_a_stopped_service_and_for_one_that_a_window_stops(shop: Prepared) -> None:
    broker = {"depends_on": {"migrate": COMPLETED}}
    shop.ship(site(broker=broker, migrate={}))
    shop.after("stop", "broker")
    assert not shop.ship(site(broker=broker, migrate={})) and shop.started == IN_ORDER
    assert not shop.ship(site(broker=broker, migrate=NEW), maintenance=True)
    assert shop.started == ["migrate", "migrate ends", *IN_ORDER, "app"]


@pytest.mark.parametrize("is_canceled", [False, True])
def test_a_failed_run_is_rolled_back_and_named_and_blocks_no_restart(shop: Prepared, is_canceled: bool) -> None:
    shop.ship(site())
    shop.begin_with(site(broker=NEW, app=NEW))
    shop.stage.wait(lambda: "setup" in shop.started, 120)
    if is_canceled:
        shop.fleet.do("app.rollback", name="shop")
    else:
        shop.stage.end("shop-setup")
    release = shop.ended(400)
    assert release["reason"] and list(release["due_jobs"]) == ["shop-setup.service"]
    assert shop.started == ["broker", "broker healthy", "setup", "broker", "broker healthy"]
    assert shop.running() == {"broker": "1", "app": "1"}
    assert shop.after("restart", "app") == ["app"]
    assert not shop.ship(site(broker=NEW)) and shop.started == IN_ORDER


def test_a_release_that_takes_over_from_the_rollback_runs_it(shop: Prepared) -> None:
    shop.ship(site())
    shop.begin_with(site(broker=NEW, app=NEW))
    shop.stage.wait(lambda: "setup" in shop.started, 120)
    shop.complete("shop-setup.service")
    shop.stage.wait(lambda: "app" in shop.started)
    shop.fleet.do("app.rollback", name="shop")
    assert not shop.ship(site(broker={"image": "app:3"}))
    assert [one for one in shop.started if one != "app"] == IN_ORDER


def test_a_failure_before_the_service_is_replaced_names_no_job(shop: Prepared) -> None:
    app = {"depends_on": dict.fromkeys(("setup", "migrate"), COMPLETED)}
    shop.ship(site(app=app, migrate={}))
    shop.failing = ("migrate",)
    assert shop.ship(site(broker=NEW, app=app, migrate=NEW)) and shop.started == ["migrate"]
    assert not shop.releases()[-1]["due_jobs"]


@pytest.mark.parametrize(("before", "is_due"), [({}, True), (KEPT, False)])
def test_a_rollback_only_names_it(shop: Prepared, before: dict[str, Any], is_due: bool) -> None:
    shop.ship(site(broker=before))
    shop.ship(site(broker=NEW))
    shop.started.clear()
    shop.note(shop.fleet.do("app.rollback", name="shop"))
    assert not shop.finish() and shop.started == ["broker", "broker healthy"]
    assert ("a rollback or a conversion runs no job" in shop.lines and REMEDY in shop.lines) == is_due


def test_a_setup_that_nothing_makes_a_job_is_named_with_both_remedies(shop: Prepared) -> None:
    setup = {"depends_on": {"broker": HEALTHY}}
    app = {"restart": "always", "depends_on": {"broker": HEALTHY}}
    shop.ship(site(setup=setup, app=app))
    assert not shop.ship(site(broker=NEW, app=app)) and "setup" not in shop.started
    assert "warning: broker starts without its data, but setup does not run" in shop.lines and REMEDY in shop.lines
    assert "mode: replicated-job" in shop.lines and "app does not run" not in shop.lines
    assert not shop.ship(site(setup=NEW, app=app)) and shop.started[:3] == IN_ORDER[:3] and REMEDY not in shop.lines
    job = {"deploy": {"mode": "replicated-job"}}
    shop.ship(site(setup=job, app=app))
    assert not shop.ship(site(broker=NEW, setup=job, app=app)) and shop.started == IN_ORDER


def test_a_clone_runs_it_unless_its_work_is_in_the_copied_data(shop: Prepared) -> None:
    migrate = {"depends_on": {"broker": HEALTHY, "db": HEALTHY}}
    app = {"depends_on": dict.fromkeys(("setup", "migrate"), COMPLETED)}
    assert not shop.ship(site(db=CHECKED | POSTGRES, migrate=migrate, app=app))
    shop.started.clear()
    shop.fleet.data[shop.stage.where("shop-db")]["shop.data"] = b"rows"
    shop.fleet.do("app.clone", name="shop", clone="trial")
    shop.stage.wait(lambda: {"trial-setup", "trial-app"}.intersection(shop.started))
    shop.world.run(5)
    assert "trial-app" not in shop.started
    shop.complete("trial-setup.service")
    shop.stage.wait(lambda: "trial-app" in shop.started)
    others = [name.removeprefix("trial-") for name in shop.started if "db" not in name]
    assert others == ["broker", "broker healthy", "setup", "app"]


@pytest.mark.parametrize(("hangs", "why"), [(False, "status 1"), (True, "it did not end within")])
def test_a_clone_comes_up_without_a_job_that_its_seal_breaks(shop: Prepared, hangs: bool, why: str) -> None:
    def outcome() -> dict[str, Any]:
        shop.stage.wait(lambda: "trial-setup" in shop.started, 60)
        if not hangs:
            shop.stage.end("trial-setup")
        shop.stage.wait(lambda: shop.fleet.do("app.releases", name="trial")[-1]["ended"], 700)
        return dict(shop.fleet.do("app.releases", name="trial")[-1])

    def deploy(**edits: dict[str, Any]) -> None:
        shop.started.clear()
        alone = {name: {"network_mode": "none"} | keys for name, keys in site(**edits).items()}
        files = msgspec.to_builtins(units_of(project(alone)).files)
        shop.fleet.do("app.clone-deploy", name="trial", files=files)

    shop.ship(site())
    shop.fleet.do("app.clone", name="shop", clone="trial")
    first = outcome()
    assert not first["reason"] and shop.started.count("trial-setup") == 1
    assert "without the job setup" in first["warning"] and why in first["warning"]
    assert "'argosy unit restart trial-setup.service'" in first["warning"]
    assert shop.fleet.books.running["trial-app.service"] and not shop.fleet.books.running["trial-setup.service"]
    if not hangs:
        deploy(broker=NEW)
        second = outcome()
        assert not second["reason"] and "without the job setup" in second["warning"]
        deploy(setup=NEW)
        assert outcome()["reason"]


@pytest.mark.parametrize(("is_lost", "fails"), [(True, False), (True, True), (False, False)])
def test_a_restore_runs_it_unless_its_work_is_in_the_restored_data(
    shop: Prepared, is_lost: bool, fails: bool, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    migrate = {"depends_on": {"broker": HEALTHY, "db": HEALTHY}}
    app = {"depends_on": dict.fromkeys(("setup", "migrate"), COMPLETED)}
    assert not shop.ship(site(db=CHECKED | POSTGRES, migrate=migrate, app=app))
    shop.fleet.data[shop.stage.where("shop-db")]["shop.data"] = b"rows"
    repository = Repository(monkeypatch)
    with in_front_of(shop.fleet) as shell:
        repository.connect(shell)
        repository.back_up()
        if is_lost:
            shell.ok("app", "remove", "shop", "--volumes")

        def relay(verb: str, args: dict[str, Any]) -> Any:
            if shop.fleet.books.running.get("shop-setup.service"):
                shop.started.append("setup ends")
                shop.stage.end("shop-setup") if fails else shop.complete("shop-setup.service")
            return shell.ask(verb, args)

        shop.started.clear()
        shell.relay = relay
        repository.restore()
    assert [name for name in shop.started if name.startswith(("broker", "setup", "app", "migrate"))] == [
        *IN_ORDER,
        "app",
    ]
    assert (REMEDY in caplog.text) == fails
