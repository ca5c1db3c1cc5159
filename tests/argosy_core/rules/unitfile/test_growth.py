"""Every list of a unit file has a limit, and below it ten times the entries cost about ten times the work.

The keys that hold lists are found by trying each key of the tables, so a new one is covered without a change here.
"""

from __future__ import annotations

import fnmatch
import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass, fields, is_dataclass
from functools import partial
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.stored_units import StoredUnits
from argosy.control.changes.edits import CheckedFiles, refuse_cycles, refuse_other_names
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.unitfile import diff, names, parser, readings
from argosy_core.rules.unitfile.container import keys as container_keys
from argosy_core.rules.unitfile.dialect import Dialect
from argosy_core.rules.unitfile.directives import keys, limits
from argosy_core.rules.unitfile.draft import Draft
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.rules.unitfile.timers import timer

from ....work import TOLERANCE, Compared, growth, work

thorough = pytest.mark.thorough("It parses very large files.")
SERVICE = "[Service]\nType=oneshot\nExecStart=/bin/true\n"
CONTAINER = "[Container]\nImage=box\n"
TIMER = "[Timer]\nOnActiveSec=1\n"
#: Forms of an entry; ``{}`` is a number.
FORMS = (
    "a{}",
    "/a{}",
    "a{}=b",
    "a{}!=b",
    "{}",
    "{}:80",
    "p{0}:{0}",
    "v{0}:/a{0}",
    "/b{0}:/a{0}",
    "/b{0}:/a{0}:z",
    "type=volume,source=v{0},target=/a{0}",
    "a{}:10.0.0.1",
    "net.a{}=1",
    "/dev/a{}",
    "/a{} read",
    "fd00::{}",
    "2100-01-01 00:00:00.{}",
)
#: Numbers that no recent entry had, so that no small cache hides work; they are valid ports of equal length.
_NUMBERS = itertools.cycle(range(2000, 9999))
#: These caches still hold an entry when its number comes again.
_LARGE_CACHES = (fnmatch._compile_pattern, names._parse)


@dataclass(frozen=True)
class ListKey:
    """A key that accumulates entries of one form."""

    unit: str
    base: str
    section: str
    key: str
    form: str

    def __str__(self) -> str:
        return f"[{self.section}] {self.key}={self.form}"

    def text(self, count: int, per_line: int = 1) -> str:
        entries = [self.form.format(number) for number in itertools.islice(_NUMBERS, count)]
        lines = [f"{self.key}={' '.join(entries[at : at + per_line])}\n" for at in range(0, count, per_line)]
        return f"{self.base}[{self.section}]\n{''.join(lines)}"

    def sizes(self, count: int) -> dict[str, int]:
        """The sizes of the spec's collections; none if the file is refused."""
        try:
            return dict(_sizes("", parser.load_as(self.unit, self.text(count), Dialect.CURRENT)))
        except UnitFileError:
            return {}


def _sizes(path: str, value: Any) -> Iterator[tuple[str, int]]:
    if isinstance(value, msgspec.Struct) or is_dataclass(value):
        for name in getattr(value, "__struct_fields__", None) or [field.name for field in fields(value)]:
            yield from _sizes(f"{path}.{name}", getattr(value, name))
    elif isinstance(value, dict):
        yield path, sum(len(one) if isinstance(one, list) else 1 for one in value.values())
    elif isinstance(value, list | tuple | set | frozenset):
        yield path, len(value)


#: The keys that accumulate entries, each with the collections of the spec that it grows.
ListKeys = dict[ListKey, frozenset[str]]


@pytest.fixture(scope="module")
def list_keys() -> ListKeys:
    """They are found before ``compared_words`` replaces strings, which not every key takes."""
    tables = [
        *(("u.service", SERVICE, section, table) for section, table in keys.KEYS.items()),
        *(("u.timer", TIMER, section, table) for section, table in timer.KEYS.items()),
        ("u.service", CONTAINER, "Container", container_keys.KEYS),
    ]
    found: dict[ListKey, frozenset[str]] = {}
    for unit, base, section, table in tables:
        for key in table:
            covered: set[frozenset[str]] = set()
            for one in (ListKey(unit, base, section, key, form) for form in FORMS):
                more = one.sizes(3)
                grown = frozenset(path for path, size in (one.sizes(1) if more else {}).items() if more[path] > size)
                if grown and grown not in covered:
                    covered.add(grown)
                    found[one] = grown
    return found


