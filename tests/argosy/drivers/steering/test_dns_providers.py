"""A failover changes the addresses of its names and nothing else, at mocks of the providers."""

from __future__ import annotations

import threading
from copy import deepcopy
from functools import cache

import pytest

from argosy.drivers.steering import dns_records, zone_audit
from argosy.drivers.steering.provider_zones import ZONES
from argosy.drivers.steering.zones import PROOF, Zone
from argosy_core.rules.steering.dns import TESTED
from argosy_core.rules.steering.ports import DnsJob, Obstacle
from argosy_core.rules.steering.records import DnsSettings

from ....outside.dns_providers import ORIGIN, Row, credentials, hosted

ALL = A, B, C = "203.0.113.1", "203.0.113.2", "203.0.113.3"
NEW = "203.0.113.4"
each_provider = pytest.mark.parametrize("provider", [name for name in TESTED if name != "rfc2136"])
_find_providers = cache(dns_records.find_providers)


@pytest.fixture
def zone(monkeypatch):
    monkeypatch.setattr(dns_records, "find_providers", _find_providers)  # it takes longer than a test
    with hosted() as made:
        made.rows = [Row("mail", "A", A), Row("workshop", "A", B), Row("@", "MX", "mail"), Row("shop", "TXT", "a+b")]
        made.rows += [Row(label, "A", address) for label in ("@", "shop") for address in ALL]
        yield made


def update(provider, healthy, label="shop", trust=None, **options):
    trust = provider == "namecheap" if trust is None else trust
    settings = DnsSettings(provider, "cluster", {Row(label, "A", "").name: ORIGIN}, 60, trust)
    return dns_records.update(DnsJob(settings, credentials(provider), healthy, **options))


def replace_every_record(zone, provider, label):
    """The machines leave and return, after which the zone must be what it was."""
    before = sorted(deepcopy(zone.rows))
    for healthy in ((B, C), (A,), ALL):
        assert update(provider, healthy, label).error == ""
        assert zone.addresses(label) == healthy
    assert sorted(zone.rows) == before and set(zone.written) == {label}


def test_the_providers_that_count_as_tested_have_their_own_class():
    assert tuple(ZONES) == TESTED


@each_provider
@pytest.mark.parametrize("label", ["shop", "@"])
def test_reboots_leave_the_zone_as_it_was(zone, provider, label):
    zone.rows.append(Row(f"shop.{ORIGIN}", "A", A))  # a common mistake, which is another name
    replace_every_record(zone, provider, label)
    assert zone.email_type == "MX"


@pytest.mark.parametrize(
    ("provider", "flags"), [("cloudflare", {"ttl": 1, "proxied": True, "comment": "ours"}), ("hetzner", {"ttl": 300})]
)
def test_new_records_keep_the_providers_flags(zone, provider, flags):
    zone.rows = [Row("shop", "A", address, **flags) for address in ALL]
    replace_every_record(zone, provider, "shop")


@each_provider
def test_dead_addresses_go_although_an_addition_fails_but_never_the_last(zone, provider):
    zone.is_full = True
    assert update(provider, (C, NEW)).error and zone.addresses("shop") == (C,)
    assert update(provider, (NEW,)).error and zone.addresses("shop") == (C,)


@each_provider
def test_write_access_is_proved_with_a_record_of_its_own(zone, provider):
    before = deepcopy(zone.rows)
    assert not update(provider, (NEW,), is_dry_run=True).error and not zone.written
    assert not update(provider, (NEW,), is_dry_run=True, proves_access=True).error
    assert zone.written == [PROOF, PROOF] and zone.rows == before
    zone.may_write = False
    assert "a test record" in update(provider, ALL, is_dry_run=True, proves_access=True).error


@each_provider
def test_a_change_of_another_record_is_reported(zone, provider):
    def damage(_):
        zone.rows[0] = Row("_acme-challenge", "TXT", "expected at any time")

    zone.on_removal = damage
    outcome = update(provider, (B, C))
    assert outcome.cause is Obstacle.DAMAGED and outcome.error.endswith(f"it lost 'mail.{ORIGIN} 60 A {A}'")


def test_a_zone_that_can_only_be_replaced_is_left_alone_and_reported_before_a_failover(zone):
    for healthy in (ALL, (B, NEW)):
        assert "--trust-provider" in update("namecheap", healthy, trust=False).error
    assert not zone.written


class TestUntestedProviders:
    """Without their own classes, the mocked providers stand for the others that have the same faults in Lexicon."""

    @pytest.fixture(autouse=True)
    def _without_classes(self, monkeypatch):
        monkeypatch.setattr("argosy.drivers.steering.provider_zones.ZONES", {})

    @pytest.mark.parametrize(("provider", "label"), [("vultr", "@"), ("digitalocean", "@"), ("namecheap", "shop")])
    def test_an_odd_apex_and_a_search_for_substrings_do_no_harm(self, zone, provider, label):
        replace_every_record(zone, provider, label)

    @pytest.mark.parametrize("identifier", [None, "of the whole set"])
    def test_without_an_id_of_its_own_a_record_stays_unless_the_provider_is_trusted(
        self, zone, monkeypatch, identifier
    ):
        read = Zone._entry
        monkeypatch.setattr(Zone, "_entry", lambda *arguments: read(*arguments)._replace(id=identifier))
        assert "--trust-provider" in update("vultr", (B, NEW)).error and zone.addresses("shop") == (*ALL, NEW)
        assert not update("vultr", (B, NEW), trust=True).error and zone.addresses("shop") == (B, NEW)

    def test_a_value_is_deleted_only_if_it_matches_no_other_record(self, zone, monkeypatch):
        monkeypatch.setattr("argosy.drivers.steering.zones._DELETING_BY_VALUE", ("namecheap",))
        assert "--trust-provider" in update("namecheap", (C,), trust=False).error
        assert zone.addresses("shop") == (B, C) and zone.addresses("workshop") == (B,)

    def test_addresses_that_a_deletion_takes_along_are_put_back(self, zone):
        zone.on_removal = lambda _: setattr(
            zone, "rows", [row for row in zone.rows if (row.label, row.kind) != ("shop", "A")]
        )
        assert not update("vultr", (B, C)).error and zone.addresses("shop") == (B, C)

    def test_a_listing_that_does_not_end_does_not_hold_up_a_failover(self, zone, monkeypatch):
        is_over = threading.Event()
        monkeypatch.setattr(zone_audit, "_LISTING_S", 0.01)
        monkeypatch.setattr(Zone, "entries", lambda _: is_over.wait())
        assert not update("vultr", (B, C)).error and zone.addresses("shop") == (B, C)
        is_over.set()
