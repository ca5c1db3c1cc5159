"""``doctor.recheck`` repeats one check of ``doctor``, so that the console learns cheaply when a failure has ended."""

from __future__ import annotations

from argosy_core.rules.troubles.costs import FAILURES
from kernel.sim import Faults, World

from ..updates.estate import WEB, Estate

#: The failures that only the command line finds, and those whose checks search or ask many machines.
OF_CLIENTS = {"closed-ingress", "context", "private-network"}
COSTLY = {"coalescing", "limit", "old-containers", "stale-path"}


def test_a_recheck_agrees_with_the_doctor_about_every_kind_of_failure() -> None:
    with World(1, Faults()) as world:
        estate = Estate(world, agents=1)
        file = {"name": "shop-web.container", "content": f"{WEB}[X-Argosy]\nApplication=shop\n"}
        estate.ask("app.deploy", name="shop", files=[file])
        estate.wait(lambda: estate.ask("app.releases", name="shop")[-1]["ended"], 400)
        estate.ask("unit.stop", units=["shop-web"])
        world.run(5)

        found = {kind: estate.ask("doctor.recheck", finding=kind) for kind in FAILURES}
        assert {kind for kind in found if found[kind] is None} == OF_CLIENTS | COSTLY
        reported = [problem for problem in estate.ask("doctor")["problems"] if problem["is_failure"]]
        assert [problem for problems in found.values() for problem in problems or ()] == reported
        assert [problem["id"] for problem in reported] == ["stopped/shop-web.service"]
        assert estate.ask("doctor.recheck", finding="stopped", app="other") == []

        estate.ask("unit.start", units=["shop-web"])
        assert estate.ask("doctor.recheck", finding="stopped") == []


def test_a_recheck_follows_a_voter_that_fails_and_returns() -> None:
    with World(1, Faults()) as world:
        estate = Estate(world)

        def ids(kind: str) -> list[str]:
            return [problem["id"].partition("/")[0] for problem in estate.ask("doctor.recheck", finding=kind)]

        leader = estate.ask("cluster.status")["leader"]
        voter = next(machine for machine in reversed(estate.fleet.machines) if machine.name != leader)
        voter.crash()
        assert ids("unreachable") == ["unreachable"]
        estate.wait(lambda: ids("quorum-margin") == ["quorum-margin"])
        voter.start()
        estate.wait(lambda: not any(problem["is_failure"] for problem in estate.ask("doctor")["problems"]))
        assert ids("unreachable") == ids("quorum-margin") == []