@pytest.fixture
def compared_words(monkeypatch: pytest.MonkeyPatch) -> None:
    """Comparisons of words and of names count as work."""
    expand, parse = Draft.expand, names.parse

    def parse_compared(name: str) -> names.UnitName:
        parsed = parse(name)
        return msgspec.structs.replace(parsed, full=Compared(parsed.full))

    monkeypatch.setattr(Draft, "expand", lambda draft, text: Compared(expand(draft, text)))
    monkeypatch.setattr(names, "parse", parse_compared)


def handle(unit: str, text: str) -> None:
    """What ``verify``, ``submit``, ``plan``, ``destroy`` and the scheduler do with one file."""
    parser.check(unit, text)
    stored = readings.to_store(unit, text)
    diff.lines(text, "#\n" + text)
    if unit.endswith(".timer"):
        return
    spec = parser.load(unit, stored)[0]
    files, specs = CheckedFiles({unit: stored}, {unit: spec}, {}, []), {unit: spec}
    refuse_other_names(StoredUnits({}), files)
    refuse_cycles(StoredUnits({}), files)
    for verb in ("start", "stop"):
        dependencies.plan(verb, [unit], specs, specs.get)
    state = Placements({"m": Candidate("m", "m")}, {"other.service": spec.renamed(names.parse("other"))})
    state.place("other.service", "m")
    placement.choose(spec, state)


def prepare_handling(one: ListKey, per_line: int, count: int) -> Callable[[], None]:
    """Return the handling of a file whose entries are in no cache."""
    for cache in _LARGE_CACHES:
        cache.cache_clear()
    return partial(handle, one.unit, one.text(count, per_line))


def is_accepted(unit: str, text: str) -> bool:
    return not parser.verify(unit, text)[0]


@thorough
def test_the_keys_with_lists_are_found(list_keys: ListKeys) -> None:
    """Each list of a spec is grown by some key, unless it cannot be long."""
    grown = set().union(*list_keys.values())
    lists = {f".{name}" for name, kind in UnitSpec.__annotations__.items() if str(kind).startswith(("list", "dict"))}
    versions = {".file_versions", ".secret_versions"}  # only the command line writes their forms
    assert lists - grown == {
        ".directory_modes",
        ".native",
        ".shared_volumes",
        ".movable_volumes",
        ".volume_storage",
        *versions,
    }
    assert {".container.publish", ".container.environment", ".container.secrets", ".calendars"} <= grown


@thorough
@pytest.mark.usefixtures("compared_words")
@pytest.mark.parametrize("section", [*keys.KEYS, "Timer", "Container"])
def test_ten_times_the_entries_cost_ten_times_the_work(section: str, list_keys: ListKeys) -> None:
    @settings(max_examples=2, deadline=None, derandomize=True, database=None)
    @given(size=st.integers(5, 15), per_line=st.sampled_from([1, 1_000]))
    def check(one: ListKey, size: int, per_line: int) -> None:
        if not is_accepted(one.unit, one.text(10, per_line)):
            per_line = 1
        while size > 1 and not is_accepted(one.unit, one.text(10 * size, per_line)):
            size //= 2  # the key has a lower limit of its own
        assert growth(partial(prepare_handling, one, per_line), size) < TOLERANCE, one

    found = [one for one in list_keys if one.section == section]
    assert found
    for one in found:
        check(one)


