"""A write of a unit costs what that unit costs, however many others are stored."""

from __future__ import annotations

import pytest

from actors.stored_units import StoredUnits, new_record
from brain.store import Item
from fleet.records import UNITS, key_of
from fleet.unitfile import parser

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
