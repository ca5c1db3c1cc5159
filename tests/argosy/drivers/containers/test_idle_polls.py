"""A container to which nothing happens costs the engine no requests."""

from __future__ import annotations

import asyncio
import os
import time
from dataclasses import replace
from unittest.mock import Mock

import pytest

from argosy.drivers.containers import watch
from argosy.drivers.containers.engine.client import Engine, EngineUnavailable, Missing
from argosy.drivers.containers.record import REMOVED, RunningContainer
from argosy.drivers.machine.processes import start_time

POLLS = 20


def inspections(monkeypatch, start, unanswered=0, name="argosy-web", **state):
    """Let a watch poll repeatedly, and return how many polls have passed when the engine first answers it."""
    container = RunningContainer("id", os.getpid(), start, "boot", "main", "run", "SIGTERM")
    pauses = []
    errors = iter([EngineUnavailable("it is busy")] * unanswered + [Missing("it was removed", 404)])

    def poll_pause(seen, now):
        pauses.append(now)
        if len(pauses) % POLLS == 0:
            watching.wake()
        return 0.0

    async def call(unit, work):
        raise next(errors)

    calls = Mock(call=call, patience_s=20.0, stream=lambda work: asyncio.get_running_loop().create_future())
    watching = watch.ContainerWatch(calls, "web.service", container, Mock(readable=True), Mock())
    monkeypatch.setattr(watch, "poll_pause", poll_pause)
    assert asyncio.run(watching._follow(replace(container.state({}), name=name, **state))) == REMOVED
    return len(pauses)


@pytest.mark.parametrize("health", ["", "healthy"])
def test_the_engine_is_asked_only_after_an_event_while_the_process_runs(health, monkeypatch):
    state = {"health": health, "checked_at": time.time(), "check_interval_s": 86_400.0}
    assert inspections(monkeypatch, start_time(os.getpid()), **state) == POLLS


@pytest.mark.parametrize("start", ["", "the start of another process"])
def test_the_engine_is_asked_if_the_process_is_not_known_to_run(start, monkeypatch):
    assert inspections(monkeypatch, start) == 1


@pytest.mark.parametrize("age_s", [31, -86_400])
def test_the_engine_is_asked_if_a_health_check_is_due_or_the_clock_was_set_back(age_s, monkeypatch):
    state = {"health": "healthy", "checked_at": time.time() - age_s, "check_interval_s": 30.0}
    assert inspections(monkeypatch, start_time(os.getpid()), **state) == 1


def test_the_engine_is_asked_about_a_container_that_was_adopted_without_it(monkeypatch):
    assert inspections(monkeypatch, start_time(os.getpid()), name="") == 1


def test_the_engine_is_asked_again_if_it_has_not_answered_after_an_event(monkeypatch):
    assert inspections(monkeypatch, start_time(os.getpid()), unanswered=2) == POLLS + 2


def test_idle_containers_are_polled_together_and_no_later_than_alone():
    starts = [1000 - 0.001, 1000, 1003.3, 1009.9]
    assert [now + watch.until_shared_poll(now) for now in starts] == pytest.approx([1000 + watch.POLL_S] * 4)


def test_a_sweep_inspects_only_the_containers_that_no_unit_owns():
    engine = Mock(_query=lambda query: [{"Id": "owned"}, {"Id": "stray"}], inspect=str.upper)
    assert Engine.labelled(engine, {}, without={"owned"}) == ["STRAY"]
