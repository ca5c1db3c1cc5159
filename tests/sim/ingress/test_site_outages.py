"""A command names the sites that it takes down."""

from __future__ import annotations

import pytest

from ..notify.watched import SITE, watched
from ..shell import in_front_of


@pytest.mark.parametrize(
    ("command", "warning"),
    [
        ("app stop shop", "this takes down"),
        ("app stop shop db", "this stops a service that is needed by"),
        ("app scale shop web=0", "this takes down"),
        ("app remove shop", "this takes down"),
        ("unit stop shop-web@1", "this takes down"),
        ("unit destroy shop-web@1", "this takes down"),
        ("unit scale shop-web@ 0", "this takes down"),
        ("machine drain m1 --no-block", "the deadline in 1h takes down"),
        ("machine reboot m1 --no-block", "that interrupts"),
    ],
)
def test_the_site_is_named(monkeypatch, command, warning):
    with watched(monkeypatch) as site, in_front_of(site.fleet) as shell:
        result = shell.run(*command.split())
        assert result.exit_code == 0 and f"{warning} {SITE}\n" in result.stderr, result.output


def test_a_site_that_keeps_an_instance_is_not_named(monkeypatch):
    with watched(monkeypatch) as site, in_front_of(site.fleet) as shell:
        assert not site.shop.outcome(site.texts(), replicas=2)
        assert shell.run("unit", "stop", "shop-web@1").stderr == ""


def test_disabling_the_ingress_names_the_sites_and_leaves_a_problem(monkeypatch):
    with watched(monkeypatch) as site, in_front_of(site.fleet) as shell:
        assert "no-ingress/shop" not in [problem["id"] for problem in site.ask("doctor")["problems"]]
        result = shell.run("ingress", "disable")
        assert result.stdout == "ingress: disabled\n" and f"this takes down {SITE}" in result.stderr
        assert "no-ingress/shop" in [problem["id"] for problem in site.ask("doctor")["problems"]]
