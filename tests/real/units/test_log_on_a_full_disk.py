"""A shim whose disk fills up."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.drivers.units import logs
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.workloads import Ended

from ...waiting import wait_until
from ..disks import filled, small_disk
from .test_shim import Unit

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")


def test_every_line_is_in_the_log_or_counted_by_its_marker(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", "size=2m") as base:
        unit = Unit(base)
        try:
            with filled(base):
                unit.run(["/usr/bin/seq", "5000"])
                unit.await_(Ended)
                wait_until("a notice", lambda: "5000 lines were dropped" in str(logs.last(unit.folder, 10).notices))
            unit.run(["/bin/echo", "room again"])
            wait_until("its line", lambda: "room again" in unit.log())
            page = logs.last(unit.folder, 10)
        finally:
            unit.end()
            kill_marked(str(base))
    marker, after = (line.text for line in page.lines)
    assert marker.startswith("argosy: 5000 lines were dropped") and marker.endswith("No space left on device")
    assert (after, page.notices) == ("room again", ())
