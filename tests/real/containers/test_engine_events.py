"""A real engine's events reveal a change of health between two checks."""

from __future__ import annotations

import signal
from unittest.mock import Mock

import pytest
from docker import APIClient

from argosy.drivers.containers import watch
from argosy.drivers.containers.engine.client import interrupt_stream
from argosy_core.rules.workloads import HealthChanged

from ...waiting import wait_until
from ..engine import EngineHere
from .test_containers import Host, engine, host, make_host, pytestmark

__all__ = ["engine", "host", "make_host", "pytestmark"]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_pause_is_reported_without_a_poll(host: Host, engine: EngineHere, monkeypatch, is_interrupted: bool) -> None:
    monkeypatch.setattr(watch, "poll_pause", lambda seen, _: 0.1 if seen.health == "starting" else 3600)
    streams = []
    subscribe = APIClient.events

    def events(client, **options):
        streams.append(subscribe(client, **options))
        return streams[-1]

    monkeypatch.setattr(APIClient, "events", events)
    unit = host.unit()
    unit.start("Exec=sleep 1000", "HealthCmd=true", "HealthInterval=1s")

    def await_health(status: str) -> None:
        wait_until(status, lambda: [event.status for event in unit.seen(HealthChanged)[-1:]] == [status])

    await_health("healthy")
    if is_interrupted:
        wait_until("the subscription", lambda: streams)
        monkeypatch.setattr(APIClient, "events", Mock(side_effect=ConnectionResetError))
        interrupt_stream(streams[0])
    with engine.client() as client:
        (container,) = client.containers()
        client.pause(container)
        await_health("unhealthy")
        client.unpause(container)
        await_health("healthy")


def test_health_is_followed_after_an_adoption_without_the_engine(make_host, engine: EngineHere, monkeypatch) -> None:
    monkeypatch.setattr(watch, "poll_pause", lambda seen, _: 3600 if seen.checked_at else 0.1)
    old = make_host()
    unit = old.unit()
    unit.start("Exec=sleep 1000", "HealthCmd=true", "HealthInterval=1s")

    def await_health(status: str) -> None:
        wait_until(status, lambda: [event.status for event in unit.seen(HealthChanged)[-1:]] == [status])

    await_health("healthy")
    old.end()
    engine.signal(signal.SIGSTOP)
    with monkeypatch.context() as patch:
        patch.setattr("argosy.drivers.containers.engine.client.QUERY_S_MAX", 1.0)
        unit = make_host().unit()
    engine.signal(signal.SIGCONT)
    await_health("healthy")
    with engine.client() as client:
        (container,) = client.containers()
        client.pause(container)
        await_health("unhealthy")
        client.unpause(container)
