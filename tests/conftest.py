"""How tests are spread over parallel workers, and what a skip means."""

from __future__ import annotations

import gc
import signal
from collections.abc import Generator

import hypothesis
import pytest

from . import skips

#: Directories whose tests start real processes.  They mostly wait, so they begin first.
REAL = ("real", "conformance", "deploy")
#: With Python's defaults, the simulator spends a fifth of its time in the garbage collector.
GC_THRESHOLDS = (100_000, 10, 10)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(skips)
    gc.set_threshold(*GC_THRESHOLDS)
    # No result depends on the machine's speed.
    hypothesis.settings.register_profile(
        "any-speed", hypothesis.settings(), deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow]
    )
    hypothesis.settings.load_profile("any-speed")
    # A script's background job ignores SIGINT, and so would the commands that tests interrupt.
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep tests that share a cluster on one worker, and start with those; then come the longest ones."""
    if "boots" not in config.option.markexpr:
        items[:] = [item for item in items if item.get_closest_marker("boots") is None]
    order: dict[str, tuple[bool, bool, bool]] = {}
    for item in items:
        group = _group(item)
        if group:
            item.add_marker(pytest.mark.xdist_group(group))
        order[item.nodeid] = (not _starts_processes(item), not group, item.get_closest_marker("timeout") is None)
    items.sort(key=lambda item: order[item.nodeid])


def pytest_collection_finish() -> None:
    """Modules and collected tests stay to the end: no later collection needs to visit them."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, None, None]:
    """Warnings about the garbage of a test that filters them must not come during another test."""
    try:
        yield
    finally:
        if item.get_closest_marker("filterwarnings"):
            gc.collect()


def _starts_processes(item: pytest.Item) -> bool:
    return item.nodeid.startswith(tuple(f"tests/{folder}/" for folder in REAL))


def _group(item: pytest.Item) -> str:
    """The name of the package or module with whose tests this one shares a fixture; empty if there is none."""
    known = getattr(item, "_fixtureinfo", None)
    found = known.name2fixturedefs.values() if known is not None else ()
    scopes = {definitions[-1].scope for definitions in found}
    if "package" in scopes:
        return f"package_{item.path.parent.name}"
    return item.path.name if "module" in scopes else ""
