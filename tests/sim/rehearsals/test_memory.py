"""The kernel kills a clone's containers first, which says nothing about their images."""

from __future__ import annotations

from functools import partial

import pytest

from argosy_core.rules.workloads import Ended

from ..apps import shop
from .theatre import TEST, container, theatre

__all__ = ["theatre"]


@pytest.mark.parametrize(
    ("more", "outcome", "state"), [("", "inconclusive", "new"), ("[Service]\nMemoryMax=64M\n", "failed", "rejected")]
)
def test_a_kill_for_memory_rejects_an_image_only_at_its_own_limit(theatre, monkeypatch, more, outcome, state):
    theatre.write(web=container(more=more))
    theatre.app("deploy")
    monkeypatch.setattr(shop, "Ended", partial(Ended, oom=True))
    theatre.publish("bad2")
    theatre.app("update", *TEST, status=1)
    assert theatre.outcomes() == [outcome] and theatre.states() == [state]
