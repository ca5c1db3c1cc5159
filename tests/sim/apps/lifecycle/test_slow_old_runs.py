"""A container that is replaced by starting first can finish its work, and the operation ends only after it has."""

from __future__ import annotations

import pytest

from argosy_core.rules.network.records import MEMBERS

from ...files.site import stored
from ..visited import CHECK, NOTHING, ROUTE, UNIT, Run, Visited, site

__all__ = ["site"]

alone = pytest.mark.parametrize("site", [(1, 0)], indirect=True, ids=["alone"])

#: The seconds that a container needs after its stop signal, and such a time that exceeds the deadline of an update.
JOB_S = 40
LONG_JOB_S = 320
SLOW = {"restart": "always", "stop_grace_period": "10m"}
STOPPING = "its old instance is stopping, which may take up to 600 s"


def write(site: Visited, version: str, database: str = "db", **keys: object) -> None:
    web = {"environment": {"VERSION": version}, "expose": [80], "healthcheck": CHECK, "restart": "always"}
    site.write(web=web | {"stop_grace_period": "10m", "depends_on": [database]} | keys, **{database: {}})


def begin(site: Visited) -> Run:
    write(site, "1")
    site.run(0, "deploy", "--route", f"web={ROUTE}")
    site.world.run(2)
    site.forget_visits()
    return site.runs[-1]


def process_of(site: Visited, service: str) -> object:
    shims = (machine.place.shims.get(f"shop-{service}.service") for machine in site.yard.machines.values())
    return next((shim.main for shim in shims if shim is not None), None)


class Job:
    """The work that a run does after its stop signal, for which it needs its network and a database."""

    def __init__(self, site: Visited, run: Run, seconds: float = JOB_S, database: str = "db") -> None:
        self.signaled_at: float | None = None
        self.is_done = False
        self._site = site
        self._run = run
        self._seconds = seconds
        self._database = database
        self._database_process = process_of(site, database)
        self._members = set(stored(site.yard, MEMBERS))
        assert self._members
        self._end = run.shim.end
        run.shim.end = self._on_signal

    def _on_signal(self, number: int, **keys: object) -> None:
        if number != 15:
            self._end(number, **keys)
        elif self.signaled_at is None:
            self.signaled_at = self._site.world.now
            self._site.world.call_later(self._seconds, self._finish)

    def _finish(self) -> None:
        if self._run.is_alive:
            has_database = process_of(self._site, self._database) is self._database_process
            self.is_done = has_database and self._members <= set(stored(self._site.yard, MEMBERS))
            del self._run.shim.end
            self._end(0, status=0)

    def await_signal(self) -> None:
        self._site.yard.wait(lambda: self.signaled_at is not None, 60)
        self._site.world.run(5)


def service_row(site: Visited) -> tuple[str, str]:
    [row] = (row for row in site.yard.ask("app.status", {"name": "shop"})["services"] if row["unit"] == UNIT)
    return row["state"], row["detail"]


def last_release(site: Visited) -> dict:
    return site.yard.fleet.do("app.releases", name="shop")[-1]


@alone
def test_a_deployment_waits_for_a_stop_that_outlasts_its_deadline(site: Visited) -> None:
    job = Job(site, begin(site), LONG_JOB_S)
    write(site, "2")
    assert STOPPING in site.run(0, "deploy", "--verbose")
    assert job.is_done and site.visits() == ["1", "2"]


@alone
@pytest.mark.parametrize("verb", ["restart", "rollback"])
def test_a_restart_and_a_rollback_wait_for_the_old_container(site: Visited, verb: str) -> None:
    begin(site)
    write(site, "2")
    site.run(0, "deploy")
    job = Job(site, site.runs[-1])
    site.run(0, verb, *(["web"] if verb == "restart" else []))
    assert job.is_done and NOTHING not in site.visits()


@alone
def test_a_release_destroys_a_database_only_after_its_last_client(site: Visited) -> None:
    job = Job(site, begin(site))
    write(site, "2", database="store")
    site.run(0, "deploy")
    site.yard.wait(lambda: process_of(site, "db") is None)
    assert job.is_done


@alone
def test_a_failed_release_keeps_its_new_database_until_the_failed_container_has_ended(site: Visited) -> None:
    first = begin(site)
    write(site, "sick", database="store")
    site.run(0, "deploy", "--no-block")
    site.yard.wait(lambda: len(site.alive()) == 2)
    job = Job(site, site.runs[-1], database="store")
    site.run(0, "rollback", "--no-block")
    job.await_signal()
    assert service_row(site) == ("rolling-back", STOPPING)
    site.yard.wait(lambda: last_release(site)["ended"], 60)
    assert job.is_done and site.alive() == [first]


