"""From HAProxy's counters to the figures of an application."""

from collections import Counter

import pytest

from argosy.drivers.figures.archive import Archive
from argosy_core.rules.figures import requests
from argosy_core.rules.figures.requests import RequestMeter, average, by_step
from argosy_core.rules.figures.series import REQUEST_COLUMNS, Grid, Subject
from argosy_core.rules.figures.values import MachineFigures, RequestFigures
from argosy_core.rules.ingress.haproxy.response_times import BOUNDS_MS, ResponseTimes
from argosy_core.rules.ingress.proxy import RouteCounts, Statistics

NOON = 1_800_000_000


def reading(worker="first", **routes):
    """Each route has its number of 2xx, which took 10 to 25 ms, and of 5xx, which took over 10 s."""
    counts = {route: RouteCounts((0, good, 0, 0, bad), 1) for route, (good, bad) in routes.items()}
    times = {route: ResponseTimes(Counter({1: good, len(BOUNDS_MS): bad})) for route, (good, bad) in routes.items()}
    return Statistics(counts, 0, 0, times=times, worker=worker)


def rates_after(*readings):
    """The routes shop1 and shop2 belong to the application shop, and the readings are 5 s apart."""
    meter = RequestMeter()
    for number, statistics in enumerate(readings):
        meter.observe(statistics, lambda route: route[:-1], 5.0 * number)
    return meter.rates


def test_the_routes_of_an_application_are_added_up():
    rates = rates_after(reading(shop1=(100, 5), x=(0, 0)), reading(shop1=(140, 10), shop2=(10, 0), x=(9, 9)))
    assert list(rates) == ["shop"]
    shop = dict(zip(REQUEST_COLUMNS, rates["shop"], strict=True))
    assert {name: rate for name, rate in shop.items() if rate} == {"all": 11, "5xx": 1, "bucket_1": 10, "bucket_9": 1}


def test_what_was_counted_before_the_host_started_is_no_burst():
    assert rates_after(reading(shop1=(10**6, 0))) == {}


def test_an_idle_application_and_a_silent_proxy_have_no_row():
    busy = reading(shop1=(0, 0)), reading(shop1=(50, 0))
    assert rates_after(*busy, reading(shop1=(50, 0))) == rates_after(*busy, None) == {}


def test_a_reload_resets_the_counters_and_a_missed_reading_loses_nothing():
    assert rates_after(reading(shop1=(500, 0)), reading("second", shop1=(10, 5)))["shop"][:2] == [3, 1]
    assert rates_after(reading(shop1=(5, 0)), reading("second", shop1=(10, 5)))["shop"][:2] == [3, 1]
    assert rates_after(reading(shop1=(500, 50)), reading(shop1=(499, 50))) == {}
    assert rates_after(reading(shop1=(0, 0)), None, reading(shop1=(50, 0)))["shop"][0] == 5


def test_only_the_busiest_applications_are_recorded(monkeypatch):
    monkeypatch.setattr(requests, "APPLICATIONS_MAX", 2)
    assert set(rates_after(reading(), reading(a1=(3, 0), b1=(1, 0), c1=(2, 0)))) == {"a", "c"}


def test_the_series_outlasts_the_host_and_tells_no_requests_from_no_data(tmp_path):
    archive = Archive(tmp_path)
    rates = rates_after(reading(), reading(shop1=(90, 10)))
    for second, counted in ((0, rates), (30, {}), (60, {})):
        archive.add(MachineFigures(NOON + second, 1.0), {}, {}, counted)
    archive.flush()
    for part in (one.read(Subject(app="shop"), Grid(NOON - 60, 60, 3)) for one in (archive, Archive(tmp_path))):
        assert not part.series
        assert by_step(part.requests) == {
            "requests_per_s": [None, 10, 0],
            "errors_per_s": [None, 1, 0],
            "median_s": [None, pytest.approx(0.010 + 0.015 * 5 / 9), None],
            "p95_s": [None, 10, None],
        }
        assert average(part.requests) == RequestFigures(5, 0.5, pytest.approx(0.01833, abs=1e-5), 10)
    assert average(archive.read(Subject(app="shop"), Grid(NOON - 600, 60, 3)).requests) is None
    assert archive.read(Subject(("shop.requests",)), Grid(NOON, 60, 1)).series == {}