@thorough
def test_every_list_has_a_limit(list_keys: ListKeys) -> None:
    for one in list_keys:
        newer = "[Unit]\nCollectMode=inactive\n" * (one.key == "Environment")  # files of 0.2.0 may have more
        [problem] = parser.verify(one.unit, one.text(limits.ENTRIES_MAX + 1) + newer)[0]
        limit = "keys_max" if one.key == "Keys" else "entries_max"
        assert (problem.key, problem.text.partition(":")[0]) == (one.key, limit)


def many_names(count: int) -> str:
    names_ = [f"n{number}" for number in range(count)]
    return SERVICE + "[Unit]\n" + "".join(f"After={' '.join(names_[at : at + 500])}\n" for at in range(0, count, 500))


def test_a_refusal_does_not_look_at_each_entry() -> None:
    text = many_names(30_000)
    assert work(lambda: parser.verify("u.service", text)) < 10_000
    assert str(parser.verify("u.service", text)[0][0]).startswith(
        "u.service:7:7: After: entries_max: a key has at most"
    )


@pytest.mark.parametrize(
    ("lines", "limit"),
    [("ExecStop=/bin/a" + " a" * limits.WORDS_MAX, "words_max"), ("User=" + "%n" * 2_001, "specifiers_max")],
    ids=["words", "specifiers"],
)
def test_a_file_has_limits_besides_those_of_its_lists(lines: str, limit: str) -> None:
    [problem] = parser.verify("u.service", SERVICE + lines)[0]
    assert problem.text.startswith(limit)


def test_a_stored_file_above_a_limit_keeps_its_meaning() -> None:
    assert len(parser.load("u.service", many_names(1_500))[0].related["After"]) == 1_500


#: What 0.2.0 may have stored at any length, as lines for a number of entries.
STORED: dict[str, Callable[[int], str]] = {
    "names": many_names,
    "secrets": lambda count: SERVICE + "[X-Argosy]\n" + "".join(f"Secret=s{n}\n" for n in range(count)),
    "resets": lambda count: SERVICE + "[Unit]\n" + "AssertHost=a\nConditionHost=\n" * count,
    "shared volumes": lambda count: (
        SERVICE
        + "".join(f"[Service]\nStateDirectory=d{n}\n[X-Argosy]\nSharedVolumes=/var/lib/d{n}\n" for n in range(count))
    ),
}


@pytest.mark.parametrize("what", STORED)
@pytest.mark.usefixtures("compared_words")
def test_stored_files_are_read_at_linear_cost(what: str) -> None:
    assert growth(lambda count: lambda: parser.load("u.service", STORED[what](count)), 15) < TOLERANCE


def test_variables_do_not_multiply_the_size_of_a_file() -> None:
    """Sixty megabytes were built while it was parsed, and again at each start."""
    text = f"[Service]\nEnvironment=A={'a' * 60_000}\nExecStart=/bin/true{' ${A}' * 1_000}\n"
    spec = parser.load("u.service", text)[0]
    with pytest.raises(ValueError, match="variables add more than 2097152 characters"):
        spec.exec_start[0].expand(spec.environment)


def test_a_pattern_that_cannot_match_is_not_compiled() -> None:
    assert work(lambda: placement.matching(["[" * 2_000], "a.service")) < 100
    assert placement.matching(["*" * 300 + "a"], "a.service")


def test_long_files_are_compared_line_by_line() -> None:
    lines = [f"# {number}\n" for number in range(diff.ALIGNED_LINES_MAX)]
    assert diff.lines("".join([*lines, "a"]), "".join(["b\n", *lines]))[2:] == ["-a", "+b"]
    assert diff.lines("".join([*lines, "a\n"]), "".join(["a\n", *lines]))[2:] == ["@@ lines are moved or repeated @@"]


def test_the_ranges_of_a_name_are_limited() -> None:
    with pytest.raises(names.NameError_, match="at most 8 ranges"):
        names.expand("{a}" * 1_200)


def test_searches_of_lists_are_counted() -> None:
    def prepare(count: int) -> Callable[[], object]:
        words = [Compared(number) for number in range(count)]
        return lambda: [word in words for word in words]

    assert growth(prepare, 10) > 2 * TOLERANCE
