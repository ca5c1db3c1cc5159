"""Measured memory on its way from a machine's samples to the scheduler's picture."""

from __future__ import annotations

import random

import msgspec

from argosy_core.rules.figures.estimates import KEPT_S, Estimates, Feed
from argosy_core.rules.figures.memory import MemoryGauge, MemoryUse
from argosy_core.rules.figures.port import Measurement
from argosy_core.rules.figures.values import MachineFigures, UnitFigures
from argosy_core.rules.scheduling.placement import Placements

MIB = 1024**2
DB = "db.service"


def _sample(mib, cache_mib=0):
    units = {DB: UnitFigures(memory_bytes=(mib + cache_mib) * MIB)}
    return Measurement(MachineFigures(memory_bytes=(mib + 256) * MIB), units, {}, {DB: cache_mib * MIB})


def test_cache_is_not_use():
    assert MemoryGauge().read(_sample(512, cache_mib=4000)) == MemoryUse({DB: 512 * MIB}, system=256 * MIB)


def test_a_figure_ignores_noise_rises_at_once_and_falls_after_five_minutes():
    gauge = MemoryGauge()
    rng = random.Random(1)
    assert len({gauge.read(_sample(rng.randrange(900, 1100))).services[DB] for _ in range(500)}) <= 5
    assert gauge.read(_sample(2048)).services[DB] == 2048 * MIB
    assert [gauge.read(_sample(512)).services[DB] // MIB for _ in range(60)] == [2048] * 59 + [512]


def test_a_service_has_its_largest_figure_and_keeps_the_last_one_for_a_day():
    source = Estimates()
    state = Placements()
    feed = Feed(state)

    def after(machine, encoded):
        source.note(machine, encoded, now=0)
        list(feed.steps(source))
        return state.estimates.get(DB)

    assert after("m1", msgspec.msgpack.encode(MemoryUse({DB: 900}))) == 900
    assert after("m2", msgspec.msgpack.encode(MemoryUse({DB: 500}))) == 900
    assert after("m1", b"damaged") == 500
    assert after("m2", b"") == 500
    source.expire(KEPT_S + 1)
    assert after("m2", b"") is None and not state.usage
