"""Changes of records through Lexicon, at a real DNS server."""

from __future__ import annotations

import base64
from dataclasses import replace

import pytest

from argosy.drivers.steering import dns_records, rfc2136
from argosy.drivers.steering.providers import HostProviders
from argosy_core.rules.steering.dns import wanted_records
from argosy_core.rules.steering.ports import DnsJob, Obstacle
from argosy_core.rules.steering.records import DnsSettings

from ....outside.knot import SECRET, ZONE, knot
from .test_clouds import result

SHOP = f"shop.{ZONE}"
RECORDS = """\
@ A 192.0.2.1
@ MX 10 mail
shop A 192.0.2.1
shop A 192.0.2.9
shop AAAA 2001:db8::9
shop TXT "kept"
mail A 192.0.2.25
www CNAME shop
"""
HEALTHY = ("192.0.2.1", "192.0.2.2", "2001:db8::1")


@pytest.fixture
def server(tmp_path_factory):
    with knot(tmp_path_factory.mktemp("dns") / "knot", RECORDS) as running:
        yield running


def job(credentials, *names, addresses=HEALTHY, provider="rfc2136", is_dry_run=False):
    return DnsJob(DnsSettings(provider, "cluster", dict.fromkeys(names, ZONE), 30), credentials, addresses, is_dry_run)


def test_only_the_addresses_of_the_given_names_change(server):
    (shown,) = dns_records.update(job(server.credentials(), SHOP, is_dry_run=True)).records
    assert (set(shown.before), shown.after, shown.ttl) == (server.records(SHOP), HEALTHY, 300)
    assert "192.0.2.9" in shown.before
    result(HostProviders().update_records, job(server.credentials(), SHOP, ZONE, f"new.{ZONE}", f"*.apps.{ZONE}"))
    assert server.records(SHOP) == set(HEALTHY)
    for name in (ZONE, f"new.{ZONE}", f"any.apps.{ZONE}"):
        assert server.records(name) == {"192.0.2.1", "192.0.2.2"}
    assert server.records(SHOP, "TXT") == {'"kept"'} and server.records(f"mail.{ZONE}") == {"192.0.2.25"}
    assert server.records(ZONE, "MX") == {f"10 mail.{ZONE}."}


def test_the_last_address_is_never_removed(server, monkeypatch):
    before = server.records(SHOP)
    assert dns_records.update(job(server.credentials(), SHOP, addresses=())).cause is None
    monkeypatch.setattr(rfc2136.Rfc2136, "create_record", lambda *_: True)
    assert "has not applied" in dns_records.update(job(server.credentials(), SHOP, addresses=("192.0.2.3",))).error
    assert server.records(SHOP) == before


def test_failures_have_a_cause_and_show_no_credential(server):
    before, wrong = server.records(SHOP), base64.b64encode(b"another key").decode()
    for failing, cause in (
        (job(server.credentials(secret=wrong), SHOP, is_dry_run=True), Obstacle.DENIED),
        (job(server.credentials("unknown"), SHOP, is_dry_run=True), Obstacle.DENIED),
        (job(server.credentials("reader"), SHOP), Obstacle.DENIED),
        (job(server.credentials(), f"www.{ZONE}"), Obstacle.INVALID),
        (job(server.credentials(), SHOP, provider="auto"), Obstacle.INVALID),
        (job(SECRET, SHOP), Obstacle.INVALID),
        (job(f"auth_token={SECRET}", SHOP), Obstacle.INVALID),
    ):
        outcome = dns_records.update(failing)
        assert outcome.cause is cause and SECRET.rstrip("=") not in outcome.error, outcome
    assert server.records(SHOP) == before


def test_the_proof_of_access_changes_nothing_and_suits_a_key_for_one_name(server):
    def prove(key, name):
        return dns_records.update(
            replace(job(server.credentials(key), name, is_dry_run=True), proves_access=True)
        ).cause

    serial = server.records(ZONE, "SOA")
    assert prove("shopkeeper", SHOP) is None
    assert prove("shopkeeper", ZONE) is prove("reader", SHOP) is Obstacle.DENIED
    assert server.records(ZONE, "SOA") == serial
    assert dns_records.update(job(server.credentials("shopkeeper"), SHOP)).cause is None, "it cannot list the zone"
    assert server.records(SHOP) == set(HEALTHY)


def test_the_zone_is_compared_by_a_transfer(server, monkeypatch):
    delete = rfc2136.Rfc2136.delete_record
    monkeypatch.setattr(rfc2136.Rfc2136, "delete_record", lambda self, *_: delete(self, None, "A", f"mail.{ZONE}"))
    outcome = dns_records.update(job(server.credentials(), SHOP))
    assert outcome.cause is Obstacle.DAMAGED and outcome.error.endswith(f"it lost 'mail.{ZONE} 300 A 192.0.2.25'")


@pytest.mark.parametrize("provider", ["cloudflare", "digitalocean", "hetzner"])
def test_lexicon_has_the_providers_that_the_manual_names(provider):
    assert dns_records._options(dns_records.provider_class(provider), "# a note\nAUTH_TOKEN = x\n") == {
        "auth_token": "x"
    }


def test_a_name_keeps_its_families_of_addresses():
    assert wanted_records(["2001:db8::9"], HEALTHY) == ("2001:db8::1",)
    assert wanted_records([], ["2001:db8::1"]) == ("2001:db8::1",)
    assert wanted_records(["192.0.2.9", "2001:db8::9"], ["192.0.2.1"]) == ("192.0.2.1", "2001:db8::9")
