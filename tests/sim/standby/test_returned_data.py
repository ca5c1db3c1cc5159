"""The first server rejoins with the only data of an application that a takeover has left stopped."""

from __future__ import annotations

from pathlib import Path

from argosy.control.handlers.security.returns import _changes
from argosy_core.rules.standby.takeover import Stage
from argosy_core.rules.volumes.returned import Found, Return
from argosy_core.store.restore import refound

from ..journeys.project import ROWS
from .takeover import database, open_servers


def test_only_the_application_whose_data_has_returned_goes_on(tmp_path: Path) -> None:
    with open_servers(tmp_path) as servers:
        for name in ("blog", "wiki"):
            servers.deploy(name, database())
        servers.site.containers.write("blog", "unsaved")
        servers.settle()
        servers.lose_first()
        assert servers.order().stopped == ("blog", "wiki")
        servers.finish()
        fleet, standby = servers.site.fleet, servers.site.machines["m2"]
        store = standby.host.raft.view.store
        standby.crash(power=False)
        # A simulated machine keeps its id, so the test stands in for its request to join.
        claim = Return("m1", "former", standby.wall(), (Found("blog.rows", changed_at=1.0),))
        _, _, steps = _changes(store, claim, "m1", "m1", set(), standby.wall())
        for step in steps:
            store.apply(store.log_time_ms, step)
        standby.disk._files.clear()
        standby.disk.install(*refound(store, "m2", fleet.members["m2"]))
        standby.start()
        servers.site.machines["m1"].disk._files.clear()
        fleet.founders = frozenset({"m2"})
        fleet.join("m1")
        rows = servers.finish(seconds=60)
        assert (rows["blog"].stage, rows["wiki"].stage) == (Stage.DONE, Stage.STOPPED)
        assert servers.data("blog") == {ROWS: "unsaved"}
