"""The options ``auth=`` and ``auth-header=``."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.exposure.files import Entrance
from argosy_core.rules.apps.exposure.protections import Unprotectable, protected_like
from argosy_core.rules.ingress import claims, offers
from argosy_core.rules.ingress.claims import Claim
from argosy_core.rules.ingress.haproxy import enforcement
from argosy_core.rules.ingress.proxy import Layout, Server, Wanted
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.ingress.route_options import SignOn
from argosy_core.rules.unitfile.ingress.routes import Tls

AUTH = "auth=http://login.sso.internal:4180/"


def claim(options: str, unit: str = "web@1.service") -> Claim:
    return Claim("tool.test", "web", Tls.DEFAULT, unit, routes.parse(f"tool.test{options}").options)


def test_the_options_are_read() -> None:
    text = "tool.test,auth=http://Login.sso.internal:4180/verify?rd=a,,b,auth-header=X-User,auth-header=Remote_Name"
    options = routes.parse(text).options
    assert options.auth == SignOn("login.sso.internal", 4180, "/verify?rd=a,b", ("remote_name", "x-user"))
    assert options.summary()[0] == "auth=http://login.sso.internal:4180/verify"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a.test,auth=", "is not a URL"),
        ("a.test,auth=http://login:4180/", "a full host name"),
        ("a.test,auth=https://login.example.com/", "plain HTTP"),
        ("a.test,auth=http://user@login.internal/", "is not a URL"),
        ("a.test,auth=http://login.internal:70000/", "is not a URL"),
        ("a.test,auth=http://login.internal/'x", "is not a URL"),
        ("a.test,auth-header=X-User", "needs auth=URL"),
        (f"a.test,{AUTH},auth-header=X.User", "not the name of a header"),
        (f"a.test,{AUTH},auth-header=Content_Length", "needs its own header"),
        (f"a.test,{AUTH},auth-header=X-Forwarded-For", "needs its own header"),
        (f"tcp:2222,{AUTH}", "not an option of this route"),
        (f"tls:a.test,{AUTH}", "does not see the requests"),
    ],
)
def test_bad_values_are_refused(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        routes.parse(text)


@pytest.mark.parametrize("after", ["", f",{AUTH}", ",auth=http://other.internal/,auth-header=X-User"])
def test_any_change_counts_as_the_loss_of_a_protection(after: str) -> None:
    before = claim(f",{AUTH},auth-header=X-User")
    assert claims.unprotected([before], [claim(after)]) == before


def test_during_a_rollout_the_route_guards_every_header_that_an_instance_trusts() -> None:
    wishes = [
        claim(""),
        claim(f",{AUTH},auth-header=A", "web@2.service"),
        claim(f",{AUTH},auth-header=B", "web@3.service"),
    ]
    record = claims.record_of(wishes, None, {one.unit: 1 for one in wishes})
    assert record.options.auth == SignOn("login.sso.internal", 4180, "/", ("a", "b"))


def test_a_rollback_keeps_the_sign_on_and_guards_the_headers_of_both_releases() -> None:
    earlier = Entrance("web", "tool.test,auth=http://former.internal/,auth-header=A", 80)
    present = Entrance("web", f"tool.test,{AUTH},auth-header=B", 80)
    assert protected_like(earlier, present).route.options.auth == SignOn("login.sso.internal", 4180, "/", ("a", "b"))
    with pytest.raises(Unprotectable, match="sign-on"):
        protected_like(Entrance("web", "tcp:8080", 80), present)


def test_an_ingress_that_does_not_know_the_option_sends_the_instance_nothing() -> None:
    """An earlier version reads the route's record without the option, and the instance's terms as they are."""
    required = offers.required(offers.write([routes.parse(f"tool.test,{AUTH}"), routes.parse("open.test")]))
    layout = Layout({"tool.test": False, "open.test": False})
    servers = dict.fromkeys(layout.routes, frozenset({Server("web", "192.0.2.1", 80)}))
    markers = enforcement.markers(layout)
    assert enforcement.withheld(Wanted(layout, servers, {}, required={"web": required}), markers, markers) == servers
