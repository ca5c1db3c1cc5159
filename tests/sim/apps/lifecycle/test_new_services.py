"""A new service that exits at every start fails its release soon, but not while a service that it may need starts."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import HealthChanged, Started
from kernel.sim import Faults, World

from ...ports import processes
from ...ports.processes import SimHandle
from ...stage import Stage
from ..test_depends_on import CHECKED, Composed

TWO_MINUTES_S = 120.0
WEB = {"restart": "always"}
STARTED = {"condition": "service_started", "required": True}
WORKER = WEB | {"command": ["work"]}
OWN_COMMAND = WEB | {"command": ["start"], "expose": ["3306"], "network_mode": "bridge"}
MARIADB = {"image": "mariadb:11", "restart": "always", "command": ["--max-connections=50"]}


class Project(Composed):
    """``web`` exits with ``status`` after ``life_s`` unless it has begun at ``works_at`` or later.

    Every image exposes a port. Only ``db`` opens it, at ``listens_at``.
    """

    check_s = 100_000.0
    life_s = 0.5
    status = 1
    works_at = math.inf
    listens_at = math.inf
    #: The seconds after which a start that works passes its check.
    start_s = 1.0

    def __init__(self, stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(stage, monkeypatch)
        run = SimHandle.run

        def run_container(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            if isinstance(command, ContainerRun) and handle._unit.startswith("shop-web") and handle._shim is not None:
                self._run_web(handle._shim, has_check="Healthcheck" in command.create)

        def reachable(*given: Any, **more: Any) -> Started:
            return Started(*given, **more | {"address": "10.128.0.2", "exposed": (3306,)})

        def find_ports(handle: SimHandle, done: Callable[[tuple[int, ...]], None]) -> None:
            listens = handle._unit.startswith("shop-db") and self.world.now >= self.listens_at
            handle._owner.machine.later(0.001, lambda: done((3306,) if listens else ()))

        monkeypatch.setattr(SimHandle, "run", run_container)
        monkeypatch.setattr(SimHandle, "find_ports", find_ports)
        monkeypatch.setattr(processes, "Started", reachable)

    def _run_web(self, shim: Any, has_check: bool) -> None:
        def later(seconds: float, act: Callable[[], None]) -> None:
            self.world.call_later(seconds, lambda: shim.alive and shim.main is main and act())

        main = shim.main
        if has_check:
            shim.emit(HealthChanged("starting"))
        if self.world.now < self.works_at:
            later(self.life_s, lambda: shim.end(0, status=self.status))
        elif has_check:
            later(self.start_s, lambda: shim.emit(HealthChanged("healthy")))

    def release(self, **services: dict[str, Any]) -> tuple[str, float]:
        """Return why a release has failed, and its seconds."""
        began = self.world.now
        reason = self.up(services)
        return reason, self.world.now - began


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Project]:
    with World(1, Faults()) as world:
        yield Project(Stage(world, 1, size=1, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch)


@pytest.mark.parametrize(("web", "life_s", "status"), [(WEB, 0.5, 1), (WEB, 0.5, 0), (CHECKED, 30, 1)])
def test_a_service_that_always_exits_fails_within_two_minutes(
    shop: Project, web: dict[str, Any], life_s: float, status: int
) -> None:
    shop.life_s = life_s
    shop.status = status
    shop.listens_at = shop.world.now + 5
    reason, seconds = shop.release(web=web, db=MARIADB)
    assert f"keeps exiting with status {status}" in reason
    assert seconds < TWO_MINUTES_S


def test_a_worker_that_never_opens_the_port_of_its_image_is_not_waited_for(shop: Project) -> None:
    reason, seconds = shop.release(web=WEB, worker=WORKER, scheduler=WORKER | {"depends_on": {"worker": STARTED}})
    assert "keeps exiting" in reason
    assert seconds < TWO_MINUTES_S


@pytest.mark.parametrize(
    ("db", "is_update"),
    [(MARIADB, False), (MARIADB, True), (WEB, False), (OWN_COMMAND, False)],
    ids=["database", "added database", "port of the image", "port of the file"],
)
def test_a_service_may_crash_until_another_listens(shop: Project, db: dict[str, Any], is_update: bool) -> None:
    if is_update:
        shop.works_at = 0.0
        assert not shop.up({"web": WEB | {"environment": {"DATABASE": "sqlite"}}})
    shop.listens_at = shop.world.now + 90
    shop.works_at = shop.listens_at + 25  # Its port is open before it takes logins.
    reason, seconds = shop.release(web=WEB, db=db)
    assert not reason and seconds > 115


def test_a_service_may_crash_until_its_dependency_opens_a_port_that_no_file_declares(shop: Project) -> None:
    shop.listens_at = shop.works_at = shop.world.now + 100
    assert not shop.release(web=WEB | {"depends_on": {"db": STARTED}}, db=WORKER)[0]


def test_a_service_that_still_crashes_when_its_database_listens_fails(shop: Project) -> None:
    shop.listens_at = shop.world.now + 90
    reason, seconds = shop.release(web=WEB, db=MARIADB)
    assert "keeps exiting" in reason
    assert 90 < seconds < 90 + TWO_MINUTES_S


def test_a_database_that_never_listens_is_awaited_until_the_deadline(shop: Project) -> None:
    assert "did not become healthy within 300 s: it keeps exiting" in shop.release(web=WEB, db=MARIADB)[0]


def test_early_crashes_do_not_count_against_a_slow_start_that_follows(shop: Project) -> None:
    shop.works_at = shop.world.now + 45
    shop.start_s = 90
    assert not shop.release(web=CHECKED)[0]
