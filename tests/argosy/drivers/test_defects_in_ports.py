"""A port that turns every error into an answer still reports a defect, although no actor has its turn."""

import asyncio
from concurrent.futures import Future
from unittest.mock import Mock

import pytest

from argosy.drivers.containers.engine.client import Refused
from argosy.drivers.containers.handle import ContainerHandle
from argosy.drivers.defects import port_defect_metrics
from argosy.drivers.network.worker import Worker
from argosy.drivers.units.probes import Prober
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.workloads import Probe

DEFECT = "a planted defect"
pytestmark = pytest.mark.provokes(DEFECT)


def counted():
    return sum(one.value for one in port_defect_metrics())


def check(kind, target):
    return asyncio.run(Prober(lambda _: None).run(Probe(kind=kind, target=target, timeout=60.0, environment={})))


def test_a_defect_in_a_health_check_is_counted_and_logged_once(monkeypatch, caplog):
    def broken(*_):
        raise AttributeError(DEFECT)

    monkeypatch.setattr(Prober, "_connect", broken)
    before = counted()
    assert [check("tcp", ":1")[0] for _ in range(3)] == [False] * 3
    assert counted() == before + 3
    assert caplog.text.count(f"AttributeError: {DEFECT}") == 1


@pytest.mark.parametrize(("kind", "target"), [("tcp", ":PORT"), ("exec", "/missing"), ("exec", "/bin/true 'open")])
def test_a_wrong_health_check_is_no_defect(kind, target):
    before = counted()
    assert not check(kind, target)[0]
    assert counted() == before


def test_a_defect_in_a_change_of_the_network_is_counted_and_logged_without_its_data(caplog):
    secret = "hunter" + "2"

    def broken():
        raise KeyError(f"{DEFECT} with {secret}")

    before = counted()
    outcome = Future()
    worker = Worker("test")
    worker.call(broken, lambda _, error: outcome.set_result(error))
    assert isinstance(outcome.result(), NetworkError)
    worker.close()
    assert counted() == before + 1
    assert "KeyError" in caplog.text
    assert secret not in caplog.text


@pytest.mark.parametrize(("error", "defects"), [(KeyError(DEFECT), 1), (Refused("no such image", 404), 0)])
def test_a_defect_that_loses_the_handle_of_a_container_is_counted(error, defects):
    handle = Mock()
    before = counted()
    ContainerHandle._done(handle, Mock(cancelled=lambda: False, exception=lambda: error))
    handle._lose.assert_called_once()
    assert counted() == before + defects
