"""A plugin of pytest that decides which tests run, on which worker, and in which order."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from pathlib import PurePath

import pytest

from . import durations
from .durations import Duration
from .promises import PROOFS

#: Directories whose tests start real processes.
REAL = ("tests/real/", "tests/conformance/", "tests/deploy/")
#: A test that was measured at this much CPU time or more is ``thorough``.
THOROUGH_CPU_S = durations.LISTED_CPU_S
#: Too few of the tests that share a cluster there are quick to be worth its start: all of them are ``thorough``.
THOROUGH_CLUSTERS = (
    "tests/deploy/test_prometheus.py",
    "tests/real/containers/test_container_health.py",
    "tests/real/membership/test_agents.py",
    "tests/real/security/test_identity.py",
    "tests/real/units/lifecycle/",
    "tests/real/units/test_sessions.py",
)
#: Tests that hold the whole source to a rule: every change must pass them, whatever they cost.
RULES = (
    "tests/interface/",
    "tests/sim/security/test_authorized_writes.py",
    "tests/suite/",
    "tests/test_tidy.py",
    "tests/test_manual.py",
    "tests/test_compiled_modules.py",
    "tests/test_wheel.py",
    "tests/test_skips.py",
    "tests/test_fuzz.py",
    "tests/brain/test_command_literals.py",
    "tests/brain/test_previous_version.py",
    "tests/metrics/test_catalogue.py",
)


def add_options(parser: pytest.Parser) -> None:
    parser.addoption("--area", help="only the tests in folders of this name, and in files with this word in their name")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "promise: listed in tests/suite/promises.py; always in `make test`")
    config.addinivalue_line("markers", "soak: `make soak` runs it with new seeds, or with more repetitions")
    config.option.loadscopereorder = False  # xdist would start with the groups that have the most tests


@pytest.hookimpl(tryfirst=True, specname="pytest_collection_modifyitems")
def pytest_mark_items(items: list[pytest.Item]) -> None:
    """Add the marks before ``-m`` reads them."""
    measured = durations.read()
    for item in items:
        if PROOFS & names_of(item.nodeid):
            item.add_marker("promise")
        elif is_slow(item.nodeid, measured) or (item.nodeid.startswith(THOROUGH_CLUSTERS) and _group(item)):
            item.add_marker("thorough")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep tests that share a cluster on one worker, and start with the longest groups."""
    if "boots" not in config.option.markexpr:
        items[:] = [item for item in items if item.get_closest_marker("boots") is None]
    if config.option.area is not None:
        items[:] = [item for item in items if is_in_area(item.nodeid, config.option.area)]
    groups: dict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        if group := _group(item):
            item.add_marker(pytest.mark.xdist_group(group))
        groups[group or item.nodeid].append(item)
    measured = durations.read()
    ordered = sorted(groups.values(), key=lambda group: -expected_s((item.nodeid for item in group), measured))
    items[:] = [item for group in ordered for item in group]


def names_of(test: str) -> set[str]:
    """The name of a test with its parameters, and without."""
    return {test, test.partition("[")[0]}


def is_slow(test: str, measured: dict[str, Duration]) -> bool:
    return test in measured and measured[test].cpu_s >= THOROUGH_CPU_S and not test.startswith(RULES)


def is_in_area(test: str, area: str) -> bool:
    """Singular and plural are the same area."""
    path = PurePath(test.partition("::")[0])
    return area.removesuffix("s") in {word.removesuffix("s") for word in (*path.parent.parts, *path.stem.split("_"))}


def expected_s(tests: Iterable[str], measured: dict[str, Duration]) -> float:
    """Tests that only compute count for less: they come last, and use the cores while the last clusters wait."""
    return sum(
        measured.get(test, Duration(3.0)).wall_s
        if test.startswith(REAL)
        else measured.get(test, Duration()).wall_s / 10
        for test in tests
    )


def _group(item: pytest.Item) -> str:
    """The package or module with whose tests this one shares a fixture, or the group of its mark; empty for none."""
    known = getattr(item, "_fixtureinfo", None)
    found = known.name2fixturedefs.values() if known is not None else ()
    scopes = {definitions[-1].scope for definitions in found}
    file = PurePath(item.nodeid.partition("::")[0])
    if "package" in scopes:
        return str(file.parent)
    if mark := item.get_closest_marker("xdist_group"):
        return str(mark.args[0])
    return str(file) if "module" in scopes else ""
