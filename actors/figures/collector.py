"""The actor of a voter that receives the current figures of all machines, and keeps them in memory only."""

from __future__ import annotations

import msgspec

from argosy_core.rules.figures.board import Board, Report, interval_s
from argosy_core.rules.records import AGENTS
from kernel.actor import Ref, handles
from kernel.errors import BadRequest
from kernel.ports.protocols import Clock
from transport.router import FromAgent

from ..agent.errors import UnknownAgent
from ..agent.own_keys import is_known
from ..operator.command import Command
from ..store_client import StoreClient

#: The path of the actor.
COLLECTOR = "figures"
#: Reports travel as commands, which hosts of every version can decode and refuse.
REPORT = "figures.report"
#: Seconds between two searches for the reports of machines that have fallen silent.
EXPIRE_S = 60.0


class FigureCollector(StoreClient):
    """Shows a :class:`Board`, and answers each report with the seconds after which it wants the next."""

    def __init__(self, clock: Clock, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._clock = clock
        self._board = Board(self.now)
        self.show(self._board)

    def on_start(self) -> None:
        """Follow the size of the fleet."""
        self._agents = self.mirror(AGENTS, may_start_stale=True)
        self.every(EXPIRE_S, self._board.expire)

    @handles(FromAgent)
    def _from_agent(self, message: FromAgent) -> float:
        if not is_known(self.raft_ref, message.agent):
            raise UnknownAgent(f"machine {message.agent} is not an agent of this cluster")
        report = _read(message.message)
        if report.machine != message.agent:
            raise BadRequest("an agent reports only its own usage")
        return self._note(report)

    @handles(Command)
    def _from_member(self, message: Command) -> float:
        return self._note(_read(message))

    def _note(self, report: Report) -> float:
        interval = interval_s(len(self._agents.items))
        self._board.note(report, interval, self._clock.wall())
        return interval


def _read(message: object) -> Report:
    if not isinstance(message, Command) or message.verb != REPORT:
        raise BadRequest(f"this actor takes only {REPORT}")
    try:
        return msgspec.convert(message.args, Report, builtin_types=(bytes,))
    except msgspec.ValidationError as error:
        raise BadRequest(f"{REPORT}: {error}") from None
