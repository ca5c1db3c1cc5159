"""``SINCE`` and ``unit history`` tell when a unit changed, not when its supervisor learned of it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kernel.sim import Faults, World

from ..stage import Stage

SERVICE = "[Service]\nExecStart=/bin/serve\n"
#: Unit files, and the sub-state in which each is left.
UNITS = {
    "process": (f"{SERVICE}ExecReload=/bin/true", "running"),
    "checked": (f"{SERVICE}[X-Argosy]\nHealthCheck=exec:/bin/true", "running"),
    "container": ("[Container]\nImage=box:1", "running"),
    "remains": (f"{SERVICE}Type=oneshot\nRemainAfterExit=yes", "exited"),
    "waits": (f"{SERVICE}Restart=always\nRestartSec=1h", "auto-restart"),
    "failed": (SERVICE, "failed"),
    "stopped": (SERVICE, "dead"),
}


@pytest.fixture
def stage() -> Iterator[Stage]:
    """One machine whose units have been in their states for half a minute."""
    with World(1, Faults()) as world:
        made = Stage(world, 1, size=1, before=lambda fleet: setattr(fleet, "has_engines", True))
        files = [{"name": f"{name}.service", "content": text} for name, (text, _) in UNITS.items()]
        made.fleet.do("unit.submit", files=files)
        made.do("unit.start", *UNITS)
        world.run(1)
        made.end("waits")
        made.end("failed")
        made.do("unit.stop", "stopped")
        world.run(30)
        assert {row["unit"]: row["sub"] for row in made.fleet.do("unit.list")} == {
            f"{name}.service": sub for name, (_, sub) in UNITS.items()
        }
        yield made


def histories(stage: Stage) -> dict[str, Any]:
    return {name: stage.fleet.do("unit.history", unit=f"{name}.service") for name in UNITS}


def young(stage: Stage) -> list[str]:
    return [row["unit"] for row in stage.fleet.do("unit.list") if row["since_s"] < 30]


@pytest.mark.parametrize("is_planned", [True, False])
def test_a_restart_of_the_host_process_changes_no_time(stage: Stage, is_planned: bool) -> None:
    before, host = histories(stage), stage.machine("m1")
    if is_planned:
        assert stage.fleet.stop_host(host)
    else:
        host.crash(power=False)
    host.start()
    stage.world.run(10)
    assert young(stage) == []
    assert histories(stage) == before


def test_a_reload_does_not_change_the_start_time(stage: Stage) -> None:
    before = histories(stage)
    stage.do("unit.reload", "process")
    stage.world.run(2)
    assert young(stage) == []
    assert histories(stage) == before


def test_a_start_after_a_loss_of_power_is_a_new_one(stage: Stage) -> None:
    host = stage.machine("m1")
    host.crash()
    host.start()
    stage.world.run(15)
    assert {"process.service", "container.service"} <= set(young(stage))
