"""An update rejects an image only if the application has failed with it, whatever the failure's message says."""

from __future__ import annotations

from argosy_core.rules.deploy import health

from ..ports.processes import SimContainers
from .theatre import TEST, theatre

__all__ = ["theatre"]


def test_a_pull_that_times_out_rejects_no_image(theatre, monkeypatch):
    def fetch_only_the_old_image(port, unit, source, done):
        if theatre.versions.get(source.image.partition("@")[2]) != "2":
            fetch(port, unit, source, done)

    fetch = SimContainers.fetch
    monkeypatch.setattr("argosy_core.rules.apps.releases.preparation.FETCH_S", 10.0)
    monkeypatch.setattr(SimContainers, "fetch", fetch_only_the_old_image)
    theatre.publish("2")
    assert "no suitable machine had its image" in theatre.app("update", *TEST, status=1)
    assert (theatre.outcomes(), theatre.states()) == (["inconclusive"], ["new"])


def test_a_rate_limit_in_production_rejects_no_image(theatre, monkeypatch):
    def refuse_production(port, unit, source, done):
        done("toomanyrequests: rate limit exceeded" if unit.startswith("shop-") else "")

    theatre.publish("2")
    with monkeypatch.context() as patch:
        patch.setattr(SimContainers, "fetch", refuse_production)
        assert "toomanyrequests" in theatre.app("update", *TEST, status=1)
    assert (theatre.outcomes(), theatre.states()) == (["rolled-back"], ["new"])
    assert theatre.ask("app.releases", {"name": "shop"})[-1]["cause"] == "registry"
    theatre.app("update", *TEST)
    assert theatre.production() == ["1", "2"]


def test_an_application_that_sounds_like_a_registry_is_still_blamed(theatre, monkeypatch):
    words = "the model could not be pulled"
    monkeypatch.setitem(health.RESULTS, "exit-code", words)
    theatre.publish("bad")
    assert words in theatre.app("update", *TEST, status=1)
    assert (theatre.outcomes(), theatre.states()) == (["failed"], ["rejected"])
