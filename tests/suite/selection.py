"""A plugin of pytest that decides which tests run, on which worker, and in which order."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from pathlib import PurePath

import pytest

from . import durations, results
from .durations import Duration
from .targets import MARKS, REAL, Target, target_of

#: Files whose tests in one target take turns on one cluster, in this order.  Their tests outside the merge check may
#: change a cluster for good, so a file gets its own when one of those is selected.
SHARING_FILES = (
    "tests/real/api/test_fleet_api.py",
    "tests/real/api/test_grpc.py",
    "tests/real/api/test_v2.py",
    "tests/real/security/test_access.py",
    "tests/real/security/test_input.py",
    "tests/real/units/test_service_settings.py",
    "tests/real/faults/test_kill.py",
    "tests/real/faults/test_power.py",
    "tests/real/faults/test_actor_kill.py",
    "tests/real/security/test_administrators.py",
)
#: The files that share the cluster in this run, in their order.
SHARERS = pytest.StashKey[list[str]]()
#: The tests that run a Ceph cluster take turns in two lanes, by the first matching prefix.  On two cores, three such
#: clusters starve each other until none makes progress.
_CEPH_LANES = {
    "tests/real/apps/test_projects.py": "Ceph 1",
    "tests/real/install/test_wordpress.py": "Ceph 1",
    "tests/real/recovery/test_last_copy.py": "Ceph 1",
    "tests/real/storage/test_half_dead.py": "Ceph 1",
    "tests/real/storage/test_operations.py": "Ceph 1",
    "tests/real/storage/test_service.py": "Ceph 1",
    "tests/real/storage/test_systemd.py": "Ceph 1",
    "tests/real/storage/test_volumes.py": "Ceph 1",
    "tests/real/apps/real_files/": "Ceph 2",
    "tests/real/stock/test_rented_server.py": "Ceph 2",
    "tests/real/recovery/test_ceph.py": "Ceph 2",
    "tests/real/sites/test_storage.py": "Ceph 2",
    "tests/real/storage/": "Ceph 2",
}
#: These take turns too.  The first two build and install whole distributions, which can stall a shared disk for longer
#: than the visitors of the third are held.
_INSTALLATION_LANE = (
    "tests/real/install/test_debian_package.py",
    "tests/real/install/test_demo.py",
    "tests/real/apps/test_whole_site.py",
)


def add_options(parser: pytest.Parser) -> None:
    parser.addoption("--area", help="only the tests in folders of this name, and in files with this word in their name")
    parser.addoption("--target", type=Target, action="append", help="only the tests of this make target; repeatable")


def pytest_configure(config: pytest.Config) -> None:
    for name, target in MARKS.items():
        config.addinivalue_line("markers", f"{name}(reason): runs in `make {target}`; see tests/README.md")
    config.addinivalue_line("markers", "soak: `make soak` runs it with new seeds, or with more repetitions")
    config.option.loadscopereorder = False  # xdist would start with the groups that have the most tests


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep tests that share a cluster on one worker, and start with the longest groups."""
    if "boots" not in config.option.markexpr:
        items[:] = [item for item in items if item.get_closest_marker("boots") is None]
    if config.option.target:
        items[:] = [item for item in items if _target(item) in config.option.target]
    if config.option.area is not None:
        items[:] = [item for item in items if is_in_area(item.nodeid, config.option.area)]
    items[:] = _unfinished(items, config.stash.get(results.PASSED, set()))
    groups: dict[str, list[pytest.Item]] = defaultdict(list)
    sharers = config.stash[SHARERS] = _sharers(items)
    items.sort(key=lambda item: sharers.index(_file(item)) if _file(item) in sharers else -1)
    for item in items:
        group = "the shared cluster" if _file(item) in sharers and _uses_cluster(item) else _group(item)
        if _file(item) in _INSTALLATION_LANE:
            group = "installations"
        group = ceph_lane(item.nodeid) or group
        if group:
            item.add_marker(pytest.mark.xdist_group(group))
        groups[group or item.nodeid].append(item)
    measured = durations.read()
    ordered = sorted(groups.values(), key=lambda group: -expected_s((item.nodeid for item in group), measured))
    items[:] = [item for group in ordered for item in group]


def ceph_lane(test: str) -> str:
    """Return the lane of a test that runs a Ceph cluster, and an empty string for any other test."""
    return next((lane for prefix, lane in _CEPH_LANES.items() if test.startswith(prefix)), "")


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


def _target(item: pytest.Item) -> Target:
    """Return a test's target.  The closest mark decides."""
    marked = None
    for node in item.listchain():
        for mark in node.own_markers:  # The marks of parameters follow those of the function.
            if mark.name in MARKS:
                marked = MARKS[mark.name]
    return target_of(item.nodeid, marked)


def _unfinished(items: list[pytest.Item], passed: set[str]) -> list[pytest.Item]:
    """Leave out the tests that have passed.

    The tests of a file that share a fixture may build on each other, so they are left out only if all have passed.
    """
    unfinished_files = {_file(item) for item in items if _group(item) and item.nodeid not in passed}
    return [item for item in items if item.nodeid not in passed or (_group(item) and _file(item) in unfinished_files)]


def _group(item: pytest.Item) -> str:
    """The package or module with whose tests this one shares a fixture, or the group of its mark; empty for none."""
    known = getattr(item, "_fixtureinfo", None)
    found = known.name2fixturedefs.values() if known is not None else ()
    scopes = {definitions[-1].scope for definitions in found}
    file = PurePath(_file(item))
    if "package" in scopes:
        return str(file.parent)
    if mark := item.get_closest_marker("xdist_group"):
        return str(mark.args[0])
    return str(file) if "module" in scopes else ""


def _sharers(items: list[pytest.Item]) -> list[str]:
    users = [item for item in items if _uses_cluster(item)]
    thorough = [item for item in users if _target(item) is Target.THOROUGH]
    files = {_file(item) for item in users} - {_file(item) for item in thorough}
    return [file for file in SHARING_FILES if file in files]


def _uses_cluster(item: pytest.Item) -> bool:
    return "cluster" in getattr(item, "fixturenames", ())


def _file(item: pytest.Item) -> str:
    return item.nodeid.partition("::")[0]
