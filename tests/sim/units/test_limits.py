"""Commands refuse what is too large, and work on the rest in short turns."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import pytest
from msgspec.structs import replace

from actors import pace
from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.stored_units import new_record
from argosy.control import fleet_view
from argosy.control.changes import edits
from argosy.control.state import units
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives import limits
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..stage import Stage

FILE = "[Service]\nExecStart=/bin/serve\n"
MANY = FILE + "[Unit]\nAfter=" + " ".join(f"n{number}" for number in range(2 * limits.ENTRIES_MAX))


@pytest.fixture
def stage() -> Iterator[Stage]:
    world = World(1, Faults())
    with world:
        yield Stage(world, 1, size=1)


@pytest.fixture
def parsed(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, str]]:
    """Each text that is parsed, after how many pauses of a command."""
    found: list[tuple[int, str]] = []
    read, spend, pauses = parser._read, pace.Pace.spend, [0]

    def counted_read(unit: str, text: str, *more: Any) -> Any:
        found.append((pauses[0], text))
        return read(unit, text, *more)

    async def counted_spend(self: pace.Pace, chars: int) -> None:
        await spend(self, chars)
        pauses[0] += not self._spent

    monkeypatch.setattr(parser, "_read", counted_read)
    monkeypatch.setattr(pace.Pace, "spend", counted_spend)
    return found


def ask(stage: Stage, verb: str, **args: Any) -> Any:
    future = stage.fleet.machines[0].host.control.ask(Command(verb, args), block=False)
    stage.world.run(1)
    return future


def file(name: str, content: str) -> dict[str, str]:
    return {"name": name, "content": content}


def test_too_many_names_are_refused(stage: Stage) -> None:
    assert "After: entries_max" in str(ask(stage, "unit.submit", files=[file("many.service", MANY)]).error)


def test_a_unit_that_was_stored_above_a_limit_runs_and_is_parsed_once(
    stage: Stage, parsed: list[tuple[int, str]]
) -> None:
    parser._of_large.cache_clear()
    stage.put(web="[Unit]\nAfter=many.service")
    record = replace(new_record(MANY), desired=Desired.LAUNCHED)
    stage.machine("m1").host.raft.ask(Propose(commands.put(key_of(UNITS, "many.service"), record.dump())), block=False)
    stage.until("many")
    before = sum(text == MANY for _, text in parsed)
    stage.do("unit.start", "web")
    stage.fleet.do("unit.plan", files=[file("web.service", FILE)])
    stage.why("web")
    stage.do("unit.destroy", "many")
    stage.until("web")
    assert sum(text == MANY for _, text in parsed) == before


def test_a_plan_parses_little_in_one_turn(stage: Stage, parsed: list[tuple[int, str]]) -> None:
    text = FILE + "#" * 2_000 + "\nEnvironment=A=%i\n"
    files = [file(f"u{number}.service", text) for number in range(40)]
    stage.fleet.do("unit.plan", files=[*files, file("t@.service", text + "[X-Argosy]\nReplicas=40")])
    assert len(parsed) > 200
    assert max(Counter(turn for turn, _ in parsed).values()) * len(text) < 2 * pace.TURN_CHARS


def test_explanations_parse_little_in_one_turn(stage: Stage, parsed: list[tuple[int, str]]) -> None:
    text = FILE + "#" * 3_000
    stage.fleet.do("unit.submit", files=[file(f"u{number}.service", text) for number in range(40)])
    stage.do("unit.start", "u0")
    stage.until("u0")
    for verb in ("unit.why", "unit.status"):
        parsed.clear()
        parser._of_small.cache_clear()
        stage.fleet.machines[0].host.control.actor_inbox.actor.fleet.index(fleet_view._Views).reset()
        stage.fleet.do(verb, unit="u0")
        assert len(parsed) >= 40
        assert max(Counter(turn for turn, _ in parsed).values()) * len(text) < 2 * pace.TURN_CHARS, verb
    parsed.clear()
    stage.fleet.do("machine.show", machine="m1")
    assert len(parsed) <= 1  # only the units of that machine


@pytest.mark.parametrize(
    ("module", "constant", "limit"),
    [
        (units, "UNITS_MAX", "units_max"),
        (edits, "INSTANCE_BYTES_MAX", "instance_bytes_max"),
        (edits, "DEPENDENCIES_MAX", "dependencies_max"),
    ],
)
def test_instances_count_towards_limits(
    stage: Stage, monkeypatch: pytest.MonkeyPatch, module: ModuleType, constant: str, limit: str
) -> None:
    template = FILE + "[Unit]\nAfter=a b\n[X-Argosy]\nReplicas=6\n"
    stage.fleet.do("unit.submit", files=[file("u@.service", template)])
    monkeypatch.setattr(module, constant, 5)
    assert str(ask(stage, "unit.start", units=["u@{1..3}", "u@{4..6}"]).error).startswith(limit)
    assert str(ask(stage, "unit.plan", files=[file("u@.service", template)]).error).startswith(limit)


def test_the_files_of_a_command_have_a_limit(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "COMMAND_BYTES_MAX", len(FILE))
    files = [file("a.service", FILE), file("b.service", FILE)]
    assert str(ask(stage, "unit.submit", files=files).error).startswith("command_bytes_max")
    far = file("a.service", FILE) | {"path": "/a" * limits.PATH_CHARS_MAX}
    assert str(ask(stage, "unit.submit", files=[far]).error).startswith("path_chars_max")


def test_batches_keep_both_limits() -> None:
    assert list(pace.batches([1, 1, 1, 9, 3, 3], int, 2, 5)) == [[1, 1], [1], [9], [3], [3]]


def test_an_instance_is_placed_by_its_own_drop_in(stage: Stage) -> None:
    """The drop-in starts nothing, and a second plan finds no change."""
    own = [{"path": "u@2.service.d/1.conf", "content": "[X-Fleet]\nMachineMetadata=disk=ssd\n"}]
    files = [file("u@.service", FILE) | {"instances": {"2": own}}]
    assert [row["unit"] for row in stage.fleet.do("unit.apply", files=files)["rows"]] == ["u@.service"]
    stage.do("unit.start", "u@1", "u@2", no_block=True)
    stage.until("u@1")
    assert stage.why("u@2") == "no machine qualifies"
    assert stage.fleet.do("unit.plan", files=files)["changes"] == 0
