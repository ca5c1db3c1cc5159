"""Later collections skip what has survived a slow one."""

from __future__ import annotations

import gc
from itertools import count

import pytest

from argosy.drivers.machine.garbage_collector import SLOW_S, Freezer


@pytest.mark.parametrize(("seconds", "is_visited"), [(SLOW_S / 2, True), (SLOW_S * 2, False)])
def test_only_survivors_of_a_slow_collection_are_frozen(seconds: float, is_visited: bool) -> None:
    survivor, freezer = [0], Freezer(count(0.0, seconds).__next__)
    gc.callbacks.append(freezer)
    try:
        gc.collect()
        assert any(found is survivor for found in gc.get_objects()) == is_visited
    finally:
        gc.callbacks.remove(freezer)
