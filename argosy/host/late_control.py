"""Stands at the path ``control`` where only the store runs, and loads the commands of operators when they are needed.

Importing them takes longer than all the rest of the start, and many members never get one.
"""

from __future__ import annotations

import asyncio
from importlib import import_module

from actors.replica.messages import LeaderChanged
from kernel.actor import Actor, Ref, handles
from transport.router import Router

from .store_actors import Environment
from .version import VERSION
lazy from .host_actors import start_control

#: The name of the actor that executes the commands.
_COMMANDS = "commands"
#: Seconds for which an answer is awaited. Each caller has its own, shorter limit.
_ANSWER_S = 7 * 86_400.0


class LateControl(Actor):
    """Passes every message on to the real control actor, which it starts first if necessary."""

    def __init__(self, environment: Environment, machine: str, raft_ref: Ref, router: Router) -> None:
        super().__init__()
        self._environment = environment
        self._machine = machine
        self._raft_ref = raft_ref
        self._router = router
        self._import: asyncio.Future[object] | None = None

    def on_start(self) -> None:
        """Wait for the replica's configuration."""
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    async def _on_leader(self, _: LeaderChanged) -> None:
        """Load the commands early if there are other members. One that starts asks them, and waits only a second."""
        if len(self._raft_ref.view.raft.config.everyone) > 1:
            await self._control()

    async def on_receive(self, message: object) -> object:
        """Reply with the answer of the real control actor."""
        return await self.ask(await self._control(), message, _ANSWER_S)

    async def _control(self) -> Ref:
        """Return the real control actor. Its modules are imported on a thread, so that the store goes on serving."""
        if self.system.find(_COMMANDS) is None:
            if self._import is None:
                self._import = asyncio.get_running_loop().run_in_executor(
                    None, import_module, "argosy.host.host_actors"
                )
            running = self._import
            await self.outcome(lambda done: running.add_done_callback(lambda _: done(None, running.exception())))
        return self.system.find(_COMMANDS) or self._start_control()

    def _start_control(self) -> Ref:
        arguments = self._environment, self._machine, VERSION, self._raft_ref, self._router, self.system
        return start_control(*arguments, name=_COMMANDS)
