"""What an administrator sees of DNS providers: the command line and whole hosts, with Lexicon at a mock."""

from __future__ import annotations

import pytest

from argosy.drivers.steering.dns_records import update
from argosy_core.rules.steering import dns
from argosy_core.rules.steering.ports import SteeringError
from argosy_core.rules.steering.records import STEERING
from kernel.sim import Faults, World

from ...outside.dns_providers import ORIGIN, Row, credentials, hosted
from ..shell import in_front_of
from .cloud import Rented, SimProviders
from .test_records import A1, M1


def update_at_mock(_, job, done):
    result = update(job)
    done(result.records, SteeringError(result.cause, result.error) if result.cause else None)


@pytest.fixture
def zone():
    with hosted() as made:
        made.rows = [Row("mail", "A", A1), Row("shop", "A", M1), Row("shop", "A", A1)]
        yield made


@pytest.fixture
def pair(zone, monkeypatch):
    monkeypatch.setattr(SimProviders, "update_records", update_at_mock)
    with World(1, Faults()) as world:
        yield Rented(world, monkeypatch, 1, 1)


@pytest.fixture
def enable(pair, tmp_path):
    def run(provider, *more):
        (tmp_path / "dns.txt").write_text(credentials(provider))
        options = "--zone", ORIGIN, "--provider", provider, "--credentials", str(tmp_path / "dns.txt"), "--yes"
        return shell.run("ingress", "dns", "enable", f"shop.{ORIGIN}", *options, *more)

    with in_front_of(pair.fleet) as shell:
        yield run


def test_credentials_that_cannot_write_are_refused_although_the_records_are_right(pair, zone, enable):
    zone.may_write = False
    refused = enable("cloudflare")
    assert refused.exit_code == 1 and "rejects the credentials for a test record" in refused.output
    assert not pair.stored(STEERING)


def test_a_provider_that_cannot_write_exactly_needs_the_option(pair, zone, enable):
    assert "--trust-provider" in enable("namecheap").output and not zone.written and not pair.stored(STEERING)
    assert enable("namecheap", "--trust-provider").exit_code == 0
    pair.machine("a1").crash()
    pair.wait(lambda: zone.addresses("shop") == (M1,))


@pytest.mark.parametrize("is_tested", [True, False])
def test_damage_stays_reported_and_suspends_an_untested_provider(pair, zone, enable, monkeypatch, is_tested):
    if not is_tested:
        monkeypatch.setattr(dns, "TESTED", ())
    assert ("untested" in enable("vultr").output) != is_tested
    assert ("untested" in str(pair.ask("doctor")["notes"])) != is_tested
    zone.on_removal = lambda row: row.kind == "A" and zone.rows.pop(0)
    pair.machine("a1").crash()
    pair.wait(lambda: zone.addresses("shop") == (M1,))
    pair.machine("a1").start()
    pair.world.run(20)
    assert f"lost 'mail.{ORIGIN} 60 A {A1}'" in pair.troubles()["zone"]["reason"]
    assert zone.addresses("shop") == ((M1, A1) if is_tested else (M1,))
    assert enable("vultr").exit_code == 0
    assert zone.addresses("shop") == (M1, A1) and not pair.troubles()
