"""A write of a unit costs what that unit costs, however many others are stored."""

from __future__ import annotations

import random

import pytest

from actors.stored_units import StoredUnits, new_record
from argosy_core.rules.records import UNITS, key_of
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.spec import RELATIONS, SERVICE_RELATIONS
from argosy_core.store.store import Item

CONTAINER = "[Container]\nImage=web:1\nNetwork=app{0}.network\nNetworkAlias=web\n[Network app{0}.network]\n"
ALIASED = "[Service]\nExecStart=/bin/web\n[Install]\nAlias=other{0}.service\n"


class Stored:
    def __init__(self, text, count):
        self.items = {}
        self.units = StoredUnits(self.items)
        for number in range(count):
            self.write(f"app{number}.service", text.format(number))

    def write(self, unit, text):
        """Store or delete a unit, and return whether the names in other files keep their meaning."""
        key = key_of(UNITS, unit)
        if text is None:
            del self.items[key]
        else:
            self.items[key] = Item(**dict.fromkeys(Item.__struct_fields__, 1) | {"value": new_record(text).dump()})
        return self.units.update(unit, self.items.get(key))


@pytest.mark.parametrize("count", [5, 50])
@pytest.mark.parametrize(("text", "expected"), [(CONTAINER, []), (ALIASED, ["app0.service"])], ids=["Compose", "Alias"])
def test_a_write_parses_at_most_its_own_file(monkeypatch, text, expected, count):
    stored = Stored(text, count)
    assert len(stored.units.aliases) == count * len(expected)
    parsed, load = [], parser.load_shared
    monkeypatch.setattr(parser, "load_shared", lambda unit, content: parsed.append(unit) or load(unit, content))
    assert stored.write("app0.service", text.format(0) + "# changed\n")
    assert parsed == expected


def test_aliases_follow_their_files():
    stored = Stored(ALIASED, 2)
    assert stored.units.aliases == {"other0.service": "app0.service", "other1.service": "app1.service"}
    assert not stored.write("app0.service", ALIASED.format("-name"))
    assert not stored.write("app1.service", None)
    assert not stored.write("web.service", CONTAINER.format(0) + "[Install]\nAlias=www.service\n")
    assert stored.units.aliases == {"other-name.service": "app0.service", "www.service": "web.service"}


NAMES = [f"{name}.service" for name in ("a", "b", "c", "d", "e", "f", "t@", "t@1", "t@2", "u@", "u@1")]
KEYS = [f"[Unit]\n{key}" for key in RELATIONS]
KEYS += [f"[X-Argosy]\n{key}" for key in SERVICE_RELATIONS]


def _random_file(rng):
    lines = [f"{rng.choice(KEYS)}={rng.choice([*NAMES, 'alias.service'])}\n" for _ in range(rng.randrange(3))]
    if rng.random() < 0.05:
        lines.append("[Install]\nAlias=alias.service\n")
    return dialect.marked("[Service]\nExecStart=/bin/serve\n" + "".join(lines))


@pytest.mark.parametrize("seed", range(3))
def test_the_connected_units_give_the_same_plans_as_all_units(seed):
    rng = random.Random(seed)
    stored = Stored("", 0)
    for _ in range(150):
        unit = rng.choice(NAMES)
        is_deleted = unit in stored.units and rng.random() < 0.3
        stored.write(unit, None if is_deleted else _random_file(rng))
        known, anew = stored.units, StoredUnits(stored.items)
        everything = anew.related()
        named = [name for spec in everything.values() for others in spec.related.values() for name in others]
        assert known.dependency_count == len(named)
        units = [rng.choice([name for name in [*NAMES, "t@3.service"] if "@." not in name])]
        for verb in ("start", "stop", "restart"):
            plan = dependencies.plan(verb, units, known.related_to(units), known.spec, known.instances)
            assert plan == dependencies.plan(verb, units, everything, anew.spec, anew.instances)
        new = {units[0]: known.by_own_names(parser.load_shared(units[0], _random_file(rng)))}
        cycle = dependencies.Graph(known.related_to(new, new) | new).cycle(new)
        assert bool(cycle) == bool(dependencies.Graph(everything | new).cycle(new))
