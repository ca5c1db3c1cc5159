"""``app update --compare``, and what a schedule or a rehearsal says beforehand."""

from __future__ import annotations

import json

import msgspec
import pytest

from argosy_core.rules.apps.rehearsals.comparison import publisher_of
from argosy_core.rules.sessions import Observation
from kernel.errors import Missing

from ..apps.shop import exit_with
from ..ports.processes import SimHandle, SimSession
from .theatre import TEST, WEB, container, theatre

__all__ = ["theatre"]
ROUTE = "[X-Argosy]\nRoute=shop.test,port=8080,tls=none\n"
WORKER, CACHE = "r.test/worker:1", "other.test/cache:1"


@pytest.fixture
def shop(theatre, monkeypatch):
    """Each service but a worker opens port 8080 and a random one, and answers with 200 unless its version says more."""
    theatre.requested = set()

    def open_channel(handle, request, size, on_news):
        theatre.observed = handle._shim
        unit = handle._shim.unit
        version = dict(theatre.started)[unit]
        is_silent = "worker" in unit or version == "closed"
        ports = () if is_silent else ("8080/tcp", f"{40000 + len(theatre.started)}/tcp")
        status = int(version) if len(version) == 3 and version.isdigit() else 200
        theatre.requested.update((unit.partition("-")[0], page.host, page.port) for page in request.requests)
        seen = Observation(True, ports, {} if is_silent else {page.route: status for page in request.requests})
        handle._owner.machine.later(0.01, on_news)
        return SimSession(["print", msgspec.json.encode(seen).decode()])

    monkeypatch.setattr(SimHandle, "open_channel", open_channel, raising=False)
    theatre.write(web=container(more=ROUTE))
    theatre.app("deploy")
    return theatre


def test_a_release_that_behaves_like_the_live_one_goes_live_with_its_worker(shop):
    shop.write(worker=container())
    shop.app("deploy")
    shop.publish("204")
    said = shop.app("update", "--compare")
    assert "compared: web opens 8080/tcp; answers shop.test with 2xx; ran for 60 s without a restart" in said
    assert "compared: worker ran for 60 s" in said
    assert (shop.production()[-1], shop.production("worker")[-1]) == ("204", "204")
    assert shop.requested == {("rehearsal", "shop.test", 8080)}
    with pytest.raises(Missing, match="no clone shop"):
        shop.ask("app.observe", {"name": "shop", "service": "web"})


@pytest.mark.parametrize(
    ("version", "reason"),
    [
        ("closed", "web has not opened port 8080/tcp"),
        ("500", "web answers shop.test with status 500"),
        ("404", "with status 404 instead of 2xx"),
    ],
)
def test_a_difference_rejects_the_image(shop, version, reason):
    shop.publish(version)
    assert reason in shop.app("update", "--compare", status=1)
    assert (shop.outcomes(), shop.states()) == (["failed"], ["rejected"])
    assert version not in shop.production()


def test_a_late_crash_rejects_the_image(shop):
    shop.publish("2")
    shop.app("update", "--compare", "--no-block")
    shop.await_step("watching the ports and routes of the new release")
    shop.world.run(30)
    exit_with(1, shop.observed, shop.observed.main)
    shop.await_tidy()
    assert shop.outcomes() == ["failed"] and "2" not in shop.production()


def test_a_5xx_of_the_live_release_proves_nothing(shop):
    shop.publish("503")
    shop.app("deploy", "--pull")
    shop.publish("502")
    assert "live release does not work in a sealed clone either" in shop.app("update", "--compare", status=1)
    assert (shop.outcomes(), shop.states()) == (["inconclusive"], ["new"])


