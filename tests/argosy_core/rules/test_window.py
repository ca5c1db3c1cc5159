"""Which versions work together, and the next step that a refusal names."""

from __future__ import annotations

import pytest

from argosy_core.rules import window
from argosy_core.rules.version import VERSION
from transport import handshake


@pytest.mark.parametrize(
    ("one", "other", "may"),
    [("0.11.0", "0.12.3", True), ("0.9.0", "0.10.0", True), ("0.10.9", "0.12.0", False), ("0.1.0", "0.12.0", False)],
)
def test_only_consecutive_releases_share_a_cluster(one, other, may):
    assert window.may_share(one, other) == window.may_share(other, one) == may


def test_the_next_step_starts_from_the_machine_that_is_furthest_behind():
    refusal = window.refusal_to_install("0.12.0", {"a": "0.11.0", "b": "0.10.0", "c": "0.9.0"})
    assert "with b (0.10.0), c (0.9.0); first upgrade to 0.10.0" in refusal


def test_a_refused_client_is_told_which_one_to_use():
    assert "use the client of 0.9.0" in window.refusal_of_client("0.12.0", "0.8.0")
    assert "install the client of 0.12.0" in window.refusal_of_client("0.10.0", "0.12.0")


def test_the_hello_states_the_window():
    own = window.release_number(VERSION)
    assert (1 if own == 12 else own - 1, own) == (handshake.PROTOCOL_MIN, handshake.PROTOCOL_MAX)
