"""The leader's actor that chooses the holder of the floating address, and has the provider move it there.

A choice is committed before it is carried out, and a quorum confirms it again before each request to move.  A
provider cannot reject the late request of a former leader, so the address is also read regularly, and corrected.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from argosy_core.rules.ingress.proxy import Done
from argosy_core.rules.steering import election as rules
from argosy_core.rules.steering.ports import Account, Assignment, Obstacle, RateLimited, Server, SteeringError
from argosy_core.rules.steering.records import (
    ELECTION,
    HOLDER,
    STEERING,
    TOKEN_SECRET,
    TOUR,
    TOUR_SILENCE_S,
    Election,
    Holder,
    Provider,
    Tour,
)
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from kernel.errors import ExpectedError
from kernel.util.backoff import Backoff

from ..leader.leader_actor import Round
from ..operator.verbs.traffic import steering as steering_verbs
from ..operator.verbs.traffic.steering import CommandFailure
from ..replica.messages import Query
from .steering import FAILURES_REPORTED, READ_S, SteeringActor, read_secret

logger = logging.getLogger("argosy.steering")

#: Seconds between two looks at the address: during a move, soon after a change in the cluster, and otherwise.
_MOVING_S = 1.0
_ALERT_S = 5.0
_IDLE_S = 20.0
#: Seconds after a change for which the late request of a former leader is likely.
_LATE_S = 120.0
#: Seconds after which an action that has not finished is no longer awaited.
_ACTION_S = 120.0
#: The longest pause after a failure, and the pause after credentials were rejected, in seconds.
_RETRY_S_MAX = 15.0
_DENIED_S = 60.0
#: Seconds until the servers are listed again, and the same if a machine has not answered or has a problem.
_SURVEY_S = 600.0
_SURVEY_RETRY_S = 30.0
#: Seconds for which a machine is passed over once several moves to it have failed.
_AVOIDED_S = 300.0
#: After a burst, requests keep this distance in seconds, which is half of Hetzner's limit of 3,600 an hour.
_REQUEST_GAP_S = 2.0
_REQUEST_BURST = 20


class _Superseded(ExpectedError):
    """The leader, the settings or the choice have changed."""


@dataclass(slots=True)
class _Plan:
    """A committed choice.  Any change of the healthy machines begins a new plan."""

    election: Election
    chosen: str
    names: dict[str, str]  # of the healthy machines, by id
    began: float
    token: str = field(default="", repr=False)
    failures: int = 0
    refusals: int = 0
    has_surveyed: bool = False
    has_repeated: bool = False  # the command has run after every earlier one must have ended


class AddressKeeper(SteeringActor):
    """Rounds choose the holder and store what is known; a task carries out the current plan."""

    PREFIXES = (STEERING,)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._next_request_at = -math.inf
        self._tour_seen = (0, 0.0)  # its revision, and since when
        self._reset(0, Holder())

    def _reset(self, revision: int, holder: Holder) -> None:
        self._revision = revision  # of the election
        self._holder = holder  # ahead of the store by at most one round
        self._plan: _Plan | None = None
        self._action = ("", 0.0)  # the move that is in progress, and until when it is awaited
        self._avoided: dict[str, float] = {}
        self._reasons: dict[str, str] = {}  # why machines cannot hold the address, in their own words
        self._survey_at = -math.inf

    def on_lead(self) -> None:
        """Forget the previous term."""
        self._tour_seen = (0, 0.0)
        self._reset(0, Holder())

    @property
    def is_busy(self) -> bool:
        """Whether the cluster chooses a holder."""
        return ELECTION in self.items(STEERING)

    async def reconcile(self) -> Round:
        """Store the choice, and once it is stored, have it carried out."""
        items = self.items(STEERING)
        item = items.get(ELECTION)
        stored = items.get(HOLDER)
        if item is None or stored is None or (election := Election.load(item.value)).cluster != self._cluster:
            self._reset(0, Holder())
            return Round()
        if item.mod != self._revision:
            self._reset(item.mod, Holder.load(stored.value))
        candidates = self._candidates()
        wish, steps = self._follow_tour(items.get(TOUR))
        able = {machine: candidate for machine, candidate in candidates.items() if self._holder.servers.get(machine)}
        avoided = [machine for machine, until in self._avoided.items() if until > self.now()]
        self._choose(rules.choose(self._holder, able, avoided, wish))
        if self._holder.dump() != stored.value:
            steps.append(commands.put(HOLDER, self._holder.dump()))
        if steps:
            guards = [commands.modified_at(key, items[key].mod if key in items else 0) for key in (ELECTION, TOUR)]
            return Round([(guards, steps)])
        names = {machine: candidate.name for machine, candidate in candidates.items()}
        if self._plan is None or self._plan.names != names:
            self._plan = _Plan(election, self._holder.chosen, names, self.now())
            if not all(map(self._holder.servers.get, names)):
                self._survey_at = -math.inf
            self.start_task(self._carry_out(self._plan))
        if not all(map(self._is_member, self._holder.servers)):  # the server of a removed machine is foreign
            self._survey_at = -math.inf
        return Round(again_s=1.0 if TOUR in items else math.inf)

    def _follow_tour(self, item: Item | None) -> tuple[str, list[Operation]]:
        """The machine that a test asks for, and the step that ends a test which is over or abandoned."""
        if item is None:
            return "", []
        if self._tour_seen[0] != item.mod:
            self._tour_seen = (item.mod, self.now())
        tour = Tour.load(item.value)
        if tour.machine and self.now() < self._tour_seen[1] + TOUR_SILENCE_S:
            return tour.machine, []
        return tour.origin, [commands.delete(TOUR)]

    def _choose(self, machine: str) -> None:
        holder = self._holder
        if machine != holder.chosen:
            # If the choice returns to the last holder, the move away from it may have happened all the same.
            arrived = "" if machine == holder.arrived else holder.arrived
            self._holder = replace(holder, chosen=machine, arrived=arrived)
            self._plan = None

    # -- carrying out a plan ----------------------------------------------------------------------

    def _note(self, plan: _Plan, **facts: Any) -> None:
        if plan is not self._plan:
            raise _Superseded
        if (holder := replace(self._holder, **facts)) != self._holder:
            if holder.problem and holder.problem != self._holder.problem:
                logger.warning("floating address: %s", holder.problem)
            if holder.arrived != self._holder.arrived and holder.arrived in plan.names:
                logger.info("the floating address is on %s", plan.names[holder.arrived])
            self._holder = holder
            self.wake()

    async def _carry_out(self, plan: _Plan) -> None:
        step = self._step_by_command if plan.election.provider is Provider.COMMAND else self._step_at_provider
        while plan is self._plan:
            try:
                pause = await step(plan)
            except SteeringError as error:
                pause = self._fail(plan, error)
            except Exception as error:  # the plan is superseded, or there is no quorum
                report_if_defect(error)
                logger.debug("the floating address is left as it is: %r", error)
                pause = _MOVING_S
            await self.sleep(pause)

    def _fail(self, plan: _Plan, error: SteeringError) -> float:
        """Note a failure, and return the pause before the next attempt."""
        if plan is not self._plan:
            return 0.0
        plan.failures += 1
        if error.cause is not Obstacle.UNAVAILABLE or plan.failures >= FAILURES_REPORTED:
            self._note(plan, problem=str(error))
        if error.cause is Obstacle.REFUSED:
            self._action = ("", 0.0)
            self._count_refusal(plan)
        return _DENIED_S if error.cause is Obstacle.DENIED else Backoff(1.0, _RETRY_S_MAX).after(plan.failures - 1)

    def _count_refusal(self, plan: _Plan) -> None:
        """Pass the chosen machine over once several moves to it have failed."""
        plan.refusals += 1
        if plan is not self._plan or plan.refusals < FAILURES_REPORTED or not self._holder.is_moving:
            return
        if plan.refusals >= 2 * FAILURES_REPORTED and self._avoided:
            # All machines have failed.  The one that did so first may be free by now.
            del self._avoided[min(self._avoided, key=self._avoided.__getitem__)]
        self._avoided[plan.chosen] = self.now() + _AVOIDED_S
        self.wake()

    def _succeed(self, plan: _Plan) -> None:
        plan.failures = plan.refusals = 0
        self._note(plan, problem=rules.lack_of_servers(self._holder, plan.names, self._reasons))

    async def _confirm(self, plan: _Plan) -> None:
        """Raise unless a quorum confirms that the plan is still the cluster's."""
        query = Query(lambda store: (store.live.get(ELECTION), store.live.get(HOLDER)), linearizable=True)
        election, holder = await self.ask(self.raft_ref, query, READ_S)
        is_stored = election is not None and election.mod == self._revision and holder is not None
        if plan is not self._plan or not is_stored or Holder.load(holder.value).chosen != plan.chosen:
            raise _Superseded

    async def _request(self, plan: _Plan, begin: Callable[[Done], None], is_change: bool = False) -> Any:
        earliest = self.now() - _REQUEST_BURST * _REQUEST_GAP_S
        self._next_request_at = max(self._next_request_at, earliest) + _REQUEST_GAP_S
        if self._next_request_at > self.now():
            await self.sleep(self._next_request_at - self.now())
        if is_change:
            await self._confirm(plan)
        if plan is not self._plan:
            raise _Superseded
        return await self.outcome(begin)

    async def _step_at_provider(self, plan: _Plan) -> float:
        """Read before writing, and move one address at a time.  Returns the pause before the next step."""
        plan.token = plan.token or (await read_secret(self, TOKEN_SECRET)).decode()
        account = Account(plan.election, plan.token)
        api = self._providers
        action, awaited_until = self._action
        if self.now() < awaited_until:
            if not await self._request(plan, partial(api.has_finished, account, action)):
                return _MOVING_S
            self._note(plan)
            self._action = ("", 0.0)
        found: list[Assignment] = await self._request(plan, partial(api.assignments, account))
        if rules.foreign(self._holder, found):
            if not plan.has_surveyed:  # it may be the server of a new machine
                await self._survey(plan, account, found)
            self._note(plan, arrived=rules.location(self._holder, found))
            rules.refuse_foreign(self._holder, found)
        if any(assignment.is_locked for assignment in found):
            raise SteeringError(Obstacle.UNAVAILABLE, "the provider has locked the address for another move")
        self._note(plan, arrived=rules.location(self._holder, found), released_by=rules.servers_with(found))
        server = self._holder.servers.get(plan.chosen)
        if server and (astray := [assignment for assignment in found if assignment.server != server]):
            action = await self._assign(plan, account, astray[0], server)
            self._note(plan)
            self._action = (action, self.now() + _ACTION_S)
            return _MOVING_S
        if self.now() >= self._survey_at:
            await self._survey(plan, account, found)
        self._succeed(plan)
        return _ALERT_S if self.now() < plan.began + _LATE_S else _IDLE_S

    async def _assign(self, plan: _Plan, account: Account, assignment: Assignment, server: str) -> str:
        """Begin a move.  The provider has just answered a read, so a failure may be that server's, such as a lock."""
        try:
            begin = partial(self._providers.assign, account, assignment, server)
            return str(await self._request(plan, begin, is_change=True))
        except SteeringError as error:
            if error.cause is Obstacle.UNAVAILABLE and not isinstance(error, RateLimited):
                self._count_refusal(plan)
            raise

    async def _survey(self, plan: _Plan, account: Account | None, found: Sequence[Assignment] = ()) -> None:
        """Find the server of each healthy machine.  Without a provider's account, a machine stands for itself."""
        inspections = await self._inspect(plan.names, plan.election)
        listed: list[Server] = []
        if account is not None:
            listed = await self._request(plan, partial(self._providers.servers, account))
        servers = {machine: server for machine, server in self._holder.servers.items() if self._is_member(machine)}
        for machine, inspection in inspections.items():
            if inspection.problem:
                servers[machine] = ""
            else:
                servers[machine] = machine if account is None else rules.server_of(inspection.addresses, listed, found)
        self._note(plan, servers=servers)
        plan.has_surveyed = True
        self._reasons = {machine: own.problem for machine, own in inspections.items() if own.problem}
        is_complete = len(inspections) == len(plan.names) and not self._reasons
        self._survey_at = self.now() + (_SURVEY_S if is_complete else _SURVEY_RETRY_S)

    async def _step_by_command(self, plan: _Plan) -> float:
        """A command's effect cannot be read, so it is repeated once that of any former holder must have ended."""
        is_late_enough = self.now() >= plan.began + plan.election.command_s + _ALERT_S
        is_due = self._holder.is_moving or plan.failures or (is_late_enough and not plan.has_repeated)
        if plan.chosen and is_due:
            await self._run_command(plan)
            plan.has_repeated = is_late_enough
            self._note(plan, arrived=plan.chosen)
        if self.now() >= self._survey_at:
            await self._survey(plan, None)
        self._succeed(plan)
        return _ALERT_S

    async def _run_command(self, plan: _Plan) -> None:
        election = plan.election
        name = plan.names[plan.chosen]
        secret = await read_secret(self, election.secret) if election.secret else b""
        await self._confirm(plan)
        command = steering_verbs.RUN_COMMAND_HERE(secret)
        try:
            answer = await self.ask(self._control_of(plan.chosen), command, election.command_s + 2 * READ_S)
            failure = msgspec.convert(answer, CommandFailure | None)
        except Exception as error:
            report_if_defect(error)
            raise SteeringError(Obstacle.UNAVAILABLE, f"{name} has not run --floating-command: {error}") from None
        if failure is not None:
            raise SteeringError(failure.cause, f"on {name}, {failure.text}")
