"""When a snapshot is due."""

from __future__ import annotations

import pytest

from actors.replica.snapshots import log_bytes_due


@pytest.mark.parametrize(("store_mib", "log_mib"), [(100, 100), (256, 256), (1_000, 256), (2_048, 512)])
def test_a_store_is_written_once_for_as_much_log_unless_that_takes_too_much_memory(
    store_mib: int, log_mib: int
) -> None:
    assert log_bytes_due(store_mib * 2**20) == log_mib * 2**20
