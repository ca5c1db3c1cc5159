"""The events that operators see: nothing normal is reported as a problem."""

from __future__ import annotations

from kernel.sim import Faults, World

from ..stage import Stage


def _told_of_health(stage: Stage, unit: str) -> list[str]:
    rows = stage.fleet.do("events", lines=1000)["rows"]
    return [row["text"] for row in rows if row["kind"] == "health" and row["unit"] == f"{unit}.service"]


def test_a_unit_that_starts_is_failing_only_when_its_start_period_is_over() -> None:
    with World(11, Faults()) as world:
        stage = Stage(world, 11)
        check = "[X-Argosy]\nHealthStartPeriod=5s\nHealthCheck=exec:/bin/"
        stage.put(well=check + "good", ill=check + "bad")
        stage.do("unit.start", "well")
        stage.do("unit.start", "ill", no_block=True)
        stage.wait(lambda: _told_of_health(stage, "well"))
        world.run(2)
        assert _told_of_health(stage, "well") == ["health: passing"] and not _told_of_health(stage, "ill")
        stage.wait(lambda: _told_of_health(stage, "ill"))
        assert _told_of_health(stage, "ill") == ["health: failing"]


def test_a_unit_waits_when_it_is_to_run_and_no_machine_runs_it() -> None:
    """Not while it is stopped, not when its work is done, and never a timer."""
    with World(11, Faults()) as world:
        stage = Stage(world, 11)
        stage.put(pinned="[X-Fleet]\nMachineID=m2", stopped="", calm="")
        files = [
            {"name": "job.service", "content": "[Service]\nType=oneshot\nExecStart=/bin/work\n"},
            {"name": "job.timer", "content": "[Timer]\nOnActiveSec=1h\n"},
        ]
        stage.fleet.do("unit.submit", files=files)
        stage.do("unit.start", "pinned", "calm")
        stage.fleet.do("unit.start", units=["job.timer"])
        stage.do("unit.load", "stopped")

        def waiting() -> list[str]:
            return [row["unit"] for row in stage.fleet.do("unit.list") if row["waits"]]

        assert not waiting()
        stage.machine("m2").crash()
        stage.wait(lambda: waiting() == ["pinned.service"])
