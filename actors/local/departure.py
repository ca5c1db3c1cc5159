"""Stops the units of a machine that was removed from its cluster, and then ends the host process.

A machine is also rejected by a cluster that was restored from an older snapshot.  So the units stop only if a voter
shows the record of this machine's removal: see docs/decisions/hosts.md#a-removed-machine-stops-its-units.
"""

from __future__ import annotations

import logging
import signal
from dataclasses import dataclass
from typing import NamedTuple

from argosy_core.rules import workloads
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from kernel.actor import Actor, Ref, handles
from kernel.defects import report_if_defect
from transport.router import Router

from ..agent.messages import removal_request
from ..ports import Ports
from ..replica.membership import Rejected
from .shutdown import POLL_S, ShutDown
from .supervisors import supervisors_of

logger = logging.getLogger("argosy.machine")

#: Seconds that the voters have to show the record of the removal.
_ASK_S = 5.0
#: Seconds that all units together have to stop.
_STOP_S = 900.0
#: Seconds for units whose files are unknown: to stop before they are killed, and to end after that.
_UNKNOWN_STOP_S = 90.0
_KILL_S = 10.0
_REMEDY = "'apt remove argosy' or a reboot ends everything that Argosy has started here"


@dataclass(frozen=True, slots=True)
class StopLeftovers:
    """Ask to stop the units that have no supervisor.  Answer: :class:`Swept`."""

    with_storage: bool = False  # also its servers


class Swept(NamedTuple):
    """What has become of the units without a supervisor."""

    left: list[str]  # those that may still run
    was_any_running: bool


class Sweeper(Actor):
    """Stops units without knowing their files, so it needs no store."""

    def __init__(self, ports: Ports) -> None:
        super().__init__()
        self._ports = ports

    @handles(StopLeftovers)
    async def _on_stop_leftovers(self, message: StopLeftovers) -> Swept:
        return await self._stop_unsupervised(message.with_storage)

    async def _stop_unsupervised(self, with_storage: bool = False) -> Swept:
        """Stop what an earlier host process has left.

        A host that starts after the removal cannot read its placements, so these units have no supervisors.
        """
        runners = [runner for runner in (self._ports.processes, self._ports.containers) if runner is not None]
        spared = () if with_storage else STORAGE_UNITS
        found = [(runner, unit) for runner in runners for unit in runner.existing() if unit not in spared]
        leftovers = [_Leftover(self, runner, unit) for runner, unit in found if not supervisors_of(self.system, unit)]
        await self._await_end(leftovers, _UNKNOWN_STOP_S)
        for leftover in leftovers:
            leftover.send(signal.SIGKILL)
        await self._await_end(leftovers, _KILL_S)
        for leftover in leftovers:
            leftover.close()
        left = [leftover.unit for leftover in leftovers if not leftover.has_ended]
        return Swept(left, any(leftover.was_running for leftover in leftovers))

    async def _await_end(self, leftovers: list[_Leftover], seconds: float) -> None:
        deadline = self.now() + seconds
        while self.now() < deadline and not all(leftover.has_ended or leftover.is_lost for leftover in leftovers):
            await self.sleep(POLL_S)


class Departure(Sweeper):
    """Does nothing until the machine is rejected."""

    def __init__(self, machine: str, ports: Ports, router: Router, machine_ref: Ref) -> None:
        super().__init__(ports)
        self._machine = machine
        self._router = router
        self._machine_ref = machine_ref
        self._has_begun = False

    @handles(Rejected)
    async def _on_rejected(self, message: Rejected) -> None:
        if self._has_begun:
            return
        self._has_begun = True
        try:
            outcome = await self._leave(message.voters)
        except Exception as error:
            report_if_defect(error)
            outcome = f"its units could not be stopped ({str(error) or type(error).__name__}); {_REMEDY}"
        message.error.args = (f"{message.error}; {outcome}",)
        self.system.fatal(message.error)

    async def _leave(self, voters: tuple[str, ...]) -> str:
        """Return what has become of the units, for the host's last message."""
        request = removal_request(self._machine)
        answers = await self.ask_all([(self._router.ref(voter, "desk"), request) for voter in voters], _ASK_S)
        if not any(type(answer) is list and len(answer) == 3 and answer[1] for answer in answers):
            return f"no voter has a record of the removal, so its units keep running; {_REMEDY}"
        logger.warning("this machine was removed from the cluster: stopping its units")
        left, _ = await self._stop_unsupervised()
        left += await self.ask(self._machine_ref, ShutDown(_STOP_S, keeps_storage=True), 2 * _STOP_S)
        if left:
            return f"these units could not be stopped: {', '.join(sorted(left)[:20])}; {_REMEDY}"
        return f"its units are stopped and keep their data, but the network and any storage servers stay; {_REMEDY}"


class _Leftover:
    """A unit without a supervisor.  It is sent its stop signal as soon as it is found running."""

    def __init__(self, actor: Actor, runner: workloads.Runner, unit: str) -> None:
        self.unit = unit
        self.was_running = False
        self.has_ended = False
        self.is_lost = False
        # Without the lease, a handle with a fence would kill the unit before it can save its data.
        self._handle = runner.open(unit, False, actor.in_turn(self._on_event))

    def _on_event(self, event: workloads.Event) -> None:
        match event:
            case workloads.Hello(empty=False):
                self.was_running = True
                self.send(signal.SIGTERM)
            case workloads.Hello() | workloads.Empty() | workloads.Lost(gone=True):
                self.has_ended = True
            case workloads.Lost():
                self.is_lost = True

    def send(self, number: int) -> None:
        """Signal all processes of the unit, unless they have ended."""
        if not self.has_ended and not self.is_lost:
            self._handle.kill(number, True)

    def close(self) -> None:
        """Disconnect from the unit's shim or container."""
        self._handle.close()
