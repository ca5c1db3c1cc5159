"""How tests are spread over parallel workers, and what a skip means."""

from __future__ import annotations

import pytest

from . import skips

#: Directories whose tests start real processes.  They mostly wait, so they begin first.
REAL = ("real", "conformance", "deploy")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(skips)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep tests that share a cluster on one worker, and start with those."""
    if "boots" not in config.option.markexpr:
        items[:] = [item for item in items if item.get_closest_marker("boots") is None]
    order: dict[str, tuple[bool, bool]] = {}
    for item in items:
        shares = _shares_a_fixture(item)
        if shares:
            item.add_marker(pytest.mark.xdist_group(item.path.name))
        order[item.nodeid] = (not _starts_processes(item), not shares)
    items.sort(key=lambda item: order[item.nodeid])


def _starts_processes(item: pytest.Item) -> bool:
    return item.nodeid.startswith(tuple(f"tests/{folder}/" for folder in REAL))


def _shares_a_fixture(item: pytest.Item) -> bool:
    """Whether a test uses a fixture of its module."""
    known = getattr(item, "_fixtureinfo", None)
    found = known.name2fixturedefs.values() if known is not None else ()
    return any(definitions[-1].scope == "module" for definitions in found)
