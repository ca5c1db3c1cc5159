"""Sizes in messages and tables."""

from __future__ import annotations

import pytest

from argosy_core.rules.wording import format_size


@pytest.mark.parametrize(
    ("count", "text"), [(0, "0B"), (1023, "1023B"), (1024, "1K"), (1280 * 2**20, "1.25G"), (2**52, "4096T")]
)
def test_a_size_has_the_largest_suffix_that_fits(count: int, text: str) -> None:
    assert format_size(count) == text
