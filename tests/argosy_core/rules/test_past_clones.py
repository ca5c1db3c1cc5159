"""The record of past clones stays within its limits."""

from __future__ import annotations

from argosy_core.rules.apps.clones.past import PastClones
from argosy_core.rules.apps.clones.records import ENDED_MAX, ENDED_S


def test_the_oldest_names_are_forgotten_unless_an_application_has_them() -> None:
    past = PastClones({f"clone-{number}": float(number) for number in range(1005)})
    past = past.with_end("newest", 2000.0, {"clone-0"})
    assert len(past.ends) == 1001
    assert {"clone-0", "clone-6", "newest"} <= past.ends.keys() and "clone-5" not in past.ends


def test_refusals_expire_and_only_the_newest_are_kept() -> None:
    past = PastClones()
    for number in range(ENDED_MAX + 1):
        past = past.with_refusal(f"clone-{number}", float(number), "no room\nmore lines")
    assert past.refusal("clone-0", 200.0) is None
    assert past.refusal("clone-1", 200.0).reason == "no room"
    assert past.refusal("clone-1", 1.0 + ENDED_S) is None
