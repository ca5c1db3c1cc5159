"""A real engine does not prune the volumes of a unit that is not running."""

from __future__ import annotations

from contextlib import closing

from argosy.drivers.containers.mounts import anchors, engine_volumes
from argosy_core.rules.workloads import Empty, Lost, Started

from ...waiting import wait_until
from ..engine import EngineHere
from . import test_containers
from .test_containers import WAITING, Host, all_containers, engine, host, make_host

__all__ = ["engine", "host", "make_host"]
pytestmark = [*test_containers.pytestmark]


def anchored(engine: EngineHere) -> list[bool]:
    return [anchors.UNIT in one["Config"]["Labels"] for one in all_containers(engine)]


def pruned(engine: EngineHere) -> list[str]:
    with closing(engine.client()) as client:
        return sorted({"rows", "logs"}.intersection(client.prune_volumes()["VolumesDeleted"] or ()))


def test_volumes_are_kept_until_their_unit_leaves(host: Host, engine: EngineHere) -> None:
    unit, volumes = host.unit(), ("Volume=rows:/rows", "Volume=logs:/logs")
    unit.start(*volumes, "Exec=/bin/sh -c 'echo row > /rows/row'")
    unit.await_(Empty)
    wait_until("only its anchor", lambda: anchored(engine) == [True])
    assert pruned(engine) == [] and host.sweep(set(), dry_run=True) == []

    unit.run(volumes[0], WAITING, invocation="b" * 32)
    unit.await_(Started, 2)
    wait_until("only its container", lambda: anchored(engine) == [False])
    assert pruned(engine) == ["logs"] and engine_volumes.has_data(host.containers.engine, "rows")

    unit.kill(9)
    wait_until("its anchor", lambda: anchored(engine) == [True])
    host.on_loop(unit.handle.quit)
    unit.await_(Lost)
    assert anchored(engine) == [] and pruned(engine) == ["rows"]


def test_an_anchor_does_not_keep_argosy_from_deleting_a_volume(host: Host, engine: EngineHere) -> None:
    host.unit().start("Volume=rows:/rows", "Exec=/bin/sh -c :")
    wait_until("only its anchor", lambda: anchored(engine) == [True])
    engine_volumes.remove(host.containers.engine, "rows")
    assert not engine_volumes.exists(host.containers.engine, "rows")
