"""A database tells whether a start waits for a lock."""

from __future__ import annotations

import pytest

from argosy_core.rules.container.database_probe import History, awaits_lock, read_marks


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        pytest.param("busy 40000\nlocked 40000", True, id="its statement waits"),
        pytest.param("busy 40000", False, id="its statement runs"),
        pytest.param("busy 40000\nbusy 50000\nlocked 50000", False, id="another client waits for it"),
        pytest.param("busy 50000\nlocked 50000", True, id="a pooler's statement waits"),
        pytest.param("busy 50000", False, id="a pooler's statement runs"),
        pytest.param("busy 50000\nlocked 50000\nadvisory 50000", False, id="a spare scheduler waits"),
    ],
)
def test_only_its_own_wait_counts_if_the_database_knows_its_port(output, expected) -> None:
    changes = History().note(read_marks(f"schema 1\n{output}"), now=0.0)
    assert awaits_lock([40_000, 40_002], changes) is expected
