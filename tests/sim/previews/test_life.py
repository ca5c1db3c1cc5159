"""A preview is made, renewed and removed, and ends when production changes its protections."""

from __future__ import annotations

import json
from http import HTTPStatus

import pytest
from msgspec.structs import replace

from actors.replica.messages import Propose
from argosy.control.handlers.clones import preview_plans
from argosy_core.rules.apps.clones.records import CLONES, OF_SOURCE_MAX, ClonePhase
from argosy_core.rules.ingress.certificates.records import ORDERS, OrderRecord
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.records import key_of
from argosy_core.store import commands

from ..journeys.project import CRASHES, ROWS, image_of
from ..journeys.site import DAY_S
from ..journeys.visitors import OFFICES, Visitor
from .team import HOST, PREVIEW, ROUTE, Team


def put(team: Team, key: bytes, value: bytes) -> None:
    team.site.fleet.leader().host.raft.ask(Propose(commands.put(key, value), 5.0), block=False)
    team.site.world.run(0.5)


def test_a_branch_gets_a_protected_url_on_productions_data(team: Team) -> None:
    site = team.site
    team.write(2, environment={"SITE": "${ARGOSY_PREVIEW_URL:?}", "NAME": "${ARGOSY_PREVIEW_HOST:?}"})
    assert team.preview().splitlines()[-1] == f"https://{HOST}"
    text = site.ask("unit.cat", {"unit": f"{PREVIEW}-web.service"})
    (web,) = (one for one in site.containers.running(PREVIEW) if one.service == "web")
    assert {f"SITE=https://{HOST}", f"NAME={HOST}"} <= set(web.variables) and "Sealed=yes" in text
    assert site.containers.read(PREVIEW) == site.containers.read("shop") == {ROWS: b"/rows of production"}
    images = {one.application: one.image.partition("@")[0] for one in site.containers.running()}
    assert images == {"shop": image_of(1), PREVIEW: image_of(2)}
    assert team.answers() == PREVIEW
    assert team.answers(visitor=Visitor()) == HTTPStatus.UNAUTHORIZED
    assert team.answers(f"{HOST}/admin") == HTTPStatus.FORBIDDEN
    assert team.answers(f"{HOST}/admin", Visitor(OFFICES[0])) == HTTPStatus.UNAUTHORIZED
    assert team.answers(f"{HOST}/admin", Visitor(OFFICES[0], password=1)) == PREVIEW
    with team.in_pull_request():
        (row,) = json.loads(team.app("previews", "shop", "--json"))
        assert row.keys() >= {"preview", "app", "url", "state", "who", "expires"}
        assert (row["preview"], row["url"], row["app"], row["state"]) == ("pr-7", f"https://{HOST}", PREVIEW, "running")
        assert "pr-7 of shop is removed" in team.app("remove", "shop", "--preview", "pr-7")
        assert "does not exist" in team.app("remove", "shop", "--preview", "pr-7")
        team.app("remove", "shop", "--preview", "", status=2)
    assert team.answers() == HTTPStatus.NOT_FOUND
    assert [key for key in team.live if PREVIEW.encode() in key] == []
    assert team.answers("shop.test") == "shop"


def test_a_deployment_renews_a_preview_and_replaces_an_expired_one(team: Team) -> None:
    team.app("previews", "shop", "--ttl", "2d")
    team.preview()
    team.site.containers.write(PREVIEW, "of the reviewer")
    for _ in range(2):
        team.site.skip(1.5 * DAY_S)
        assert json.loads(team.preview("pr-7", "--json"))["url"] == f"https://{HOST}"
    assert team.site.containers.read(PREVIEW) == {ROWS: b"/rows of the reviewer"}
    team.site.skip(2 * DAY_S)
    assert team.await_end() == "it has expired"
    team.preview()
    assert team.site.containers.read(PREVIEW) == {ROWS: b"/rows of production"}


def test_a_broken_preview_is_no_problem_of_the_cluster(team: Team) -> None:
    team.preview()
    team.site.publish(image_of(3, CRASHES))
    team.write(2, image=image_of(3, CRASHES))
    assert "release 3 was rolled back" in team.preview(status=1)
    assert team.answers() == PREVIEW
    assert team.site.ask("host.reboot-outage", {"machine": "m1"}).startswith("a reboot would stop shop-web.service,")
    team.app("stop", PREVIEW)
    team.site.world.run(150)
    problems = team.site.ask("doctor", {})["problems"]
    assert [one for one in problems if "pr-7" in str(one) and one["severity"] == "critical"] == []


def test_previews_have_a_limit_of_their_own(team: Team) -> None:
    team.app("previews", "shop", "--limit", "2")
    for number in range(OF_SOURCE_MAX - 1):
        team.site.ask("app.clone", {"name": "shop", "clone": f"trial{number}"})
    asked = [team.start("app.open-preview", name="shop", preview=f"pr-{number}") for number in range(4)]
    team.site.wait(lambda: all(answer.done for answer in asked))
    assert sorted(str(answer.error)[:12] for answer in asked) == ["None", "None", "previews_max", "previews_max"]
    team.app("clone", "shop", "last")


def test_a_preview_takes_no_host_that_another_route_serves(team: Team) -> None:
    assert "never give a fork's pull request a preview" in team.warnings and "cookies" not in team.warnings
    team.app("deploy", "shop", "--route=web=www.previews.example/docs")
    assert "share the cookies of previews.example with www.previews.example" in team.app("previews", "shop")
    assert "is served by the route www.previews.example/docs" in team.preview("www", status=1)
    team.app("deploy", "shop", "--name=blog")
    team.app("previews", "blog", "--route", ROUTE)
    team.ask("app.open-preview", name="shop", preview="pr-7")
    assert "belongs to a preview of shop" in team.app("deploy", "shop", "--name=blog", "--preview=pr-7", status=1)
    team.app("deploy", "shop", "--route=web=*.previews.example")
    assert "is served by the route *.previews.example" in team.preview("pr-8", status=1)
    assert "lower-case letters" in team.preview("PR/8", status=2)
    assert "names the cluster staging" in team.preview("pr-8", "--cluster=staging", status=2)


