"""The operator API of an agent: it answers commands about its own machine, and refers the rest to the voters."""

from __future__ import annotations

import logging
from typing import Any

from actors.agent.agent import Voters
from actors.operator.command import Command
from argosy_core.rules.records import ALIVE, MACHINES, key_of
from kernel.actor import handles
from kernel.errors import ArgosyError
from transport.router import FromClient

from .access import Principal
from .audit import about
from .control import Control

logger = logging.getLogger("argosy.control")

#: The verbs that an agent answers itself.
_HERE = frozenset({"version", "authority", "actor.tell", "actor.ask", "actor.kill"})
#: The verbs that it answers for any client of its transport.
_OPEN = frozenset({"version", "authority"})


class AskVoter(ArgosyError):
    """Only a voter can answer this; the text ends with the addresses of the voters."""

    code = "ask_voter"


class AgentControl(Control):
    """The control actor of a machine without a vote."""

    def on_start(self) -> None:
        """Mirror this machine's own record."""
        self.fleet.follow(MACHINES, key_of(MACHINES, self.host.machine))
        if self.host.ports.slots is not None:  # only then can it serve releases to others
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
        """Run a local user's command, and record it in this host's own log."""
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
