"""``doctor`` and the console's questions cost at most linear time, and hold up a voter only briefly at a time."""

from __future__ import annotations

import sys
from typing import NamedTuple

import pytest

from actors import pace
from actors.operator.command import Command
from argosy.control.handlers.monitoring import pages, troubles
from argosy.control.state import pages as record_pages
from argosy.control.troubles import index
from argosy.control.troubles.availability import failover
from argosy.control.troubles.doctor import limits, network, precautions
from kernel.sim import Faults, World

from ..phantoms import ON_PHANTOMS, Phantoms
from ..stage import Stage

#: The machines at both sizes.  There is an application with a volume and a route for every four.
SMALL = 16
LARGE = 96
#: The calls that the longest turn may gain for each machine.  With 5,000 machines, they take less than 50 ms.
CALLS_PER_MACHINE_MAX = 10
#: The sizes of turns, which are lowered so that even the small cluster fills them.
TURNS = [
    (pace, "TURN_RECORDS", 10),
    (pace, "TURN_ROWS", 2),
    (pace, "TURN_CHARS", 512),
    (pages, "TURN_ROWS", 4),
    (troubles, "TURN_MACHINES", 8),
    (troubles, "TURN_TROUBLES", 2),
    (index, "TURN_KEYS", 4),
    (record_pages, "TURN_RECORDS", 4),
    (limits, "TURN_ROWS", 4),
    (precautions, "TURN_UNITS", 8),
    (failover, "APPS_MAX", 2),
    (network, "PROBED_MAX", 1),
]
QUESTIONS = {
    "doctor": {},
    "doctor.recheck": {"finding": "stopped"},
    "troubles": {},
    "app.list": {},
    "app.status": {"name": "app0", "findings": True},
    "app.rehearsals": {"name": "app0"},
    "cluster.operations": {},
    "cluster.status": {},
    "ingress.list": {},
    "lock.status": {},
    "machine.page": {"limit": 2},
    "machine.show": {"machine": "phantom1"},
    "unit.page": {"limit": 2},
    "unit.status": {"unit": "app0-db"},
    "unit.why": {"unit": "app0-db"},
    "volume.list": {},
}
FILE = "[Service]\nExecStart=/bin/serve\n{service}\n{phantoms}[X-Argosy]\nApplication={name}\nUpdate=monitor 0s\n"


class Cost(NamedTuple):
    """Calls of Python functions in the turns that work for commands."""

    total: int
    longest_turn: int


def _deploy(stage, name):
    web = f"{name}-web@.service"
    texts = {
        f"{name}-db.service": FILE.format(name=name, phantoms=ON_PHANTOMS, service=f"StateDirectory={name}.data"),
        web: FILE.format(name=name, phantoms=ON_PHANTOMS, service="") + f"Port=http\nRoute={name}.test\n",
    }
    files = [{"name": unit, "content": text} for unit, text in texts.items()]
    stage.fleet.do("app.deploy", name=name, files=files, replicas={web: 2})


def _cost(stage, verb):
    turns, files = [], []

    def count(frame, event, _):
        if event == "call":
            files.append(frame.f_code.co_filename)

    def end_turn():
        if any("/argosy/control/" in file or "/actors/operator/" in file for file in set(files)):
            turns.append(len(files))
        files.clear()

    answer = stage.fleet.machines[0].host.control.ask(Command(verb, QUESTIONS[verb]), block=False)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stage.world, "on_step", end_turn)
        sys.setprofile(count)
        try:
            assert stage.world.run_until(lambda: answer.done, 60)
        finally:
            sys.setprofile(None)
    assert answer.error is None
    return Cost(sum(turns), max(turns))


def _costs(machines):
    with World(1, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        stage = Stage(world, 1, size=1)
        Phantoms(stage, machines)
        for number in range(machines // 4):
            _deploy(stage, f"app{number}")
        world.run(3)
        assert {row["state"] for row in stage.fleet.do("app.list")} == {"running"}
        for module, name, size in TURNS:
            patch.setattr(module, name, size)
        return {verb: _cost(stage, verb) for verb in QUESTIONS}


@pytest.fixture(scope="module")
def costs():
    return _costs(SMALL), _costs(LARGE)


@pytest.mark.parametrize("verb", QUESTIONS)
def test_a_question_is_linear_and_takes_short_turns(costs, verb):
    small, large = (found[verb] for found in costs)
    assert large.total <= small.total * LARGE / SMALL
    assert large.longest_turn - small.longest_turn <= CALLS_PER_MACHINE_MAX * (LARGE - SMALL)