def rewrite_as_0_8(team: Team) -> None:
    put(team, key_of(CLONES, PREVIEW), replace(team.record(), preview=None).dump())


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda team: team.app("previews", "shop", "--route", f"{ROUTE},allow={OFFICES[0]}"), "has changed the route"),
        (lambda team: team.app("previews", "shop", "--off"), "has changed the route"),
        (lambda team: team.app("deploy", "shop", f"--route=web=shop.test/pay,allow={OFFICES[0]}"), "the protections"),
        (lambda team: team.app("remove", "shop"), "shop was removed"),
        (rewrite_as_0_8, "an earlier version of Argosy has changed"),
    ],
    ids=["stricter", "off", "production", "removed", "rewritten"],
)
def test_a_preview_ends_when_its_protection_is_outdated(team: Team, change, reason: str) -> None:
    team.preview()
    change(team)
    assert reason in team.await_end()
    assert team.answers() == HTTPStatus.NOT_FOUND


def test_previews_share_a_wildcard_certificate_where_one_can_be_ordered(team: Team) -> None:
    put(team, CONFIG, IngressConfig(acme="https://acme.test/directory", acme_dns="exec").dump())
    assert "wildcard" not in team.app("previews", "shop")
    team.preview()
    team.answers()
    assert team.site.proxies["m1"].wanted.layout.options[HOST].has_wildcard_certificate


def test_without_a_wildcard_previews_order_only_so_many_certificates(team: Team) -> None:
    acme = "https://acme.test/directory"
    put(team, CONFIG, IngressConfig(acme=acme).dump())
    assert "there is no wildcard certificate" in team.app("previews", "shop")
    assert (
        "tls=internal"
        not in team.ask("app.open-preview", name="shop", preview="a")["record"]["preview"]["routes"]["web"][0]
    )
    order = OrderRecord(acme, "", began_at=team.site.clock.time(), refused_at=(team.site.clock.time(),))
    for number in range(preview_plans.ORDERS_MAX):
        put(team, key_of(ORDERS, f"old-{number}.previews.example"), order.dump())
    assert "the cluster signs this one itself" in team.preview()
    assert all("tls=internal" in text for text in team.record().preview.texts)


def test_the_settings_are_exported_and_applied(team: Team) -> None:
    team.app("previews", "shop", "--limit", "9")
    (team.folder / "cluster.yaml").write_text(team.site.ok("cluster", "export"))
    team.app("previews", "shop", "--off")
    assert "shop has no previews" in team.preview(status=1)
    team.site.ok("cluster", "apply", "cluster.yaml", cwd=team.folder)
    assert f"up to 9 previews, for 3d each, at {ROUTE}" in team.app("previews", "shop")


def test_a_branch_may_add_replicas_to_a_service_with_a_stored_route(team: Team) -> None:
    team.write(2, volumes=[], deploy={"replicas": 2, "update_config": {"monitor": "1s"}})
    team.preview()
    assert team.answers() == PREVIEW
    with team.in_pull_request():
        team.app("deploy", "shop", f"--name={PREVIEW}", "--route=web=open.test")
    assert team.answers("open.test") == HTTPStatus.NOT_FOUND


def test_a_preview_gets_no_advice(team: Team) -> None:
    team.preview()
    report = team.site.ask("doctor", {})
    assert "no-health-check/shop-web.service" in report["order"]
    assert [finding for finding in report["order"] if PREVIEW in finding] == []


def test_a_preview_waits_neither_for_a_promotion_nor_for_the_monitoring_of_production(team: Team) -> None:
    (team.folder / "shop/compose.yaml").unlink()
    for version in (1, 2):
        text = f"[Container]\nImage={image_of(version)}\n[X-Argosy]\nReplicas=2\nUpdate=canary 1, monitor 60s\n"
        (team.folder / "shop/web@.container").write_text(text)
        began = team.site.world.now
        assert "is live" in team.preview("pr-7", "--name=shop")
    assert team.site.world.now - began < 60
    assert {one.image.partition("@")[0] for one in team.site.containers.running(PREVIEW)} == {image_of(2)}


def test_a_preview_has_the_tags_of_productions_images_so_that_no_build_is_exported_again(team: Team) -> None:
    def tagged(application: str) -> str | None:
        found = team.site.ask("image.show", {"name": f"localhost/{application}/web"})
        return found and found["digest"]

    team.site.folder.mkdir(exist_ok=True)
    digest = team.site.push("localhost/shop/web", b"layer")["digest"]
    team.write(1, image="localhost/shop/web")
    team.app("deploy", "shop")
    team.ask("app.open-preview", name="shop", preview="pr-7")
    team.site.wait(lambda: team.record().phase is ClonePhase.READY)
    assert tagged(PREVIEW) == digest
    team.app("remove", "shop", "--preview", "pr-7")
    assert (tagged("shop"), tagged(PREVIEW)) == (digest, None)

    team.site.push("localhost/shop/web", b"not deployed")
    team.ask("app.open-preview", name="shop", preview="pr-7")
    team.site.wait(lambda: team.record().phase is ClonePhase.READY)
    assert tagged(PREVIEW) is None
