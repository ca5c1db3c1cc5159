"""In a terminal, ``doctor`` prints findings of one kind once, with the first of their remedies."""

from __future__ import annotations

import re
from typing import Any

import msgspec
from msgspec.structs import replace

from argosy.cli.doctor.repeats import by_kind, by_remedy, merged_notes
from argosy_core.rules.troubles.advice import no_healing, no_health_check
from argosy_core.rules.troubles.report import Check, Findings, Problem
from argosy_core.rules.troubles.trouble import Severity

from .test_terminal import run

SITES = [no_health_check(f"site{number}-web.service", f"site{number}") for number in range(100)]


def doctor(problems: list[Problem], *options: str, terminal: bool = True) -> str:
    findings = Findings()
    findings.made(Check.HEALTH_CHECKS, problems)
    answers: dict[str, Any] = {
        "doctor": msgspec.to_builtins(findings.report("cluster")),
        "kv.get": {"value": "not answered"},
    }
    return re.sub(r"\x1b\[[\d;]*m|\r", "", run(["doctor", *options], terminal, answers))


def test_a_hundred_sites_fit_a_screen_and_a_pipe_has_them_all() -> None:
    brief = doctor(SITES)
    assert len(brief.splitlines()) < 24
    assert "warning: no-health-check, 100 times: site0-web.service, " in brief
    assert brief.count("has no health check") == 1
    assert "100 problems" in brief
    piped = doctor(SITES, terminal=False)
    assert piped.count("has no health check") == 100
    assert doctor(SITES, "--verbose") == piped


def test_each_different_remedy_is_printed() -> None:
    edited = replace(SITES[50], edit="services: {web: {healthcheck: {}}}", edit_file="compose.override.yaml")
    brief = doctor([*SITES[:20], edited, no_health_check("plain.service", "")])
    assert "22 times" in brief
    assert "Likewise for site1-web.service" in brief
    assert edited.edit in brief
    assert "argosy unit update FILE" in brief


def test_a_hundred_sites_with_their_own_remedies_fit_two_screens() -> None:
    """A proposed health check has the site's host name, and a port to close has its number."""
    edit = (
        "services:\n  web:\n    healthcheck:\n      test: wget --header 'Host: www.example{}.test'\n"
        + "      a: b\n" * 4
    )
    checks = [replace(one, edit=edit.format(n), edit_file="compose.argosy.yaml") for n, one in enumerate(SITES)]
    brief = doctor(checks)
    assert len(brief.splitlines()) < 48
    assert "www.example0.test" in brief
    assert "The remedies differ for site1-web.service, " in brief
    ports = [replace(one, fix=f"argosy app deploy --close-port db={5000 + n}") for n, one in enumerate(SITES)]
    assert len(doctor(ports).splitlines()) < 48
    assert doctor(checks, "--verbose").count("Host: www.example") == 100


def test_remedies_are_alike_only_if_they_differ_in_nothing_but_their_own_names() -> None:
    names = [(app, service) for app in ("shop", "blog") for service in ("web", "db")]
    findings = [no_healing(f"{app}-{service}.service", app, service) for app, service in names]
    assert by_remedy(findings) == [findings[0::2], findings[1::2]]
    elsewhere = [replace(SITES[0], fix_on="m1"), replace(SITES[1], fix_on="m2")]
    assert len(by_remedy(elsewhere)) == 2


def test_a_critical_finding_is_not_folded_into_warnings() -> None:
    critical = replace(SITES[2], severity=Severity.CRITICAL)
    assert by_kind([*SITES[:2], critical]) == [SITES[:2], [critical]]


def test_notes_with_the_same_text_are_merged() -> None:
    notes = ["a.test: one machine", "b.test: no record", "c.test: one machine", "in short: one machine"]
    assert merged_notes(notes) == ["a.test, c.test: one machine", notes[1], notes[3]]
