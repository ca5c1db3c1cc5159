"""The report about a lost machine that runs again."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from actors.replica.messages import Range, Status
from argosy.drivers.storage.lineage import write_lineage
from argosy.host.recovery import keeper
from argosy_core.rules.cluster.lineage import LINEAGE, Lineage, LostMachine, Recovery
from kernel.problems import Problems


def test_it_ends_when_the_machine_has_rejoined_but_not_for_a_namesake(tmp_path, monkeypatch) -> None:
    lineage = Lineage((Recovery("old", "new", "id2", 1.0, 1.0, (LostMachine("id1", "h1", "h1:7001"),), True),))
    write_lineage(tmp_path, lineage)
    members = {"id2": "h2"}
    rounds = []

    async def ask(_, message):
        if isinstance(message, Range):
            return 1, [(LINEAGE, SimpleNamespace(value=lineage.dump()))]
        assert isinstance(message, Status)
        rounds.append(message)
        return SimpleNamespace(info=dict(members), name_of=members.get)

    monkeypatch.setattr(keeper, "ask", ask)
    monkeypatch.setattr(keeper, "SYNC_S", 0.001)
    monkeypatch.setattr(keeper, "_STEPPED_ASIDE_S", 3600)
    problems = Problems(lambda _: None)

    async def report() -> str:
        wanted = len(rounds) + 2
        while len(rounds) < wanted:
            await asyncio.sleep(0)
        return problems.text_of("old-machines")

    async def scenario() -> None:
        watch = keeper.LineageKeeper(tmp_path, "new", None, problems)
        task = asyncio.create_task(watch.run())
        watch.saw_stranger("id1", None)
        assert "h1 tried to connect" in await report()
        members["id3"] = "h1"
        assert not await report()
        watch.saw_stranger("id1", None)
        assert "h1 tried to connect" in await report()
        task.cancel()

    asyncio.run(scenario())
