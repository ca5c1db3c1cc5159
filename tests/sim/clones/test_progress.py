"""A copy that takes a while shows how far it is."""

from __future__ import annotations

import pytest

from ..ports.volumes import SimVolumes
from ..rehearsals.theatre import container, theatre

__all__ = ["theatre"]


@pytest.mark.parametrize("command", [("clone", "trial"), ("deploy", "--pull", "--rehearse")])
def test_a_slow_copy_shows_its_bytes(theatre, monkeypatch, command):
    world = theatre.world
    theatre.write(web=container(more="Volume=files:/files\n"))
    theatre.app("deploy")
    theatre.fleet.data["m1"]["shop.files"] = bytes(4096)
    theatre.publish("2")
    call = SimVolumes.call

    def call_slowly(volumes, work, done):
        world.call_later(6.0, lambda: call(volumes, work, done))

    def slow_down(volumes, volume):
        monkeypatch.setattr(SimVolumes, "call", call_slowly)
        return measure(volumes, volume)

    measure = SimVolumes.measure
    monkeypatch.setattr(SimVolumes, "measure", slow_down)
    monkeypatch.setattr(SimVolumes, "fetched", lambda volumes, volume: 1024)
    assert "1K of 4K (shop.files)" in theatre.app(*command)
