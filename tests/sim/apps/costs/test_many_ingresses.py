"""A maintenance window waits for every ingress, however many there are, and asks them in bounded batches."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from actors.leader.deployment.maintenance_pages import lagging_ingresses
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import key_of

MACHINES = [f"m{number:03}" for number in range(200)]


class Ingresses:
    """Stands in for the asking actor, its store and its router."""

    def __init__(self, behind=(), silent=()):
        self.behind = set(behind)
        self.silent = set(silent)
        self.batches = []
        self.time = 0.0
        self.raft_ref = None

    def now(self):
        return self.time

    def ref(self, machine, path):
        return machine

    async def ask(self, ref, query, timeout):
        items = [(key_of(SERVING, machine), None) for machine in MACHINES]
        return query.function(SimpleNamespace(range=lambda start, end, limit=0: items[: limit or None]))

    async def ask_all(self, questions, timeout):
        machines = [machine for machine, _ in questions]
        self.batches.append(machines)
        if self.silent.intersection(machines):
            self.time += timeout
        return [TimeoutError() if machine in self.silent else machine not in self.behind for machine in machines]

    def lagging(self, *confirmed):
        self.batches = []
        return asyncio.run(lagging_ingresses(self, self, "here", "shop", True, *confirmed))


def test_the_last_of_many_ingresses_is_asked_too():
    ingresses = Ingresses(behind=["m199"], silent=["m000"])
    assert ingresses.lagging() == ["m000", "m199"]
    assert max(map(len, ingresses.batches)) == 32


def test_a_later_poll_asks_only_those_that_have_not_confirmed():
    ingresses = Ingresses(behind=["m150"])
    confirmed = set()
    assert ingresses.lagging(confirmed) == ["m150"]
    ingresses.behind.clear()
    assert ingresses.lagging(confirmed) == []
    assert ingresses.batches == [["m150"]]


def test_silent_ingresses_cannot_prolong_a_poll_and_those_not_asked_count_as_lagging():
    ingresses = Ingresses(silent=MACHINES[::32])
    confirmed = set()
    assert "m199" in ingresses.lagging(confirmed)
    assert ingresses.time <= 4
    for _ in range(3):
        lagging = ingresses.lagging(confirmed)
    assert lagging == MACHINES[::32]
