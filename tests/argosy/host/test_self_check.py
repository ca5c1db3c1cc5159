"""The problems that a host finds in itself."""

from __future__ import annotations

from argosy.host.self_check import CERTIFICATE_S, certificate_problem


def test_a_certificate_is_a_problem_only_when_it_ends_soon() -> None:
    assert certificate_problem(0, 5) == certificate_problem(CERTIFICATE_S + 6, 5) == ""
    assert certificate_problem(86400, 5).startswith("certificate not renewed: it expires on 1970-01-02")
