"""The guard's verdict on a container that follows its storage."""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from argosy.drivers.storage_watch import CUT_OFF_S_MAX, REFUSE_S, SILENT_S, Verdict, followed, write_probe


def refusing() -> Verdict:
    """Since the time 100."""
    verdict = Verdict(0.0)
    assert not verdict.must_end(100.0, has_lease=False, is_refused=False) and verdict.refuses
    return verdict


def test_either_the_lease_or_an_answer_is_enough() -> None:
    verdict = Verdict(0.0)
    assert not verdict.must_end(1000.0, has_lease=True, is_refused=False) and not verdict.refuses
    verdict.answered_at = 2000.0 - SILENT_S + 0.1
    assert not verdict.must_end(2000.0, has_lease=False, is_refused=False) and not verdict.refuses


def test_a_container_is_killed_if_its_traffic_cannot_be_refused() -> None:
    assert refusing().must_end(100.1 + REFUSE_S, has_lease=False, is_refused=False)
    assert not refusing().must_end(100.1 + REFUSE_S, has_lease=False, is_refused=True)


def test_only_the_storage_lifts_a_refusal_and_only_time_without_a_lease_counts() -> None:
    verdict, later = refusing(), 100.0 + 2 * CUT_OFF_S_MAX
    assert not verdict.must_end(later, has_lease=True, is_refused=True) and verdict.refuses
    assert verdict.must_end(later + CUT_OFF_S_MAX, has_lease=False, is_refused=True)
    verdict.answered_at = math.inf
    assert not verdict.must_end(later + CUT_OFF_S_MAX, has_lease=False, is_refused=True) and not verdict.refuses


def test_a_folder_without_its_mount_does_not_answer(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="is not mounted"):
        write_probe(str(tmp_path))
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("label", ["", "[]", "7", "[7]", "{"])
def test_a_container_without_a_valid_label_follows_nothing(label: str) -> None:
    assert followed(label) == ()
