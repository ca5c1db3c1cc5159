"""An engine that is away for a moment, or whose pull is stuck, as a server on loopback imitates it."""

from __future__ import annotations

import itertools
import json
from types import SimpleNamespace

import pytest

from argosy.drivers.containers.engine import client as engine_module
from argosy.drivers.containers.engine.client import Engine, EngineUnavailable
from argosy.drivers.volumes.paths import VolumeLocator

from .test_api_versions import Api, engine

__all__ = ["engine"]


@pytest.fixture(autouse=True)
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The pauses between queries. The clock advances by a second whenever it is read."""
    made: list[float] = []
    monkeypatch.setattr(
        engine_module, "time", SimpleNamespace(monotonic=itertools.count(1).__next__, sleep=made.append)
    )
    return made


def test_work_on_a_volume_outwaits_a_short_silence_only(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    statuses = iter([503, 503, 200])

    def answer(api: Api) -> None:
        status = next(statuses, 503) if "/volumes/" in api.path else 200
        api._answer(status, ApiVersion=api.version, Mountpoint="/data", Driver="local", message="")

    monkeypatch.setattr(Api, "do_GET", answer)
    assert VolumeLocator(engine, "/").path("data") == "/data"
    with pytest.raises(EngineUnavailable):
        VolumeLocator(engine, "/").path("data")


def test_nobody_waits_for_an_engine_that_is_not_installed(tmp_path, pauses: list[float]) -> None:
    with pytest.raises(EngineUnavailable):
        VolumeLocator(Engine(f"unix://{tmp_path}/none"), "/").path("data")
    assert not pauses


def test_a_repeated_line_of_a_pull_is_no_progress(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    def answer(api: Api) -> None:
        api.send_response(200)
        api.end_headers()
        for layer, size in [("a", 1), ("b", 1), ("a", 2), ("b", 1), ("a", 2)]:
            api.wfile.write(json.dumps({"id": layer, "progressDetail": {"current": size}}).encode() + b"\n")

    monkeypatch.setattr(Api, "do_POST", answer)
    engine.pull("web:1", None, lambda _: None)
    assert engine.pulled_at == 3
