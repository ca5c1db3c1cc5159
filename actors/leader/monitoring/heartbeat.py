"""Calls the heartbeat URL, on the Raft leader.  It writes nothing to the store."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar

from argosy_core.rules.notify.heartbeat import BEAT_S, HEARTBEAT, Heartbeat, HeartbeatStatus, State
from argosy_core.rules.notify.port import Outcome, Sender
from argosy_core.store.store import Item
from kernel.actor import handles
from kernel.defects import report_if_defect
from kernel.errors import Missing

from ...notify_urls import read_heartbeat_url
from ...ports import Ports
from ..leader_actor import LeaderActor, Round
from .notifier import POLL_S, CheckNotifier

logger = logging.getLogger("argosy.notify")

#: Seconds that the notifier has to say whether it works.
ANSWER_S = 5.0


@dataclass(frozen=True, slots=True)
class ShowHeartbeat:
    """Request the :class:`HeartbeatStatus`.  Only the leader knows it."""


class HeartbeatCaller(LeaderActor):
    """Calls the URL while this host leads, a quorum confirms that, and the notifier works."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (HEARTBEAT,)

    def __init__(self, cluster: str, sender: Sender, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._cluster = cluster
        self._sender = sender
        self._status = HeartbeatStatus(State.UNTRIED)

    def on_lead(self) -> None:
        """Forget the results of the previous term."""
        self._status = HeartbeatStatus(State.UNTRIED)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Forget the results of the previous URL, and call the new one."""
        self._status = HeartbeatStatus(State.UNTRIED)
        self.wake()

    @handles(ShowHeartbeat)
    def _on_show(self, _: ShowHeartbeat) -> HeartbeatStatus:
        return self._status

    async def reconcile(self) -> Round:
        """Call the URL once, if this cluster may."""
        item = self.items(HEARTBEAT).get(HEARTBEAT)
        if item is None:
            self._note(State.OFF)
            return Round()
        if Heartbeat.load(item.value).cluster != self._cluster:
            self._note(State.UNCONFIRMED, "this cluster is a copy of another one, whose failure its calls would hide")
            return Round()
        began = self.now()
        if (url := await self._url_if_healthy()) is None:
            return Round(again_s=POLL_S)
        outcome: Outcome = await self.outcome(partial(self._sender.ping, url))
        self._note(State.FAILING if outcome.error else State.OK, outcome.error)
        return Round(again_s=began + BEAT_S - self.now())

    async def _url_if_healthy(self) -> str | None:
        """Return the URL, or note why it must not be called now."""
        try:
            defect: str | None = await self.ask(self.system.find("notifier"), CheckNotifier(), ANSWER_S)
            if defect:
                self._note(State.WITHHELD, defect)
            elif defect is not None:
                return await read_heartbeat_url(self)  # This read is linearizable, so it proves the quorum.
        except Missing as error:
            self._note(State.FAILING, str(error))
        except Exception as error:
            report_if_defect(error)
            self._note(State.WITHHELD, f"the notifier or the store does not answer: {error}")
        return None

    def _note(self, state: State, reason: str = "") -> None:
        if reason and state is not self._status.state:
            logger.warning("the monitor gets no heartbeat: %s", reason)
        last_success_at = self._ports.clock.wall() if state is State.OK else self._status.last_success_at
        self._status = HeartbeatStatus(state, reason, last_success_at)
