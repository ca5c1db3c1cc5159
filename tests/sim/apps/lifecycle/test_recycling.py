"""A worker that limits its own lifetime fails no release, however long that takes.  A restart loop does."""

from __future__ import annotations

import pytest

from argosy_core.rules.workloads import HealthChanged

from ...ports.processes import SimHandle
from ..visited import CHECK, ROUTE, Visited, site
from .test_slow_old_runs import SLOW, Job, alone, last_release

__all__ = ["site"]
pytestmark = alone

#: The seconds for which the release waits for an old container, and for which a worker runs.
JOB_S = 130
LIFE_S = 15


def deploy(site: Visited, version: str, *options: str, **worker: object) -> None:
    keys = SLOW | {"environment": {"VERSION": version}}
    site.write(web=keys | {"expose": [80], "healthcheck": CHECK}, worker=keys | worker)
    site.run(0, "deploy", *options)


def let_workers_exit(site: Visited, patch: pytest.MonkeyPatch, status: int, later_life_s: float) -> list[object]:
    """Let each worker become healthy, and those of version 2 exit.  Return the list of their runs, which grows."""
    run = SimHandle.run
    runs = []

    def run_for_a_while(handle, step, command) -> None:
        run(handle, step, command)
        shim = handle._shim
        if not handle._unit.startswith("shop-worker") or not (main := shim.main):
            return
        site.world.call_later(2, lambda: shim.main is main and shim.emit(HealthChanged("healthy")))
        if "VERSION=2" in command.create["Env"]:
            life_s = later_life_s if runs else LIFE_S
            runs.append(main)
            site.world.call_later(life_s, lambda: shim.main is main and shim.end(0, status=status))

    patch.setattr(SimHandle, "run", run_for_a_while)
    return runs


@pytest.mark.parametrize(
    ("keys", "status", "life_s", "fails"),
    [({}, 0, LIFE_S, False), ({"healthcheck": CHECK}, 0, LIFE_S, False), ({}, 1, LIFE_S, True), ({}, 0, 0.3, True)],
    ids=["clean", "checked", "crashing", "looping"],
)
def test_exits_while_the_release_waits_for_another_service(site, monkeypatch, keys, status, life_s, fails) -> None:
    runs = let_workers_exit(site, monkeypatch, status, life_s)
    deploy(site, "1", "--route", f"web={ROUTE}", **keys)
    Job(site, site.runs[-1], JOB_S)
    deploy(site, "2", "--no-block", **keys)
    site.yard.wait(lambda: last_release(site)["ended"], 3 * JOB_S)
    assert bool(last_release(site)["reason"]) == fails
    assert len(runs) >= 5


def test_exits_while_another_replica_finishes_its_job(site: Visited, monkeypatch: pytest.MonkeyPatch) -> None:
    runs = let_workers_exit(site, monkeypatch, 0, LIFE_S)
    deploy(site, "1", "--route", f"web={ROUTE}", deploy={"replicas": 2})
    shim = site.yard.machines["m1"].place.shims["shop-worker@2.service"]

    def finish() -> None:
        del shim.end
        shim.end(0, status=0)

    shim.end = lambda *_, **__: site.world.call_later(JOB_S, finish)
    deploy(site, "2", "--no-block", deploy={"replicas": 2})
    site.yard.wait(lambda: last_release(site)["ended"], 3 * JOB_S)
    assert not last_release(site)["reason"]
    assert len(runs) > 5
