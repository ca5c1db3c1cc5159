"""The verdict on survival checks the capacity of a large cluster too, and does not say yes without that check."""

from __future__ import annotations

import pytest

from argosy.control.troubles.availability import capacity, survival
from argosy_core.rules.records import MACHINES, MachineRecord
from kernel.sim import Faults, World

from ..phantoms import Phantoms
from ..stage import Stage

PHANTOMS = 101
MACHINE_COUNT = PHANTOMS + 3
WEB = "shop-web@.service"


@pytest.fixture(scope="module")
def stage():
    """Each replica of the application takes a whole machine."""
    with World(1, Faults()) as world:
        stage = Stage(world, 1, **{name: {"cpus": 2.0} for name in ("m1", "m2", "m3")})
        Phantoms(stage, PHANTOMS)
        cpus = MachineRecord.load(stage.fleet.machines[0].host.raft.view.store.live[MACHINES + b"m1"].value).cpus
        content = f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\nApplication=shop\nUpdate=monitor 0s\nCpu={cpus}\n"
        stage.fleet.do("app.deploy", name="shop", files=[{"name": WEB, "content": content}], replicas={WEB: 2})
        yield stage


def _verdict(stage, replicas):
    stage.fleet.do("app.scale", name="shop", replicas={"web": replicas})
    stage.world.run(1)
    found = stage.fleet.do("app.status", name="shop")["survival"]
    return found["answer"], found["is_capacity_checked"], "; ".join(found["reasons"])


def test_ample_room_needs_no_trial(stage, monkeypatch):
    monkeypatch.setattr(capacity, "_MOVED_MAX", 0)
    assert _verdict(stage, 10) == ("yes", True, "")


def test_the_last_free_machine_decides(stage):
    assert _verdict(stage, MACHINE_COUNT - 1) == ("yes", True, "")
    answer, is_checked, reason = _verdict(stage, MACHINE_COUNT)
    assert (answer, is_checked) == ("no", True)
    assert "no machine can run shop-web@" in reason


@pytest.mark.parametrize("limit", ["_MOVED_MAX", "_UNITS_MAX"])
def test_what_is_too_large_to_check_is_unknown(stage, monkeypatch, limit):
    monkeypatch.setattr(capacity if limit == "_MOVED_MAX" else survival, limit, 10)
    answer, is_checked, reason = _verdict(stage, MACHINE_COUNT - 1)
    assert (answer, is_checked) == ("unknown", False)
    assert reason.startswith("spare capacity was not checked: ")
