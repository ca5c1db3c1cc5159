"""The routes that a preview gets from the administrator's setting and from production's routes."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.clones import preview_routes
from argosy_core.rules.ingress import offers
from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.records import CONFIG, ROUTES, IngressConfig, RouteRecord
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.ingress import passwords, routes
from argosy_core.rules.unitfile.ingress.routes import Tls

OFFICE = "allow=192.0.2.0/24"
SEALED = "[Container]\nImage=a:1\nNetwork=none\nSealed=yes\n[X-Argosy]\nRoute={}\n"


def derived(setting: str, more: str = "ExposeHostPort=80", **production: str) -> dict[str, list[str]]:
    texts = {name: f"[Container]\nImage=a:1\n{more}\n[X-Argosy]\nRoute={own}\n" for name, own in production.items()}
    specs = {name: parser.load_shared(f"shop-{name}.service", marked(text)) for name, text in texts.items()}
    found = preview_routes.derive(preview_routes.template_of("shop", f"web=*.example.net,{setting}"), specs)
    for route in (route for own in found.values() for route in own):
        text = marked(SEALED.format(preview_routes.value_of(preview_routes.text_of(route))))
        assert parser.load_shared("preview.service", text).routes == (route,)
    return {
        service: [preview_routes.text_of(route).removeprefix("*.example.net").removesuffix(",preview") for route in own]
        for service, own in found.items()
    }


@pytest.mark.parametrize(
    ("setting", "problem"),
    [
        ("web=*.example.net", "its route needs allow="),
        ("web=*.example.net,rate=1/s", "its route needs allow="),
        ("web=*.example.net,tls=none,password-secret=staff", "or TLS with password-secret="),
        (f"web=example.net,{OFFICE}", r"expected SERVICE=\*.DOMAIN"),
        (f"*.example.net,{OFFICE}", r"expected SERVICE=\*.DOMAIN"),
        (f"web=*.example.net/app,{OFFICE}", "has no path"),
        (f"web=*.example.net,redirect=shop.example.com,{OFFICE}", "redirect="),
        ("web=*.example.net,password-secret=a+b", "a name can have"),
    ],
)
def test_a_setting_that_does_not_protect_is_refused(setting, problem):
    with pytest.raises(ValueError, match=problem):
        preview_routes.template_of("shop", setting)


def test_a_preview_has_productions_paths_with_both_protections():
    assert derived(
        "password-secret=reviewers,allow=192.0.0.0/16",
        web=f"shop.test,port=81 shop.test/admin,port=81,password-secret=shop.staff shop.test/ops,port=82,{OFFICE} "
        "shop.test/vpn,port=81,allow=10.0.0.0/8 shop.test/old,redirect=new.test www.test,redirect=shop.test",
        api="shop.test/api,port=90,strip-prefix,header=x-share:5%% api.test/other",
    ) == {
        "web": [
            ",port=81,allow=192.0.0.0/16,password-secret=shop.reviewers",
            "/admin,port=81,allow=192.0.0.0/16,password-secret=shop.reviewers+shop.staff",
            "/old,port=80,allow=::/128,password-secret=shop.reviewers",
            f"/ops,port=82,{OFFICE},password-secret=shop.reviewers",
            "/vpn,port=81,allow=::/128,password-secret=shop.reviewers",
        ],
        "api": [
            "/api,port=90,allow=192.0.0.0/16,password-secret=shop.reviewers,strip-prefix,preview,header=x-share:5%"
        ],
    }


@pytest.mark.parametrize(
    ("production", "expected"),
    [
        (f"shop.test,{OFFICE}", [f",port=80,{OFFICE},password-secret=shop.p"]),
        (f"tls:shop.test,{OFFICE}", [f",port=80,{OFFICE},password-secret=shop.p"]),
        (f"a.test,{OFFICE} b.test", [",port=80,password-secret=shop.p"]),
        (
            f"a.test a.test/admin b.test/admin,{OFFICE}",
            [",port=80,password-secret=shop.p", f"/admin,port=80,{OFFICE},password-secret=shop.p"],
        ),
        (
            f"a.test/app,strip-prefix,{OFFICE}",
            [f",port=80,{OFFICE},password-secret=shop.p", f"/app,port=80,{OFFICE},password-secret=shop.p,strip-prefix"],
        ),
    ],
)
def test_a_preview_opens_nothing_that_production_closes(production, expected):
    assert derived("password-secret=p", web=production) == {"web": expected}


def test_one_login_service_decides_about_a_path():
    sso = "auth=http://login.sso.internal/check?group=staff"
    production = f"a.test a.test/own,{sso},auth-header=x-user a.test/shop,auth=http://login.shop.internal/"
    assert derived(f"{sso},auth-header=x-mail", web=production) == {
        "web": [
            f",port=80,auth-header=x-mail,preview,{sso}",
            f"/own,port=80,auth-header=x-mail,auth-header=x-user,preview,{sso}",
            f"/shop,port=80,allow=::/128,auth-header=x-mail,preview,{sso}",
        ]
    }


@pytest.mark.parametrize(
    ("lines", "production", "port"),
    [
        ("ExposeHostPort=53/udp\nExposeHostPort=3000\nExposeHostPort=80", "shop.test", ",port=3000"),
        ("ExposeHostPort=3000\nPublishPort=8080:4000", "shop.test", ",port=4000"),
        ("ExposeHostPort=3000", "", ",port=3000"),
        ("ExposeHostPort=443", "tls:shop.test", ",port=80"),
        ("", "shop.test", ""),
        ("", "", ""),
        ("[X-Argosy]\nPort=metrics", "shop.test", ",port=80"),
    ],
)
def test_without_a_port_the_rule_of_production_applies(lines, production, port):
    assert derived(OFFICE, lines, web=production) == {"web": [f"{port},{OFFICE}"]}


def test_the_port_is_the_containers():
    assert derived(OFFICE, "PublishPort=8080:3000", web="") == {"web": [f",port=3000,{OFFICE}"]}
    two = "PublishPort=8080:3000\nPublishPort=2222:22"
    assert derived(OFFICE, two, web="shop.test") == {"web": [f",port=3000,{OFFICE}"]}
    assert derived(f"{OFFICE},port=4000", two, web="") == {"web": [f",port=4000,{OFFICE}"]}
    with pytest.raises(ValueError, match="publishes the ports 22, 3000"):
        derived(OFFICE, two, web="")


def test_only_a_stricter_production_outdates_a_preview():
    root = routes.parse(f"a.test,{OFFICE}")
    admin = routes.parse(f"a.test/admin,{OFFICE},password-secret=staff")
    assert preview_routes.lacks_protection([root], [root, admin])
    assert preview_routes.lacks_protection([root, admin, root._replace(path="/admin/open")], [root, admin])
    assert not preview_routes.lacks_protection([root, admin], [root, root._replace(path="/new")])


def test_joined_secrets_admit_only_their_common_lines():
    def line(user: str, number: int) -> str:
        return f"{user}:$5$salt${number:043d}\n"

    secrets = {"a": (line("ann", 1) + line("bob", 2)).encode(), "b": (line("ann", 1) + line("bob", 3)).encode()}
    assert [user for user, _ in passwords.users_or_problem("a+b", secrets)] == ["ann"]
    assert "the secret c is missing" in passwords.users_or_problem("a+c", secrets)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (SEALED.format(f"a.test,{OFFICE}"), "it has a route"),
        (SEALED.format("a.test,preview"), "its route needs allow="),
        (SEALED.format(f"a.test,preview,{OFFICE}").replace("Sealed=yes", ""), "only for sealed containers"),
    ],
)
def test_a_sealed_container_has_only_protected_routes_of_a_preview(text, problem):
    with pytest.raises(ValueError, match=problem):
        parser.load_shared("web.service", marked(text))


def test_an_earlier_version_sends_a_preview_no_requests():
    """An ingress sends no request to an instance with a term that it does not know."""
    text = f"a.test,preview,{OFFICE}"
    assert ("a.test", "is_preview") in offers.required(offers.write([routes.parse(text)]))


def test_previews_with_a_wildcard_need_one_certificate():
    inventory = Inventory()
    inventory.put(CONFIG, IngressConfig().dump())
    options = routes.parse(f"a.test,preview,preview-wildcard,{OFFICE}").options
    for name in ("pr-7.example.net", "pr-7.example.net/admin", "pr-8.example.net"):
        inventory.put(ROUTES + name.encode(), RouteRecord("web", options=options).dump())
    assert inventory.hosts() == {"*.example.net": Tls.DEFAULT}
    inventory.put(ROUTES + b"pr-8.example.net", RouteRecord("web").dump())
    assert set(inventory.hosts()) == {"*.example.net", "pr-8.example.net"}


def test_hosts_share_cookies_within_a_registered_domain():
    assert preview_routes.site_of("pr.previews.example.com") == preview_routes.site_of("example.com")
    assert preview_routes.site_of("shop.example.co.uk") != preview_routes.site_of("other.co.uk")
