"""How the options of routes are read and combined, and what the previous release makes of them."""

from __future__ import annotations

import re

import pytest

from argosy_core.rules.ingress import claims
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.ingress.passwords import users_in
from argosy_core.rules.unitfile.ingress.route_options import RouteOptions
from argosy_core.rules.unitfile.syntax import UnitFileError

from .test_routes import HEAD, spec


def claimed(routes: str, unit: str = "shop.service") -> list[claims.Claim]:
    return claims.claims_of(unit, marked(f"{HEAD}Service=shop\nRoute={routes}\n"))


def test_options_are_read_and_the_unit_does_not_get_the_passwords() -> None:
    read = spec('Route=a.test,header="Cache-Control: a,, 5%%",allow=::1,rate=9/5min,password-secret=%i,timeout=2h')
    headers = (("cache-control", "a, 5%"),)
    assert read.routes[0].options == RouteOptions(("::1/128",), "eu", (9, 300), headers, timeout_s=7200)
    assert (parser.used_secrets(read), parser.secret_names(read)) == (["eu"], [])


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("*.test", "three or more labels"),
        ("a.*.b.test", "wildcards"),
        ("tcp:443", "for HTTP"),
        ("tcp:65536", "from 1 to 65535"),
        ("tcp:22,password-secret=x", "not an option of this route"),
        ("tcp:22,protocol=h2c", "proxy for a TCP port"),
        ("a.test,allow=", "not an address"),
        ("a.test,allow=10.0.0.1/8", "host bits"),
        ("a.test,allow=fe80::1%%x", "not an address"),
        ("a.test,password-secret=", "letters, digits"),
        ("a.test,password-secret=ingress/authority", "letters, digits"),
        ("a.test,rate=0/s", "COUNT/TIME"),
        ("a.test,timeout=25h", "1s to 24h"),
        ("a.test,hold=301s", "1s to 5min"),
        ("a.test,hold=45", "1s to 5min"),
        ("a.test,finish=0s", "1s to 5min"),
        ("tcp:22,hold=1min", "not an option of this route"),
        ("a.test,sticky=no", "not an option"),
        ("a.test,strip-prefix", "with a path"),
        ("a.test,redirect=https://A.test/", "leads back"),
        ("a.test,redirect=b.test?x", "without a query"),
        (r"a.test,header=A:b\nc", "printable"),
        ("a.test,header=Content-Length:1", "set by the ingress"),
        ("a.test,header=A:b,c", "doubled"),
    ],
)
def test_a_bad_option_is_refused_with_its_line(value: str, message: str) -> None:
    with pytest.raises(UnitFileError, match=rf":4\b.*Route.*{re.escape(message)}"):
        spec(f"Route={value}")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "latin-1"])
def test_passwords_are_read_however_an_editor_has_saved_them(encoding: str) -> None:
    hashed = f"$2y$05${'a' * 53}"
    assert users_in(f"ann:{hashed}\r\n# Büro\r\n".encode(encoding)) == (("ann", hashed),)


@pytest.mark.parametrize("text", ["", "ann:hunter2", "ann:$apr1$hunter2$x", f"ann:$2y$15${'a' * 53}", "hunter2 x:y"])
def test_unusable_passwords_are_refused_without_repeating_them(text: str) -> None:
    with pytest.raises(ValueError, match="htpasswd -nB") as caught:
        users_in(text.encode())
    assert "hunter2" not in str(caught.value)


def test_the_longer_hold_and_finish_apply_during_a_rollout() -> None:
    record, found = None, []
    for one, other in (("", ""), ("", ",hold=2min,finish=1min"), (",hold=9s", ""), (",hold=9s", ",hold=9s")):
        both = claimed(f"a.test{one}", "a.service") + claimed(f"a.test{other}", "b.service")
        record = claims.record_of(both, record, {"a.service": 1, "b.service": 2})
        found.append(record.options.summary())
    assert found == [[], ["hold=120s", "finish=60s"], [], ["hold=9s"]]


def test_a_protection_holds_from_the_first_unit_that_has_it_until_the_last() -> None:
    record, found = None, []
    for one, other in (("", ""), ("", ",allow=::1"), (",rate=1/s", ",allow=::1"), (",rate=1/s", ""), ("", "")):
        both = claimed(f"a.test{one}", "a.service") + claimed(f"a.test{other}", "b.service")
        record = claims.record_of(both, record, {"a.service": 1, "b.service": 2})
        found.append(list(record.options.protections))
    assert found == [[], ["allow"], ["allow", "rate"], ["rate"], []]


def test_a_protection_is_lost_only_while_something_stays_reachable() -> None:
    before = claimed("a.b.test/admin,allow=::1")
    for after in (claimed("c.test"), claimed("a.b.test/admin"), claimed("*.b.test", "other.service")):
        assert claims.unprotected(before, after) == before[0]
    assert not any(claims.unprotected(before, after) for after in (before, [], claimed("c.test", "other.service")))
