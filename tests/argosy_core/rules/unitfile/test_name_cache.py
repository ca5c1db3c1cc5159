"""The cache of parsed names holds nothing of unlimited size."""

from __future__ import annotations

import sys

from argosy_core.rules.unitfile import names


def test_the_directory_of_a_name_is_not_kept() -> None:
    path = "d" * 100_000 + "/web.service"
    references = sys.getrefcount(path)
    names.parse(path)
    assert sys.getrefcount(path) == references
