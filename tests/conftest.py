"""The plugins and the settings of all tests."""

from __future__ import annotations

import gc
import signal
from collections.abc import Generator

import hypothesis
import pytest

from . import defects, skips
from .suite import results, selection

#: With Python's defaults, the simulator spends a fifth of its time in the garbage collector.
GC_THRESHOLDS = (100_000, 10, 10)
#: A run stops after so many failures, unless ``--maxfail`` is given.  In CI it goes on, for ``tests/again.py``.
FAILURES_MAX = 5


def pytest_addoption(parser: pytest.Parser) -> None:
    results.add_options(parser)
    selection.add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    for plugin in (defects, skips, results, selection):
        config.pluginmanager.register(plugin)
    if config.option.maxfail is None and not skips.is_ci():
        config.option.maxfail = FAILURES_MAX
    gc.set_threshold(*GC_THRESHOLDS)
    # No result depends on the machine's speed.
    hypothesis.settings.register_profile(
        "any-speed", hypothesis.settings(), deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow]
    )
    hypothesis.settings.load_profile("any-speed")
    # A script's background job ignores SIGINT, and so would the commands that tests interrupt.
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_collection_finish() -> None:
    """Modules and collected tests stay to the end: no later collection needs to visit them."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Warnings about the garbage of a test that filters them must not come during another test."""
    try:
        yield
    finally:
        if item.get_closest_marker("filterwarnings"):
            gc.collect()
            gc.freeze()  # or each test of such a module would pay for all that earlier ones have cached