@alone
@pytest.mark.parametrize("verb", ["stop", "restart"])
def test_the_database_stops_after_the_old_container(site: Visited, verb: str) -> None:
    job = Job(site, begin(site))
    database = process_of(site, "db")
    site.run(0, "restart", "web", "--no-block")
    job.await_signal()
    site.yard.ok("unit", verb, "shop-db.service", "--no-block")
    site.yard.wait(lambda: process_of(site, "db") is not database, 60)
    assert job.is_done


@alone
@pytest.mark.parametrize("event", ["rollback", "host", "crash"])
def test_the_old_container_finishes_whatever_interrupts_the_release(site: Visited, event: str) -> None:
    job = Job(site, begin(site))
    write(site, "2")
    site.run(0, "deploy", "--no-block")
    job.await_signal()
    assert service_row(site) == ("updating", STOPPING)
    if event == "rollback":
        site.run(0, "rollback", "--no-block")
    elif event == "host":
        site.yard.machines["m1"].crash(power=False)
        site.world.run(1)
        site.yard.machines["m1"].start()
    else:
        site.runs[-1].shim.end(0, status=1)
    site.world.run(15)
    assert [run.version for run in site.alive()] == ["1", "2"] and site.visits()[-1] == "2"
    site.yard.wait(lambda: last_release(site)["ended"], 60)
    assert job.is_done and [run.version for run in site.alive()] == ["1" if event == "rollback" else "2"]


@alone
@pytest.mark.parametrize("order", ["start-first", "stop-first"])
def test_the_next_release_waits_for_the_container_that_a_restart_has_replaced(site: Visited, order: str) -> None:
    job = Job(site, begin(site), LONG_JOB_S + 20)
    site.run(0, "restart", "web", "--no-block")
    job.await_signal()
    write(site, "2", deploy={"update_config": {"order": order}})
    site.run(0, "deploy")
    assert job.is_done and site.most_alive == 2 and [run.version for run in site.alive()] == ["2"]


def test_a_drain_waits_for_the_old_container(site: Visited) -> None:
    old = begin(site)
    job = Job(site, old)
    site.yard.ok("machine", "drain", old.machine)
    assert job.is_done


@alone
def test_a_restart_that_times_out_names_the_old_container(site: Visited) -> None:
    Job(site, begin(site), 90)
    output = site.run(4, "restart", "web", "--timeout", "60")
    assert f"{UNIT}: {STOPPING}" in output and "--timeout" in output


def running(site: Visited) -> set[str]:
    return {unit for unit, machines in site.yard.fleet.books.running.items() if machines and unit.startswith("shop-")}


def remove_in_order(site: Visited) -> None:
    """Remove the application, whose other services must outlast the newest web server."""
    run = site.runs[-1]
    job = Job(site, run)
    dependencies = {unit for unit in running(site) if not unit.startswith("shop-web")}
    site.run(0, "remove", "--no-block")
    job.await_signal()
    assert site.world.run_until(lambda: not dependencies <= running(site), 2 * JOB_S)
    assert not run.is_alive and site.world.now >= job.signaled_at + JOB_S
    site.yard.wait(lambda: not running(site), 60)


@alone
@pytest.mark.parametrize("replicas", [1, 3])
def test_a_removal_destroys_a_database_only_after_its_last_client(site: Visited, replicas: int) -> None:
    begin(site)
    site.run(0, "scale", f"db={replicas}")
    assert len(running(site)) == 1 + replicas
    remove_in_order(site)


@alone
def test_a_removal_respects_the_dependencies_of_an_unfinished_release(site: Visited) -> None:
    write(site, "1", database="cache")
    site.run(0, "deploy", "--route", f"web={ROUTE}")
    web = SLOW | {"environment": {"VERSION": "2"}, "expose": [80], "healthcheck": CHECK}
    site.write(web=web | {"depends_on": ["cache", "db"]}, cache={}, db={})
    site.run(0, "deploy", "--no-block")
    site.yard.wait(lambda: len(site.alive()) == 2)
    site.world.run(5)
    remove_in_order(site)


@alone
def test_a_removal_does_not_wait_for_another_application_whose_name_begins_alike(site: Visited) -> None:
    begin(site)
    site.write(worker=SLOW)
    site.yard.ok("app", "deploy", site.folder, "--name", "shop-staging")
    site.yard.machines["m1"].place.shims["shop-staging-worker.service"].end = lambda *_, **__: None
    site.yard.ok("app", "remove", "shop-staging", "--no-block")
    site.run(0, "remove")
    assert running(site) == {"shop-staging-worker.service"}
