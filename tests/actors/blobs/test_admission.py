"""A holder sends pieces to a limited number of agents at a time."""

from __future__ import annotations

from unittest.mock import Mock

from actors.blobs.admission import SENDS_MAX, Admission
from kernel.actor import Actor
from kernel.errors import Failed

from ...kernel.world import Simulated


def test_requests_wait_in_order_for_busy_links_until_their_askers_give_up() -> None:
    sending: list[int] = []
    refused: list[int] = []

    class Holder(Actor):
        def on_start(self) -> None:
            admission = Admission(self, Mock(busy_bulk_links=lambda: len(sending)))
            for agent in range(3 * SENDS_MAX):
                self.start_task(self._serve(admission, agent))

        async def _serve(self, admission: Admission, agent: int) -> None:
            try:
                await admission.enter(patience_s=3)
            except Failed:
                refused.append(agent)
                return
            await self.sleep(0.1)
            sending.append(agent)
            admission.leave()

    simulated = Simulated()
    with simulated.world as world:
        simulated.system.spawn(Holder, name="holder")
        world.run(1)
        assert sorted(sending) == list(range(SENDS_MAX))
        sending.clear()
        world.run(3)
        assert sorted(sending) == list(range(SENDS_MAX, 2 * SENDS_MAX))
        assert len(refused) == SENDS_MAX
