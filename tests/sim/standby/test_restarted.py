"""Both servers lose their power, and only the standby comes back."""

from __future__ import annotations

from pathlib import Path

from argosy_core.rules.standby.takeover import Stage

from ..journeys.project import FILES, ROWS
from .takeover import open_servers, shop


def test_a_standby_that_has_restarted_without_its_voter_takes_over(tmp_path: Path) -> None:
    with open_servers(tmp_path) as servers:
        servers.deploy("shop", shop())
        servers.back_up("shop")
        servers.settle()
        servers.lose_first()
        standby = servers.site.machines["m2"]
        standby.crash()
        standby.start()
        servers.site.world.run(3)
        plan = servers.order()
        assert not plan.stopped and not plan.notes
        assert servers.finish()["shop"].stage is Stage.DONE
        assert servers.data("shop") == {ROWS: "saved", FILES: "saved"}