def test_a_worker_holds_back_its_publisher_and_says_so_before_the_rehearsal(shop):
    shop.publish("w1", WORKER)
    shop.publish("c1", CACHE)
    shop.write(worker=container(WORKER), cache=container(CACHE))
    shop.app("deploy")
    assert f"{WORKER} will not be updated" in shop.app("update", "--every", "yearly", "--compare")
    for version, tag in (("2", WEB), ("w2", WORKER), ("c2", CACHE)):
        shop.publish(version, tag)
    said = shop.app("update")
    assert said.index("holding back") < said.index("starting the live release")
    assert f"{WEB} is not updated: it has the same publisher as {WORKER}" in said
    assert [shop.production(service)[-1] for service in ("web", "worker", "cache")] == ["1", "w1", "c2"]
    started = len(shop.started)
    assert "no health check, test, open port or route to check worker" in shop.app("update", status=1)
    assert len(shop.started) == started


def test_a_schedule_without_the_option_holds_before_any_clone_and_recommends_it(shop):
    assert "use --compare" in shop.app("update", "--every", "*:0/1")
    shop.publish("2")
    shop.wait(lambda: shop.outcomes() == ["held"], 100)
    assert "verdict" not in shop.runs()[0] and not any(unit.startswith("rehearsal") for unit, _ in shop.started)
    assert "argosy app update shop --every '*:0/1' --compare" in shop.run("doctor").output
    assert "warning" not in shop.app("update", "--every", "*:0/1", "--compare")
    shop.wait(lambda: shop.outcomes()[-1] == "live", 400)


def test_a_health_check_that_only_the_new_image_has_gets_its_rehearsal(theatre):
    theatre.publish("2")
    images = theatre.engines["m1"].images
    images.update({name: msgspec.structs.replace(image, has_health_check=True) for name, image in images.items()})
    said = theatre.app("update", status=1)  # the simulated container does not run the check
    assert "deploying the new release to the clone" in said and "passed" not in said


@pytest.mark.parametrize("options", [("--every", "daily", *TEST), ("--check",)])
def test_an_application_that_cannot_be_sealed_is_told_at_once(theatre, options):
    theatre.write(web=container(more="Volume=/srv/library:/media:ro\n"))
    theatre.app("deploy")
    said = theatre.app("update", *options)
    assert "shop cannot be rehearsed: the service web cannot be sealed: it mounts the path /srv/library" in said
    assert "named volume" in said


def test_missing_backups_are_named_when_the_schedule_is_set_and_before_a_rehearsal(theatre):
    theatre.write(web=container(more="Volume=files:/files\n"))
    theatre.app("deploy")
    theatre.fleet.data["m1"]["shop.files"] = b"rows"
    (warning,) = json.loads(theatre.app("update", "--every", "daily", *TEST, "--json"))["warnings"]
    assert "no way back for shop.files" in warning and "argosy app backup shop" in warning
    theatre.publish("2")
    said = theatre.app("deploy", "--pull", "--rehearse")
    assert said.index("the data cannot be rolled back") < said.index("starting the live release")
    assert "the data cannot be rolled back" in said.splitlines()[-2]


def test_a_rehearsal_says_which_service_it_waits_for(theatre):
    theatre.write(web=container().replace("monitor 2s", "monitor 20s"))
    said = theatre.app("deploy", "--rehearse", "--verbose")
    assert "deploying the new release to the clone: waiting for web (updating" in said


def test_an_application_with_a_pod_is_cloned(theatre):
    (theatre.folder / "shop/vpn.pod").write_text("[Pod]\nNetwork=none\n")
    theatre.write(web=container().replace("Network=none", "Pod=vpn.pod"))
    theatre.app("deploy")
    assert "trial is running" in theatre.app("clone", "trial")


def test_each_official_image_has_its_own_publisher():
    assert publisher_of("redis:8") != publisher_of("docker.io/library/python:3")
    assert publisher_of("ghcr.io/immich-app/server:2") == publisher_of("ghcr.io/immich-app/ml/cpu:2")
    assert publisher_of("ghcr.io/immich-app/server:2") != publisher_of("ghcr.io/other/server:2")
    assert publisher_of("grafana/loki") == publisher_of("docker.io/grafana/promtail:3")
