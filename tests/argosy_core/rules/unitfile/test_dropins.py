"""Drop-ins are read as if written at the end of the file; aliases name a unit."""

from __future__ import annotations

import json

import pytest

from actors.operator.arguments import FilesArguments, UnitFile
from actors.stored_units import StoredUnits
from argosy.control.call import Right
from argosy.control.rights import Forbidden, check, check_change
from argosy_core.rules.records import UNITS, Access, Role, key_of
from argosy_core.rules.unitfile import dropins, parser, readings
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.store.store import Item

MAIN = "[Service]\nExecStart=/bin/one\nEnvironment=A=1\nRestart=no \\"


def test_a_drop_in_adds_and_resets() -> None:
    """In the order of their names, whatever their folders; a continuation ends with its file."""
    parts = [
        ("x/u.service.d/20-b.conf", "[Service]\nExecStart=\nExecStart=/bin/two\n"),
        ("y/u.service.d/10-a.conf", "# first\n\n[Service]\nEnvironment=A=2 B=3\nExecStart=/bin/none"),
    ]
    text, _ = dropins.merge("u.service", MAIN, parts)
    spec, _ = parser.load("u.service", text)
    assert [command.words for command in spec.exec_start] == [("/bin/two",)]
    assert spec.environment == {"A": "2", "B": "3"}
    assert spec.restart == "no"
    assert text.index("10-a.conf") < text.index("20-b.conf")


def test_without_drop_ins_a_file_stays_as_it_is() -> None:
    """Byte for byte."""
    assert dropins.merge("u.service", MAIN, [])[0] == MAIN


def test_a_problem_names_its_original_file_and_line() -> None:
    """In the drop-in and its own line; in the file, too; and what is accepted and ignored."""
    parts = [("u.service.d/a.conf", "[Service]\nIOWeight=3\nRestrat=always\n")]
    text, origins = dropins.merge("u.service", "[Service]\nExecStart=/bin/one\nBad=1\n", parts)
    problems, notes = parser.verify("u.service", text, "u.service", origins)
    assert [(p.file, p.line) for p in problems] == [("u.service", 3), ("u.service.d/a.conf", 3)]
    assert any(note.startswith("u.service.d/a.conf:2: IOWeight") for note in notes), notes


def test_a_drop_in_without_a_section_is_refused() -> None:
    """It would go on with whatever section the file ended in."""
    with pytest.raises(UnitFileError, match="a.conf:2: is before the first section"):
        dropins.merge("u.service", MAIN, [("a.conf", "# x\nRestart=always\n")])
    with pytest.raises(UnitFileError, match="dropins_max"):
        dropins.merge("u.service", MAIN, [(f"{n}.conf", "") for n in range(dropins.DROPINS_MAX + 1)])


def known(**files: str) -> StoredUnits:
    """What is stored, from files by name (``_at_`` for @)."""
    out = {}
    for name, text in files.items():
        unit = name.replace("_at_", "@") + ".service"
        value = json.dumps({"content": text, "hash": "", "desired": "inactive"}).encode()
        out[key_of(UNITS, unit)] = Item(value, 1, 1, 1, 0, 0)
    return StoredUnits(out)


def test_aliases() -> None:
    """Of a unit, of a template, of an instance; in what other units say of it."""
    start = "[Service]\nExecStart=/bin/x\n"
    stored = known(
        db=start + "[Install]\nAlias=pg.service sql.service\n",
        web_at_=start + "[Install]\nAlias=www@.service\n",
        user="[Unit]\nAfter=pg.service\nWants=www@3.service\n" + start,
    )
    assert stored.aliases == {"pg.service": "db.service", "sql.service": "db.service", "www@.service": "web@.service"}
    assert stored.canonical("sql.service") == "db.service"
    assert stored.canonical("www@7.service") == "web@7.service"
    assert stored.canonical("other.service") == "other.service"
    spec = stored.spec("user.service")
    assert spec is not None
    assert spec.related == {"After": ["db.service"], "Wants": ["web@3.service"]}


@pytest.mark.parametrize(
    ("unit", "alias", "text"),
    [
        ("a.service", "b.timer", "ends in .service"),
        ("a@.service", "b.service", "must be a template"),
        ("a.service", "b@@.service", "a name is"),
    ],
)
def test_invalid_aliases_are_refused(unit: str, alias: str, text: str) -> None:
    """Of another kind, or not of the shape of the unit's own."""
    with pytest.raises(UnitFileError, match=text):
        parser.load(unit, f"[Service]\nExecStart=/bin/x\n[Install]\nAlias={alias}\n")


TEMPLATE = "[Service]\nExecStart=/bin/shop\nEnvironment=A=base\n"
SHARED = ("service.d/20.conf", "[Service]\nEnvironment=B=all\n")


def of_instance(text: str) -> tuple[str, dropins.Origins]:
    """A template whose instance 1 has a drop-in."""
    return dropins.merge("shop@.service", TEMPLATE, [SHARED], {"1": [SHARED, ("shop@1.service.d/10.conf", text)]})


def test_only_its_instance_gets_a_drop_in() -> None:
    text, _ = of_instance('[Service]\nEnvironment="A=first \\\n\u2028one" C=\\\\')
    stored = readings.to_store("shop@.service", text)
    assert parser.verify("shop@.service", text) == ([], [])
    assert parser.load_shared("shop@2.service", stored).environment == {"A": "base", "B": "all"}
    assert parser.load_shared("shop@1.service", stored).environment == {"A": "first  \u2028one", "B": "all", "C": "\\"}


def test_the_drop_ins_of_instances_are_checked_with_their_template() -> None:
    text, origins = of_instance("[Service]\nBad=1\n")
    [problem] = parser.verify("shop@.service", text, "shop@.service", origins)[0]
    assert (problem.file, problem.line) == ("shop@1.service.d/10.conf", 2)


def test_an_operator_gives_no_more_than_can_be_compared_in_one_turn() -> None:
    files = FilesArguments([UnitFile("shop@.service", TEMPLATE + "#" * 140_000)] * 2)
    access = Access(Role.OPERATOR, 0.0, ("shop@*",))
    with pytest.raises(Forbidden, match="at most 262144 bytes"):
        check(access, "unit.submit", Right.OPERATE, files, lambda: known(shop_at_=TEMPLATE), lambda _: {})


def test_an_operator_cannot_add_or_change_the_drop_ins_of_an_instance() -> None:
    plain = dropins.merge("shop@.service", TEMPLATE, [SHARED])[0]
    confined, root = (of_instance(f"[Service]\nUser={user}\n")[0] for user in ("shop", "root"))
    for stored, new in ((plain, root), (confined, root), (confined, plain)):
        with pytest.raises(Forbidden, match=r"\[X-Instance 1\]"):
            check_change("shop@.service", marked(stored), marked(new))
