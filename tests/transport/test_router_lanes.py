"""Large frames take the bulk lane, so that no renewal of a lease waits behind them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kernel.sim import SimNet
from transport.router import BULK, CONTROL, LARGE_BYTES, Router

from .test_router import Echo, Two

LARGE = bytes(LARGE_BYTES)


class Lanes(Two):
    """Notes the lanes of large frames. The machine m1 is like an agent: only it can open the bulk link."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__()
        self.used: list[int] = []
        self.has_bulk_link = False
        self.one.system.spawn(Echo, [], name="control")
        send = SimNet.send

        def send_on_lane(net: SimNet, machine: str, lane: int, frame: bytes) -> bool:
            self.has_bulk_link |= (machine, lane) == ("m2", BULK)
            if lane == BULK and not self.has_bulk_link:
                return False
            if len(frame) > LARGE_BYTES:
                self.used.append(lane)
            return send(net, machine, lane, frame)

        monkeypatch.setattr(SimNet, "send", send_on_lane)

    def fetch(self) -> None:
        self.world.call_later(1, lambda: self.promise.reply(LARGE))
        assert self.ref.ask("wait", block=True, timeout=5) == LARGE


@pytest.fixture
def lanes(monkeypatch: pytest.MonkeyPatch) -> Iterator[Lanes]:
    made = Lanes(monkeypatch)
    with made.world:
        yield made


def test_the_first_large_answer_has_the_bulk_link_opened(lanes: Lanes) -> None:
    lanes.ref.ask("small", block=True, timeout=5)
    assert not lanes.has_bulk_link
    lanes.fetch()
    assert lanes.used == [BULK]


def test_a_large_command_takes_the_bulk_lane(lanes: Lanes) -> None:
    assert lanes.two.router.ref("m1", "control").ask(LARGE, block=True, timeout=5) == LARGE
    assert lanes.used == [BULK, BULK]


def test_an_earlier_version_gets_its_answer_on_the_control_lane(lanes: Lanes) -> None:
    class Earlier(Router):
        def _opens_bulk_link(self, sender: str, number: int) -> bool:
            return False

    net = lanes.machines[0].net
    assert net is not None
    lanes.ref = Earlier(lanes.one.system, net, lanes.one.router._dispatcher, "m1").ref("m2", "echo")
    lanes.fetch()
    assert lanes.used == [CONTROL]


def test_the_answer_to_thousands_of_renewals_stays_on_the_control_lane(lanes: Lanes) -> None:
    lanes.two.system.spawn(Echo, [], name="raft")
    ttls = {str(10**15 + lease): 30_000 for lease in range(2_000)}
    assert lanes.one.router.ref("m2", "raft").ask(ttls, block=True, timeout=5) == ttls
    assert lanes.used == [CONTROL, CONTROL]
