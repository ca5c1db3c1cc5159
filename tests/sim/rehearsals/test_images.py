"""Which images an update regards as the same, and which as having failed."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.images.manifest import digest_of

from .theatre import TEST, WEB, container, theatre

__all__ = ["theatre"]


def publish_index(theatre, version, other):
    """Point the tag at an index with this version for the machines, and another build for a foreign platform."""
    theatre.publish(f"{version}+{other}")
    index = digest_of(f"{version}+{other}".encode())
    theatre.versions[index] = version
    platforms = {digest_of(version.encode()): "linux/amd64", digest_of(other.encode()): "windows/amd64"}
    theatre.engines["m1"].indexes[f"{WEB}@{index}"] = platforms


def test_a_rebuild_for_another_platform_restarts_nothing_and_keeps_a_rejection(theatre):
    publish_index(theatre, "2", "a")
    theatre.app("deploy", "--pull")
    publish_index(theatre, "2", "b")
    assert theatre.states() == ["current"]
    assert "nothing to change" in theatre.app("deploy", "--pull")
    theatre.app("rollback")
    assert theatre.states() == ["rejected"]
    assert "no image to update" in theatre.app("update", *TEST)
    publish_index(theatre, "3", "b")
    assert (theatre.states(), theatre.production()) == (["new"], ["1", "2", "1"])


def test_the_age_of_an_image_outlasts_its_index(theatre):
    def waits_until():
        return json.loads(theatre.app("update", "--check", "--json", "--min-age", "1h"))[0]["waits_until"]

    publish_index(theatre, "2", "a")
    theatre.app("update", "--min-age", "1h")
    first = waits_until()
    for other in "bc":
        theatre.world.run(2)
        publish_index(theatre, "2", other)
        theatre.app("update", "--min-age", "1h")
        assert waits_until() == first
    publish_index(theatre, "3", "c")
    assert waits_until() > first


def test_a_busy_registry_lets_no_index_pass_unread(theatre):
    publish_index(theatre, "2", "a")
    theatre.engines["m1"].is_busy = True
    assert "its platforms cannot be compared" in theatre.app("update", *TEST, status=1)
    assert theatre.production() == ["1"]


def test_an_image_that_fails_the_rehearsal_of_a_deployment_is_rejected(theatre):
    theatre.publish("wrong")
    theatre.app("deploy", "--pull", "--rehearse", *TEST, status=1)
    assert theatre.states() == ["rejected"]


def test_an_image_that_fails_a_deployment_is_rejected_beyond_the_history(theatre):
    theatre.publish("bad")
    theatre.app("deploy", "--pull", status=1)
    theatre.app("releases", "--keep", "2")
    for number in range(2):
        theatre.write(web=container(more=f"Environment=N={number}\n"))
        theatre.app("deploy")
    assert "release 2 had it, and has failed" in theatre.app("update", "--check")


def test_the_image_of_a_canceled_deployment_is_rejected(theatre):
    theatre.publish("2")
    theatre.app("deploy", "--pull", "--no-block")
    theatre.app("rollback")
    theatre.wait(lambda: theatre.ask("app.releases", {"name": "shop"})[-1]["ended"])
    assert "release 2 had it, and was canceled" in theatre.app("update", "--check")


@pytest.mark.parametrize("options", [(), ("--rehearse",)])
def test_a_mistake_in_another_service_rejects_no_image(theatre, options):
    theatre.publish("tool", "r.test/tool:1")
    theatre.write(tool=container("r.test/tool:1"))
    theatre.app("deploy")
    theatre.publish("2")
    theatre.write(tool=container("r.test/tool:1", "Environment=MISTAKE=1\n"))
    starts = iter([False] * len(options) + [True])  # a clone starts the live release first
    theatre.crashes = lambda unit, version: version == "tool" and next(starts, False)
    assert "tool" in theatre.app("deploy", "--pull", *options, status=1)
    assert theatre.states() == ["current", "new"]


def test_an_update_says_when_neither_release_works(theatre):
    theatre.crashes = lambda unit, version: unit == "shop-web.service" and "2" in theatre.production()
    theatre.publish("2")
    said = theatre.app("update", *TEST, status=1)
    for text in (said, theatre.app("rehearsals"), theatre.app("rehearsals", "1")):
        assert "went live, but did not work" in text and "argosy app backups shop" in text
    theatre.crashes = lambda unit, version: False
    theatre.publish("3")
    theatre.app("deploy", "--pull")
    later = theatre.app("rehearsals", "1")
    assert "went live, but did not work" in later and "argosy app backups" not in later
