"""A start outwaits an engine that is slow to create its container, and needs no registry for a pinned image."""

from __future__ import annotations

import pytest

from argosy.drivers.containers import start
from argosy.drivers.containers.engine.client import EngineUnavailable, Refused
from argosy_core.rules.workloads import Failed, Pulling

from ..engine import IMAGE
from .test_containers import WAITING, Host, engine, host, make_host, pytestmark

__all__ = ["engine", "host", "make_host", "pytestmark"]


def test_a_name_that_an_unanswered_request_holds_is_waited_for(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    errors = [EngineUnavailable("timed out"), *[Refused("the name is in use", 409)] * 3]
    create = host.containers.engine.create

    def create_late(*arguments) -> str:
        if errors:
            raise errors.pop(0)
        return create(*arguments)

    monkeypatch.setattr(start, "NAME_TRIES_MAX", 2)
    monkeypatch.setattr(host.containers.engine, "create", create_late)
    unit = host.unit()
    unit.start(WAITING)
    assert not errors and not unit.seen(Failed)


def test_a_pinned_image_that_is_present_is_not_pulled_again(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only a pull gives an image a digest, so the tests' own image stands in for the pinned one."""
    real = host.containers.engine
    create = real.create
    monkeypatch.setattr(real, "has_image", lambda _: True)
    monkeypatch.setattr(real, "pull", lambda *_: None)
    monkeypatch.setattr(real, "create", lambda body, *rest: create(body | {"Image": IMAGE}, *rest))
    unit = host.unit()
    unit.start(WAITING, f"Image={IMAGE}@sha256:{'0' * 64}", "Pull=always")
    assert not unit.seen(Pulling)
