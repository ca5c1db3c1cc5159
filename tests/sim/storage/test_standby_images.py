"""The machines to which a block volume can move have the images of its units beforehand."""

from __future__ import annotations

import pytest

from actors.leader.fetches import Fetch, Fetches
from actors.storage import standby_images
from kernel.sim import Faults, World

from .volume_site import VolumeSite, unit


def test_the_other_machines_fetch_once_and_again_after_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    asked, ask = list[Fetch](), Fetches._ask

    async def fail_once(self: Fetches, what: Fetch, content: str) -> None:
        await ask(self, what, content)
        if not asked:
            self._answers[what] = "the registry does not answer"
        asked.append(what)

    monkeypatch.setattr(Fetches, "_ask", fail_once)
    monkeypatch.setattr(standby_images, "RETRY_S", 15.0)
    with World(1, Faults()) as world:
        site = VolumeSite(world)
        site.run(db=unit(), local="StateDirectory=other\n")
        world.run(50)
        others = {row["id"] for row in site.fleet.do("machine.list") if row["name"] != site.where("db")}
    assert {(one.machine, one.unit) for one in asked} == {(machine, "db.service") for machine in others}
    assert asked[2:] == asked[:1]


def test_they_also_fetch_for_the_rest_of_its_application(monkeypatch: pytest.MonkeyPatch) -> None:
    asked, ask = list[Fetch](), Fetches._ask
    monkeypatch.setattr(Fetches, "_ask", lambda self, what, content: asked.append(what) or ask(self, what, content))
    shop = "\n[X-Argosy]\nApplication=shop\n"
    with World(1, Faults()) as world:
        site = VolumeSite(world)
        site.run(
            db=unit() + shop,
            web=shop,
            pinned=f"{shop}[X-Fleet]\nMachineID=m1\n",
            local=f"StateDirectory=other\n{shop}",
            foreign=shop.replace("shop", "blog"),
        )
        world.run(25)
    assert sorted(one.unit for one in asked) == ["db.service"] * 2 + ["web.service"] * 2
