"""Every accepted difference from etcd still exists."""

from __future__ import annotations

import pytest

from .differential import ACCEPTED, Accepted, ask_both, example
from .requests import V3
from .servers import Pair


@pytest.mark.parametrize("rule", [rule for rule in ACCEPTED if rule.example], ids=lambda rule: rule.reason[:40])
def test_every_accepted_difference_still_exists(pair: Pair, pair_v3: Pair, rule: Accepted) -> None:
    """A rule that no longer matches a difference must be removed from the table."""
    pair = pair_v3 if isinstance(rule.example[0], V3) else pair
    with example(pair, type(rule.example[0])) as worlds:
        found = [ask_both(worlds, step) for step in rule.example][-1]
    covered = [d for d in found if rule.covers(rule.example[-1], d)]
    assert bool(covered) != (pair.ours.program == pair.theirs.program), rule
