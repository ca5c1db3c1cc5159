"""Locks that are taken in locksmith's record only."""

from __future__ import annotations

import json
from typing import Any

from kernel.sim import Faults, World

from ..stage import Stage


def _holders(stage: Stage) -> dict[str, dict[str, Any]]:
    [group] = stage.fleet.do("lock.status")
    return {holder["machine"]: holder for holder in group["holders"]}


def test_a_lock_that_is_written_directly_has_an_age_and_keeps_its_token() -> None:
    """The leader adopts it, also in a group that nobody has requested from Argosy."""
    with World(17, Faults()) as world:
        stage = Stage(world, 17)

        def write(*holders: str) -> None:
            record = {"semaphore": 2 - len(holders), "max": 2, "holders": holders}
            stage.fleet.do("kv.put", key="/coreos.com/updateengine/rebootlock/semaphore", value=json.dumps(record))

        write("a")
        stage.wait(lambda: "a" in _holders(stage) and _holders(stage)["a"]["since_s"] > 1)
        write("a", "b")
        stage.wait(lambda: "b" in _holders(stage) and _holders(stage)["b"]["since_s"] > 1)
        before = _holders(stage)
        assert before["a"]["token"] != before["b"]["token"]
        write("b")
        stage.wait(lambda: set(_holders(stage)) == {"b"})
        world.run(2)
        assert _holders(stage)["b"]["token"] == before["b"]["token"]
        [group] = stage.fleet.do("lock.status")
        events = [(row["event"], row["machine"]) for row in group["history"]]
        assert events == [("max", ""), ("granted", "a"), ("granted", "b"), ("released", "a")]
