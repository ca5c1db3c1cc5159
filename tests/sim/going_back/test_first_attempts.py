"""The choices of a failed first release wait for the next attempt."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.remembered import REMEMBERED

from ..files.site import stored
from ..journeys.project import CRASHES, PORT
from .owner import ADOPT, OFFICE, PROTECT, REPOSITORY


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_protected_route_outlasts_several_failures(owner, is_removed):
    owner.watch_strangers()
    owner.deploy(f"{PROTECT} --omit extra", flaw=CRASHES)
    owner.deploy(flaw=CRASHES)
    if is_removed:
        owner.run("app remove shop")
    assert "has remembered 'omission extra', 'route shop.test' since its first attempt" in owner.deploy()
    assert (owner.visit(), owner.visit(OFFICE), owner.services()) == (403, 200, {"db", "web"})
    assert not stored(owner.site, REMEMBERED)


def test_a_closed_port_stays_closed(owner):
    owner.deploy("--close-port web=80", flaw=CRASHES)
    owner.deploy()
    assert "web" in owner.services() and not owner.site.answers_on(PORT)


def test_an_option_removes_a_waiting_route_although_its_attempt_fails(owner):
    owner.deploy(PROTECT, flaw=CRASHES)
    owner.deploy("--no-route shop.test", flaw=CRASHES)
    owner.deploy()
    assert owner.visit() == 404 and owner.site.answers_on(PORT)


def test_a_first_release_that_succeeds_leaves_nothing_waiting(owner):
    assert "has remembered" not in owner.deploy(PROTECT)
    assert not stored(owner.site, REMEMBERED)


def test_a_failed_attempt_does_not_take_the_protection_from_a_backup(owner):
    owner.deploy(f"{ADOPT} {PROTECT}")
    owner.back_up()
    owner.lose_cluster()
    owner.site.ask("secret.set", {"name": "restic-password", "value": b"made-up"})
    owner.deploy("--omit extra", flaw=CRASHES)
    owner.run(f"app restore shop {REPOSITORY} --trust")
    assert (owner.visit(), owner.visit(OFFICE)) == (403, 200) and not owner.site.answers_on(PORT)
