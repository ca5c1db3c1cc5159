"""What a machine remembers about a volume whose backups had to be repeated."""

from __future__ import annotations

from argosy_core.rules.backups.cautions import KEPT_S, Caution, Experience


def test_one_repetition_is_chance_and_two_in_a_row_are_remembered() -> None:
    once = Experience().after(Caution.NEWEST, 10.0)
    assert once.caution is Caution.NONE
    assert once.after(Caution.NONE, 20.0) == Experience()
    assert once.after(Caution.NEWEST, 20.0) == Experience(Caution.NEWEST, 20.0)


def test_a_caution_expires_and_one_repetition_brings_it_back() -> None:
    kept = Experience(Caution.ALL, 10.0)
    assert kept.at(KEPT_S).after(Caution.ALL, KEPT_S) == kept
    for now in (0.0, KEPT_S + 10):
        assert kept.at(now).caution is Caution.NONE
        assert kept.at(now).after(Caution.ALL, now) == Experience(Caution.ALL, now)
