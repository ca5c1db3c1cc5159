"""Which routes, ports and omissions an earlier release gets from the present one."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from argosy_core.rules.apps import choices, remembered
from argosy_core.rules.apps.exposure import carrying, stored_routes
from argosy_core.rules.apps.exposure.files import ServiceFile, Services, link, spelled
from argosy_core.rules.apps.exposure.transfer import Occasion, Transfer
from argosy_core.rules.apps.records import AppRecord, Contents, Part
from argosy_core.rules.ingress.claims import Claim
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.ingress.routes import Tls

OFFICE = "allow=192.0.2.0/24"
PASSWORD = "password-secret=shop.staff"
OLD, NEW = (f"shop.staff@{digit * 32}" for digit in "12")
both_ways = pytest.mark.parametrize("occasion", [Occasion.ROLLBACK, Occasion.RESTORE])
#: Texts by service.
Release = dict[str, str]


def service(*lines: str, ports: Sequence[str] = ()) -> str:
    container = ["[Container]", "Image=r.test/app:1", "Network=default.network"]
    published = (f"PublishPort={port}" for port in ports)
    network = ["# default.network", "[Network default.network]", "NetworkName=shop.default", ""]
    return marked("\n".join([*container, *published, "", "[X-Argosy]", *lines, "Application=shop", "", *network]))


def stored(route: str, name: str = "web", port: int = 80) -> str:
    location, comma, options = route.partition(",")
    choice = stored_routes.choice_of(f"{name}={route.replace('=shop.', '=')}")
    return f"{choice.line}\nRoute={location},port={port}{comma}{options}"


def _files(release: Release) -> Services:
    return link([ServiceFile("shop", f"shop-{name}.service", text) for name, text in release.items()])


class Returned:
    """An earlier release after the transfer, parsed anew."""

    def __init__(self, occasion: Occasion, earlier: Release, present: Release, taken: Sequence[str] = ()) -> None:
        chosen = choices.read(present.values()) if occasion is Occasion.RESTORE else []
        foreign = [Claim(route, "web.blog", Tls.DEFAULT, "blog-web.service") for route in taken]
        self.replicas = {f"shop-{name}.service": 0 for name in earlier if "@" in name}
        transfer = Transfer("shop", occasion, _files(earlier), self.replicas, _files(present), chosen, foreign)
        carrying.carry(transfer)
        self.said = "\n".join(transfer.notes)
        self.texts = {file.unit[5:].removesuffix(".service"): file.content for file in transfer.target.values()}
        self.files = _files(self.texts)
        self.routes = {entrance.text for file in self.files.values() for entrance in file.entrances()}
        self.ports = [spelled(port) for file in self.files.values() for port in file.published]
        self.choices = [choice.value or choice.subject for choice in choices.read(self.texts.values())]


@both_ways
@pytest.mark.parametrize("route", [stored(f"shop.test,{OFFICE}"), f"Route=shop.test,port=80,{OFFICE}"])
def test_a_protected_route_stays_and_closes_only_its_own_port(occasion, route):
    earlier = service(ports=["8080-8081:80-81", "127.0.0.1:9000:80", "203.0.113.5:81:80"])
    back = Returned(occasion, {"web": earlier}, {"web": service(route)})
    assert back.routes == {f"shop.test,port=80,{OFFICE}"}
    assert back.ports == ["8081:81", "127.0.0.1:9000:80"]


@both_ways
def test_a_release_with_the_same_routes_is_not_edited(occasion):
    lines = (stored(f"a.test,{PASSWORD}"), f"Route=b.test,{OFFICE} c.test", f"SecretVersion={OLD}")
    release = {"web": service(*lines, ports=["8081:81"]), "extra@": service("Choice=omission extra")}
    back = Returned(occasion, release, release)
    assert (back.texts, back.said) == (release, "")


def test_a_port_in_the_engines_arguments_stays_closed_too():
    earlier = service("[Container]", "PodmanArgs=-p 8080:80 --publish=2222:22", "[X-Argosy]")
    back = Returned(Occasion.ROLLBACK, {"web": earlier}, {"web": service(f"Route=shop.test,port=80,{OFFICE}")})
    assert back.ports == ["2222:22"]


def test_only_a_restore_keeps_a_stored_route_without_protections():
    earlier = {"web": service(stored("old.test"))}
    present = {"web": service(stored("new.test"))}
    assert Returned(Occasion.ROLLBACK, earlier, present).choices == ["old.test"]
    assert Returned(Occasion.RESTORE, earlier, present).choices == ["new.test"]
    assert Returned(Occasion.RESTORE, earlier, {"web": service(ports=["8080:80"])}).ports == ["8080:80"]


def test_a_rollback_has_the_earlier_options_with_the_present_protections_and_password():
    earlier = service(stored(f"shop.test,hsts,allow=0.0.0.0/0,{PASSWORD}"), f"SecretVersion={OLD}")
    present = service(stored(f"shop.test,sticky,{OFFICE},{PASSWORD}"), f"SecretVersion={NEW}")
    back = Returned(Occasion.ROLLBACK, {"web": earlier}, {"web": present})
    assert back.choices == [f"shop.test,hsts,{OFFICE},password-secret=staff"]
    assert back.files["web"].spec.secret_versions == {"shop.staff": NEW}


@both_ways
@pytest.mark.parametrize("name", ["old.test", "shop.test/api", "tcp:8080", "*.shop.test"])
def test_a_returning_route_is_no_way_around_a_protection(occasion, name):
    present = {"web": service(stored(f"shop.test,{OFFICE}"))}
    assert f"{name},port=80,{OFFICE}" in Returned(occasion, {"web": service(f"Route={name},port=80")}, present).routes


@both_ways
def test_a_returning_route_for_acme_challenges_stays_open(occasion):
    route = "shop.test/.well-known/acme-challenge,port=80"
    back = Returned(occasion, {"web": service(f"Route={route}")}, {"web": service(stored(f"shop.test,{OFFICE}"))})
    assert back.routes == {route, f"shop.test,port=80,{OFFICE}"}


@pytest.mark.parametrize("name", ["tcp:8080", "tls:shop.test"])
def test_a_returning_route_that_cannot_ask_for_the_password_is_left_out(name):
    present = {"web": service(stored(f"shop.test,{PASSWORD}"))}
    back = Returned(Occasion.ROLLBACK, {"web": service(stored(name))}, present)
    assert back.routes == {f"shop.test,port=80,{PASSWORD}"}


def test_a_returning_host_name_gets_the_protected_paths():
    present = {"web": service(stored("shop.test"), stored(f"shop.test/admin,{OFFICE}"))}
    back = Returned(Occasion.ROLLBACK, {"web": service(stored("old.test"))}, present)
    assert back.choices == ["old.test", f"old.test/admin,{OFFICE}", f"shop.test/admin,{OFFICE}"]


@both_ways
def test_a_route_follows_a_service_that_had_another_port(occasion):
    present = {"web": service(stored(f"shop.test,{OFFICE}"))}
    back = Returned(occasion, {"web": service(ports=["8080:3000"])}, present)
    assert (back.routes, back.ports) == ({f"shop.test,port=3000,{OFFICE}"}, [])
    unclear = Returned(occasion, {"web": service(ports=["8080:3000", "2222:22"])}, present)
    assert (unclear.routes, unclear.ports) == (set(), [])


@both_ways
def test_a_route_without_a_port_does_not_turn_to_the_next_published_one(occasion):
    earlier = {"web": service("Route=shop.test", ports=["8080:80", "2222:22"])}
    back = Returned(occasion, earlier, {"web": service(f"Route=shop.test,port=80,{OFFICE}")})
    assert (back.routes, back.ports) == ({f"shop.test,port=80,{OFFICE}"}, ["2222:22"])


@both_ways
@pytest.mark.parametrize("route", [stored(f"shop.test,{OFFICE}", "front"), f"Route=shop.test,port=80,{OFFICE}"])
def test_the_route_of_a_renamed_service_keeps_its_port_closed_through_further_steps(occasion, route):
    earlier = {"web": service(ports=["8080:80"]), "docs": service(ports=["8081:80"])}
    first = Returned(occasion, earlier, {"front": service(route), "docs": earlier["docs"]})
    assert "shop.test is left out, because the release has no service front" in first.said
    second = Returned(occasion, earlier, first.texts)
    assert first.ports == second.ports == ["8081:80"]
    third = Returned(occasion, {"front": service(ports=["8080:80"])}, second.texts)
    assert (third.routes, third.ports) == ({f"shop.test,port=80,{OFFICE}"}, [])
    assert not choices.suspended(third.texts.values())


@both_ways
@pytest.mark.parametrize("is_foreign", [False, True])
def test_a_protected_path_does_not_fall_to_a_shorter_route(occasion, is_foreign):
    web = service() if is_foreign else service("Route=shop.test,port=80")
    present = {"web": web, "admin": service(stored(f"shop.test/admin,{OFFICE}", "admin"))}
    back = Returned(occasion, {"web": web}, present, taken=["shop.test"] if is_foreign else [])
    assert f"shop.test/admin,port=9,{OFFICE}" in back.routes
    assert Returned(occasion, present, back.texts).texts == present


def test_a_route_that_another_application_has_taken_is_left_out():
    earlier = {"web": service(stored("shop.test"))}
    back = Returned(Occasion.ROLLBACK, earlier, {"web": service(stored("old.test"))}, taken=["shop.test"])
    assert back.choices == ["old.test"]
    assert "it belongs to blog-web.service now" in back.said
    elsewhere = Returned(Occasion.RESTORE, earlier, {}, taken=["tls:shop.test"])
    assert (elsewhere.routes, elsewhere.choices) == (set(), ["shop.test"])


def test_a_restore_has_the_present_omissions():
    running = {"web": service("StartAfter=shop-extra.service"), "extra": service()}
    omitted = {"web": service("StartAfter=shop-extra@.service"), "extra@": service("Choice=omission extra")}
    back = Returned(Occasion.RESTORE, running, omitted)
    assert (back.texts, back.replicas) == (omitted, {"shop-extra@.service": 0})
    back = Returned(Occasion.RESTORE, omitted, running)
    assert (back.texts, back.replicas) == (running, {})


@pytest.mark.parametrize(
    ("route", "port", "stays_omitted"),
    [
        (f"shop.test,{OFFICE}", "8000:8000", True),
        (f"shop.test,{OFFICE}", "127.0.0.1:8000:8000", False),
        ("shop.test", "8000:8000", False),
    ],
)
def test_a_rollback_brings_back_no_proxy_that_leads_around_a_protection(route, port, stays_omitted):
    earlier = {"web": service(), "proxy": service(ports=[port])}
    present = {"web": service(stored(route)), "proxy@": service("Choice=omission proxy", ports=[port])}
    back = Returned(Occasion.ROLLBACK, earlier, present)
    assert back.replicas == ({"shop-proxy@.service": 0} if stays_omitted else {})


def test_the_omission_of_a_renamed_service_keeps_its_port_closed():
    earlier = {"adminer": service(ports=["8081:80"])}
    first = Returned(Occasion.RESTORE, earlier, {"tool@": service("Choice=omission tool", ports=["8081:80"])})
    second = Returned(Occasion.RESTORE, earlier, first.texts)
    assert (first.ports, second.ports, second.choices) == ([], [], ["tool"])


def test_a_restore_has_the_present_choice_of_healing():
    plain = {"web": service()}
    healing = Returned(Occasion.RESTORE, plain, {"web": service("Choice=healing web")})
    assert healing.choices == ["web"] and healing.files["web"].spec != _files(plain)["web"].spec
    ended = Returned(Occasion.RESTORE, healing.texts, plain)
    assert not ended.choices and "HealthOnFailure" not in ended.texts["web"]


def test_every_kind_of_choice_is_carried_or_is_made_anew():
    assert {*carrying.CARRIERS, choices.Kind.NETWORK} == set(choices.Kind)


@both_ways
@pytest.mark.parametrize(
    ("holder", "options"),
    [("web", "port=80,redirect=new.test"), ("web", "port=81"), ("docs", "port=80"), ("blog", "port=80")],
)
@pytest.mark.parametrize("path", ["", "/admin"])
def test_a_name_that_leads_elsewhere_now_is_no_way_around_a_protection(occasion, holder, options, path):
    earlier = {"web": service("Route=old.test,port=80"), "docs": service()}
    lines = {"web": [f"Route=new.test{path},port=80,{OFFICE}"], "docs": [], "blog": []}
    lines[holder].append(f"Route=old.test,{options}")
    present = {name: service(*own) for name, own in lines.items()}
    assert f"old.test{path},port=80,{OFFICE}" in Returned(occasion, earlier, present).routes
    assert Returned(occasion, present, present).texts == present


@both_ways
def test_a_name_that_returns_to_another_service_has_the_protections_of_both(occasion):
    earlier = {"web": service("Route=old.test,port=80"), "docs": service()}
    present = {
        "web": service(f"Route=new.test,port=80,{PASSWORD}"),
        "docs": service(f"Route=old.test,port=80,{OFFICE}"),
    }
    assert f"old.test,port=80,{OFFICE},{PASSWORD}" in Returned(occasion, earlier, present).routes


def test_a_restore_leads_no_public_route_of_a_new_service_to_a_protected_one():
    earlier = {"web": service(stored("shop.test"))}
    present = {"web": service(stored(f"staff.test,{OFFICE}")), "blog": service(stored("shop.test", "blog"))}
    back = Returned(Occasion.RESTORE, earlier, present)
    assert back.routes == {f"staff.test,port=80,{OFFICE}"}
    assert "shop.test is left out, because it would bypass the protection of web" in back.said


@pytest.mark.parametrize(("image", "port"), [("app:1", 8080), ("app:2", 80)])
def test_a_restored_image_is_reached_on_the_port_that_it_had(image, port):
    def routed(number: int) -> str:
        route = f"shop.test,port={number}"
        return service(stored_routes.choice_of(f"web={route}").line, f"Route={route}")

    back = Returned(Occasion.RESTORE, {"web": routed(80)}, {"web": routed(8080).replace("app:1", image)})
    assert (back.routes, back.choices) == ({f"shop.test,port={port}"}, ["shop.test,port=8080"])
    again = Returned(Occasion.RESTORE, {"web": routed(80)}, back.texts)
    assert again.routes == back.routes


def test_a_live_protection_prevails_over_a_record_that_an_earlier_version_has_left_in_place():
    stale = remembered.Remembered(Contents({"shop-web.service": Part(service(stored("shop.test")), "1")}))
    live = Contents({"shop-web.service": Part(service(f"Route=shop.test,port=80,{OFFICE}"), "2")})
    assert remembered.at_removal(AppRecord(()), live, stale).contents == live
