"""How the tests with real storage read back what their clients wrote."""

from __future__ import annotations

from .real.stock.customers import uploaded_numbers


def test_an_interrupted_append_does_not_hide_the_next_upload() -> None:
    assert uploaded_numbers("883\n" + "\0" * 4 + "946\n961\n") == {883, 946, 961}
