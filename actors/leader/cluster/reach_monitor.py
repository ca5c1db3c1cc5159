"""The leader's actor that finds broken paths between machines, and stores them as evidence for the verdict.

Since it knows whom each voter reaches, it also makes the planned transfers of leadership. Other features only ask it to
:func:`step_down`, so that no two of them can pass the leadership back and forth.

See docs/decisions/failover.md#broken-paths.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from itertools import islice

import msgspec
from msgspec.structs import replace

from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.ingress.floating import FLOATING, PEERS_MAX
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.network.records import CONFIG, SUBNETS, Mode, NetworkConfig, SubnetRecord
from argosy_core.rules.reach import voters
from argosy_core.rules.reach.debounce import Pair
from argosy_core.rules.reach.ingresses import Ingresses, yielding
from argosy_core.rules.reach.records import INTACT, REACH, Reach
from argosy_core.rules.reach.tunnels import Tunnels, worse_ends
from argosy_core.rules.records import ALIVE, MACHINES, ORDERS, MachineRecord, key_of, name_in
from argosy_core.rules.steering.records import DNS_SETTINGS, ELECTION, STEERING
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item
from kernel.actor import Ref, handles
from kernel.defects import report_if_defect
from kernel.system import System
from metrics.sample import Sample
from transport.router import Router

from ...operator.command import Command
from ...operator.verbs.monitoring import trouble as trouble_verbs
from ...operator.verbs.traffic import ingress as ingress_verbs
from ...operator.verbs.traffic import network as network_verbs
from ...ports import Ports
from ...replica.messages import ReplicaStatus, Status, TransferLeadership
from ...replica.state import Replica
from ...replica.window import scan
from ..leader_actor import LeaderActor, Round
from ..scheduling.inventory import orders

logger = logging.getLogger("argosy.reach")

#: Seconds between two polls of the tunnels and of the ingresses.
_POLL_S = 5.0
#: Seconds between two looks for silent members.
_MEMBERS_POLL_S = 2.0
#: Seconds between two probes of the links between voters, while all members answer the leader and no link is suspect.
_LINKS_POLL_S = 4.0
_ANSWER_S = 2.0
#: Seconds that a voter has to probe the members.
_PROBES_S = 10.0
#: The most members that a voter probes for one request.
_MEMBERS_MAX = 20
#: Seconds before this host gives up leadership for a broken path again.
_HOLD_DOWN_S = 60.0


@dataclass(frozen=True, slots=True)
class _StepDown:
    is_forced: bool


def step_down(system: System, is_forced: bool = False) -> None:
    """Ask that this host passes the leadership on, if it has it. Repeat the request until it no longer leads.

    Unless it ``is_forced``, this happens only if the successor reaches every member that this host does.
    """
    if (monitor := system.find("reach")) is not None:
        monitor.tell(_StepDown(is_forced))


class ReachMonitor(LeaderActor):
    """Three tasks poll the voters, the tunnels and the ingresses, and rounds store what they have found."""

    PREFIXES = (REACH, MACHINES, ALIVE, ORDERS, STALLS, CONFIG, SUBNETS, SERVING, STEERING, FLOATING)

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        self._transferred_at = -math.inf
        self._links_probed_at = -math.inf
        self._is_stepping_down = False
        self._polled_term = 0
        self._adopt({})

    def _adopt(self, stored: Mapping[str, Reach]) -> None:
        """Begin with the findings of the previous leader."""
        self._partly_heard: dict[str, Reach] = {}
        self._better_leaders: set[str] = set()
        links = [(voter, peer) for voter, reach in stored.items() for peer in reach.broken_links if voter < peer]
        self._links = voters.Links([*links, *self._unheard_links(stored)])
        self._tunnels = Tunnels(
            (machine, peer) for machine, reach in stored.items() for peer in reach.broken_tunnels if machine < peer
        )
        self._ingresses = Ingresses(
            (machine, better) for machine, reach in stored.items() for better in reach.better_ingresses
        )

    def _unheard_links(self, stored: Mapping[str, Reach]) -> Iterator[Pair]:
        """Yield the links for which the previous leader may have stepped down, so that verdicts keep counting them."""
        unheard = {member: reach.unheard_by for member, reach in stored.items() if reach.unheard_by}
        for key, item in self.items(MACHINES).items() if unheard else ():
            machine = name_in(MACHINES, key)
            name = MachineRecord.load(item.value).name
            for member, names in unheard.items():
                if name in names:
                    yield min(member, machine), max(member, machine)

    def on_mirror_ready(self) -> None:
        """Begin a round."""
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Leave it to the next poll to begin a round."""

    def metrics(self) -> Iterator[Sample]:
        """Yield the number of broken links between voters, on the leader."""
        if self.active:
            yield Sample("argosy_raft_broken_links", len(self._links.confirmed))

    # -- storing the evidence --------------------------------------------------------------------

    async def reconcile(self) -> Round:
        """Keep the stored records equal to the findings. The first round of a term starts the polls."""
        stored = {name_in(REACH, key): Reach.load(item.value) for key, item in self.items(REACH).items()}
        if self._polled_term != self.term:
            self._polled_term = self.term
            self._adopt(stored)
            self.start_task(self._repeat(self._poll_voters, _MEMBERS_POLL_S))
            self.start_task(self._repeat(self._poll_tunnels, _POLL_S))
            self.start_task(self._repeat(self._poll_ingresses, _POLL_S))
        found = self._findings()
        steps = [commands.delete(key_of(REACH, machine)) for machine in stored if machine not in found]
        for machine, reach in found.items():
            if reach != stored.get(machine):
                steps.append(commands.put(key_of(REACH, machine), reach.dump()))
        return Round([([], steps[:TXN_OPERATIONS_MAX])] if steps else [])

    def _findings(self) -> dict[str, Reach]:
        broken = self._tunnels.broken()
        names = {machine: record.name for machine in broken if (record := self._record(machine)) is not None}
        avoided = worse_ends(broken)
        better = self._ingresses.better()
        links = self._links.peers()
        yielders = yielding(self._steered_ingresses(), better)
        return {
            machine: replace(
                self._partly_heard.get(machine, INTACT),
                broken_tunnels={peer: names.get(peer, peer) for peer in broken.get(machine, ())},
                is_avoided=machine in avoided,
                better_ingresses=tuple(better.get(machine, ())),
                yields_address=machine in yielders,
                broken_links=tuple(links.get(machine, ())),
            )
            for machine in sorted({*self._partly_heard, *broken, *better, *links})
        }

    # -- polling ---------------------------------------------------------------------------------

    async def _repeat(self, poll: Callable[[], Awaitable[None]], pause_s: float) -> None:
        term = self.term
        await self.sleep(pause_s)
        while self._leads_in(term):
            if self.is_mirrored and not self._is_alone():
                await poll()
                self.wake()
            await self.until_next_poll(pause_s)

    def _is_alone(self) -> bool:
        """Return whether there is no path to examine, and no finding to withdraw."""
        replica = self.raft_ref.view
        is_only_member = isinstance(replica, Replica) and len(replica.raft.config.everyone) == 1
        return is_only_member and len(self.items(MACHINES)) == 1 and not self.items(REACH)

    def _leads_in(self, term: int) -> bool:
        return self.active and self.term == term

    async def _ask_each[T](self, questions: Mapping[str, Command], kind: type[T], seconds: float) -> dict[str, T]:
        """Return the valid answers by machine, or none if the term has ended meanwhile."""
        term = self.term
        requests = [(self._control_of(machine), command) for machine, command in questions.items()]
        answers = await self.ask_all(requests, seconds) if requests else []
        valid = {}
        for machine, answer in zip(questions, answers, strict=True):
            with suppress(msgspec.ValidationError):  # It is an error, or nonsense from an agent.
                valid[machine] = msgspec.convert(answer, kind)
        return valid if self._leads_in(term) else {}

    def _control_of(self, machine: str) -> object:
        return self.system.find("control") if machine == self._machine else self._router.ref(machine, "control")

    def _record(self, machine: str) -> MachineRecord | None:
        item = self.items(MACHINES).get(key_of(MACHINES, machine))
        return MachineRecord.load(item.value) if item is not None else None

    def _working(self, machine: str) -> MachineRecord | None:
        """Return the record of a machine that renews its lease, and is not shutting down."""
        if key_of(ALIVE, machine) not in self.items(ALIVE) or key_of(STALLS, machine) in self.items(STALLS):
            return None
        record = self._record(machine)
        return record if record is not None and not record.shuts_down else None

    # -- voters ----------------------------------------------------------------------------------

    async def _status(self) -> ReplicaStatus | None:
        try:
            status: ReplicaStatus = await self.ask(self.raft_ref, Status(), _ANSWER_S)
        except Exception as error:  # The replica is busy or restarting.
            report_if_defect(error)
            return None
        return status

    async def _poll_voters(self) -> None:
        status = await self._status()
        if status is None:
            return
        heard = {*status.active, self._machine}
        members = [*status.voters, *sorted(status.learners, key=heard.__contains__)][:_MEMBERS_MAX]
        unheard: voters.Unheard = {}
        if not heard.issuperset(members):
            unheard = await self._probe(status, members)
            self._links.note(status.voters, unheard)
        elif self._links.is_in_doubt or self.now() >= self._links_probed_at + _LINKS_POLL_S:
            self._links_probed_at = self.now()
            has_links = len(status.voters) > 2 and not status.external  # The leader is one end of any other link.
            self._links.note(status.voters, await self._probe(status, status.voters) if has_links else {})
        self._partly_heard = {
            member: Reach(
                heard_by=tuple(sorted(map(status.name_of, witnesses))),
                unheard_by=tuple(sorted(status.name_of(voter) for voter in unheard if member in unheard[voter])),
            )
            for member, witnesses in voters.witnesses(self._machine, unheard).items()
        }
        before = self._better_leaders
        self._better_leaders = voters.better_leaders(self._machine, unheard)
        successor = min(filter(self._can_lead, before & self._better_leaders), default="")
        if successor and self.now() >= self._transferred_at + _HOLD_DOWN_S:
            self._transferred_at = self.now()
            missed = ", ".join(map(status.name_of, self._partly_heard))
            logger.warning("no path to %s: transferring leadership to %s", missed, status.name_of(successor))
            self.raft_ref.tell(TransferLeadership(successor))

    async def _probe(self, status: ReplicaStatus, members: list[str]) -> voters.Unheard:
        """Ask the voters that answer which members they do not reach, if there is another voter to ask."""
        asked = [voter for voter in status.voters if voter in status.active or voter == self._machine]
        if len(asked) < 2:
            return {}
        question = trouble_verbs.PROBE_HERE(machines=tuple(members))
        return await self._ask_each(dict.fromkeys(asked, question), set[str], _PROBES_S)

    @handles(_StepDown)
    async def _on_step_down(self, message: _StepDown) -> None:
        """Probe afresh, because the stored evidence lags behind a link that has just broken."""
        if self._is_stepping_down or not self.active:
            return
        self._is_stepping_down = True
        try:
            status = await self._status()
            if status is None:
                return
            unheard = await self._probe(status, [self._machine, *status.active][:_MEMBERS_MAX])
            successors = sorted(filter(self._can_lead, voters.successors(self._machine, unheard)))
            if successors or message.is_forced:
                successor = max(successors, key=lambda voter: status.match.get(voter, 0), default="")
                self.raft_ref.tell(TransferLeadership(successor))
        finally:
            self._is_stepping_down = False

    def _can_lead(self, voter: str) -> bool:
        """A voter that is about to reboot would have to pass the leadership on again."""
        record = self._working(voter)
        is_updating = orders(self.items(ORDERS).get(key_of(ORDERS, voter))).is_updating
        return record is not None and not record.cannot_write and not is_updating

    # -- tunnels ---------------------------------------------------------------------------------

    async def _poll_tunnels(self) -> None:
        config = self.items(CONFIG).get(CONFIG)
        if config is None or NetworkConfig.load(config.value).mode is not Mode.WIREGUARD:
            self._tunnels = Tunnels()
            return
        machines = [name_in(SUBNETS, key) for key in scan(self.items(SUBNETS))]
        groups = self._tunnels.next_groups(machines, cache(self._has_tunnels))
        owners = {}
        questions = {}
        for group in groups:
            subnets = {self._subnet(machine): machine for machine in group}
            owners.update(subnets)
            if len(group) > 1:
                questions.update(dict.fromkeys(group, network_verbs.TUNNELS_HERE(subnets=tuple(subnets))))
        answers = await self._ask_each(questions, network_verbs.TUNNELS_HERE.answer, _ANSWER_S)
        received = {
            (receiver, sender): counts[subnet]
            for receiver, counts in answers.items()
            for subnet, sender in owners.items()
            if subnet in counts
        }
        self._tunnels.observe(groups, received)

    def _has_tunnels(self, machine: str) -> bool:
        record = self._working(machine)
        return record is not None and record.manages_network

    def _subnet(self, machine: str) -> str:
        return SubnetRecord.load(self.items(SUBNETS)[key_of(SUBNETS, machine)].value).subnet

    # -- ingresses -------------------------------------------------------------------------------

    async def _poll_ingresses(self) -> None:
        serving = self._steered_ingresses()
        asked = serving if len(serving) > 1 else []
        answers = await self._ask_each(dict.fromkeys(asked, ingress_verbs.COUNT_HERE()), dict[str, int], _ANSWER_S)
        routes = {machine: {route for route in counts if counts[route]} for machine, counts in answers.items()}
        self._ingresses.observe(serving, routes)

    def _steered_ingresses(self) -> list[str]:
        """Return the machines among which a floating address or DNS records choose."""
        steering = self.items(STEERING)
        if ELECTION not in steering and DNS_SETTINGS not in steering and FLOATING not in self.items(FLOATING):
            return []
        return [name_in(SERVING, key) for key in islice(scan(self.items(SERVING)), PEERS_MAX)]
