"""The examples of docs/reference/python.md; ``tests/real/api/test_public_interface.py`` runs those that need a cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from .examples import EXAMPLES, PAGE, Example


def test_every_block_of_python_is_an_example() -> None:
    assert len(EXAMPLES) == PAGE.count("\n```python") > 0


@pytest.mark.parametrize("example", [one for one in EXAMPLES if not one.needs_cluster], ids=lambda one: one.name)
def test_an_example_prints_what_the_page_shows(example: Example, tmp_path: Path) -> None:
    assert example.run(tmp_path) == example.output
