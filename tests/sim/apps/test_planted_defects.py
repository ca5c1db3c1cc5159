"""A programming error behind a handler that expects a busy store leaves a trace in the log."""

import pytest

from actors.leader.deployment.open_ports import OpenPorts
from actors.local.lease import MachineLease
from actors.replica.messages import Propose
from argosy_core.store import commands
from argosy_core.store.store import COMMANDS
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..ports.volumes import SimVolumes
from ..stage import Stage
from ..units.test_volume_operations import Site
from . import shop as units
from .test_maintenance import site

__all__ = ["site"]
DEFECT = "a planted defect"
pytestmark = pytest.mark.provokes(DEFECT)


def plant(monkeypatch, owner, name):
    """Make a method raise what a misspelled attribute would, and return the list of its calls."""
    calls = []

    def broken(*_):
        calls.append(name)
        raise AttributeError(DEFECT)

    monkeypatch.setattr(owner, name, broken)
    return calls


def test_a_defect_in_the_lease_is_logged_once(monkeypatch, caplog):
    calls = plant(monkeypatch, MachineLease, "_register")
    with World(1, Faults()) as world:
        Fleet(1, 1, world).start()
        world.run(30)
    assert len(calls) > 10
    assert caplog.text.count(f"AttributeError: {DEFECT}") == 1


def test_a_defect_in_a_release_is_logged_once(site, monkeypatch, caplog):
    calls = plant(monkeypatch, OpenPorts, "poll")
    texts = site.texts(migrate="2", web="2")
    texts["web@"] = "".join(line for line in texts["web@"].splitlines(True) if not line.startswith("Health"))
    site.fleet.do("app.deploy", **units.arguments(texts), maintenance=True)
    site.stage.world.run(60)
    assert len(calls) > 10
    assert caplog.text.count(f"AttributeError: {DEFECT}") == 1


def counted(fleet):
    samples = (one for machine in fleet.machines for one in machine.host.system.metrics())
    return sum(one.value for one in samples if one.name == "argosy_actor_defects")


def test_a_defect_in_a_step_on_a_volume_is_reported(monkeypatch, caplog):
    with World(1, Faults()) as world:
        here = Site(world)
        calls = plant(monkeypatch, SimVolumes, "send")
        here.move()
        here.wait(lambda: counted(here.fleet))
    assert calls
    assert caplog.text.count(f"AttributeError: {DEFECT}") == 1


def test_a_defect_in_a_command_of_the_store_is_counted(monkeypatch):
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        world.run(10)

        def broken(*_):
            raise AttributeError(DEFECT)

        monkeypatch.setattr(COMMANDS[commands.PUT], "function", broken)
        answer = stage.fleet.leader().host.raft.ask(Propose(commands.put(b"key", b"value")), block=False)
        stage.wait(lambda: answer.done)
        assert answer.error.code == "fault"
        assert counted(stage.fleet)
