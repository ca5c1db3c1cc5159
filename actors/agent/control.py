"""What an operator may ask of a machine without a vote: what happens on it; the rest is for the voters."""

from __future__ import annotations

import logging
from typing import Any

from fleet.records import ALIVE, MACHINES, key_of
from kernel.actor import handles
from kernel.errors import ArgosyError
from transport.router import FromClient

from ..operator.access import Principal
from ..operator.audit import about
from ..operator.command import Command
from ..operator.control import Control
from .agent import Voters

logger = logging.getLogger("argosy.control")

#: What a machine answers for itself.
_HERE = frozenset({"version", "authority", "actor.tell", "actor.ask", "actor.kill"})
#: What it answers to everybody who reaches its transport.
_OPEN = frozenset({"version", "authority"})


class AskVoter(ArgosyError):
    """Only a voter can answer this; the text ends with the addresses of the voters."""

    code = "ask_voter"


class AgentControl(Control):
    """See the module docstring."""

    def on_start(self) -> None:
        """Know this machine's own record."""
        self.fleet.follow(MACHINES, key_of(MACHINES, self.host.machine))
        if self.host.ports.slots is not None:  # only then it has pieces of releases for others
            self.fleet.follow(ALIVE)

    def knows_agent(self, agent: str) -> bool:
        """Whether a machine holds its lease: one that was removed cannot renew it."""
        return self.fleet.is_alive(agent)

    @handles(FromClient)
    async def _from_client(self, message: FromClient) -> Any:
        """Only voters know what each client may do."""
        command = message.message
        if isinstance(command, Command) and command.verb in _OPEN:
            return await self._on_command(command)
        raise self._ask_voter()

    async def _execute(self, who: Principal, command: Command) -> Any:
        """A user of this machine controls this machine; its own log says so."""
        definition, arguments = self._read(command)
        if definition.logs(arguments):
            logger.info("%s of %s: %s %s", who.name, who.address, command.verb, about(command))
        return await self._on_command(command)

    @handles(Command)
    async def _on_command(self, command: Command) -> Any:
        is_here = command.verb.startswith("host.") or command.verb in _HERE
        if is_here or (command.verb == "actor.list" and command.args.get("here")):
            return await super()._on_command(command)
        raise self._ask_voter()

    def _ask_voter(self) -> AskVoter:
        known: Voters = self.raft_ref.view
        voters = ", ".join(sorted(known.addresses.values()))
        return AskVoter(f"machine {self._name()} has no vote and no copy of the store; ask: {voters}")
