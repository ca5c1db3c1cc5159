"""What other actors ask of a machine's :class:`~actors.storage.server.StorageServer`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

import msgspec

from argosy_core.rules.network.ranges import bridge_address
from argosy_core.rules.network.records import SUBNETS, SubnetRecord
from argosy_core.rules.records import MachineRecord, key_of
from argosy_core.rules.storage.cluster import Distance, Member, Phase, StorageCluster
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.storage.membership import CLOCK_SKEW_S_MAX, ROUND_TRIP_S_MAX, Applicant
from argosy_core.rules.storage.server_port import Fitness, Survey
from argosy_core.store.store import Store
from kernel.defects import report_if_defect, suppress_and_report
from kernel.errors import Failed
from kernel.ports.protocols import Clock
from transport.router import Router

from ..operator.command import Command
from ..replica.messages import Query
from ..store_client import StoreClient

SERVER = "storage-server"
#: The requests of voters.
CLOCK = "storage.clock"
EXAMINE = "storage.examine"
TEND = "storage.tend"
ERASE = "storage.erase"
ROUND_TRIPS = "storage.round-trips"
#: Seconds that a machine has to answer.
ANSWER_S = 20.0
#: The best of so many round trips counts: a busy host is not a distant one.
PINGS_MAX = 20


@dataclass(frozen=True, slots=True)
class PrepareDaemon:
    """Ask: the variables of a daemon's unit, once it can start."""

    daemon: Daemon


@dataclass(frozen=True, slots=True)
class DaemonFound:
    """A daemon has outlived the previous host process."""


@dataclass(frozen=True, slots=True)
class DaemonEnded:
    """No process of a daemon is left."""

    daemon: Daemon


@dataclass(frozen=True, slots=True)
class Members:
    """The machines' servers, as an actor on the voter ``here`` reaches them."""

    actor: StoreClient
    router: Router
    clock: Clock
    here: str

    async def examine(self, machine: str, record: MachineRecord, device: str) -> Applicant:
        """What a machine offers; one that does not answer has that as its problem."""

        def address_in(store: Store) -> str:
            item = store.live.get(key_of(SUBNETS, machine))
            return bridge_address(SubnetRecord.load(item.value).subnet) if item is not None else ""

        address = await self.actor.ask(self.actor.raft_ref, Query(address_in), ANSWER_S)
        distance = (0.0, 0.0)
        try:
            distance = await self._distance(machine)
            fitness = Fitness.load(await self._ask(machine, EXAMINE, device=device))
        except Exception as error:  # it is cut off, or its host is restarting
            report_if_defect(error)
            fitness = Fitness((f"it could not be examined: {error}",))
        return Applicant(machine, record.name, address, record.memory, fitness, *distance)

    async def with_distances(self, applicant: Applicant, others: Sequence[Member | Applicant]) -> Applicant:
        """Return an applicant with its distances to other machines, rounded down to milliseconds."""
        addresses = [other.address for other in others if other.address]
        measured: dict[str, float] = {}
        with suppress_and_report():  # A machine can join without its distances.
            answer = await self._ask(applicant.machine, ROUND_TRIPS, addresses=addresses)
            measured = msgspec.json.decode(answer, type=dict[str, float])
        distances = []
        for other in others:
            seconds = measured.get(other.address)
            if seconds is None:
                seconds = await self._least_distance(applicant, other.machine)
            distances.append(Distance((other.machine, applicant.machine), int(seconds * 1000) / 1000))
        return replace(applicant, distances=tuple(distances))

    async def _least_distance(self, applicant: Applicant, machine: str) -> float:
        """Without pings, two machines are at least as far apart as their distances from here differ."""
        try:
            round_trip_s, _ = await self._distance(machine)
        except Exception as error:  # A member that does not answer must not keep its replacement out.
            report_if_defect(error)
            return 0.0
        return abs(applicant.round_trip_s - round_trip_s)

    async def fitness(self, machine: str, seconds: float) -> Fitness:
        """Return what a machine offers for a disk in a file.  Raise an error if it does not answer in time."""
        return Fitness.load(await self._ask(machine, EXAMINE, seconds, device=""))

    async def _distance(self, machine: str) -> tuple[float, float]:
        """The round trip, and how far the machine's clock is ahead."""
        samples: list[tuple[float, float]] = []
        while len(samples) < PINGS_MAX and not (samples and min(samples)[0] <= ROUND_TRIP_S_MAX):
            began = self.actor.now()
            there = float(await self._ask(machine, CLOCK))
            took = self.actor.now() - began
            samples.append((took, there + took / 2 - self.clock.wall()))
        return min(samples)

    async def clocks(self, members: Sequence[Member]) -> dict[str, float]:
        """How far the clocks of these members are ahead, by name; without those that answer too slowly to tell."""
        found = {}
        for member in members:
            with suppress_and_report():  # the status names a member that does not answer
                round_trip_s, ahead = await self._distance(member.machine)
                if round_trip_s <= CLOCK_SKEW_S_MAX:
                    found[member.name] = ahead
        return found

    async def tend(self, members: Sequence[Member], is_settled: bool = False) -> Survey:
        """The survey of the first of these members that reaches the monitors; raises :class:`Failed`."""
        failure = "none of their machines is alive"
        for member in sorted(members, key=lambda one: (one.phase is not Phase.READY, one.machine != self.here))[:2]:
            try:
                return Survey.load(await self._ask(member.machine, TEND, is_settled=is_settled))
            except Exception as error:  # another member may be better off
                report_if_defect(error)
                failure = f"{member.name}: {error}"
        raise Failed(failure)

    async def erase(self, cluster: StorageCluster, member: Member) -> None:
        """Have a member that leaves delete its copies."""
        await self._ask(member.machine, ERASE, fsid=cluster.fsid, number=member.number)

    async def _ask(self, machine: str, verb: str, seconds: float = ANSWER_S, /, **arguments: object) -> bytes:
        ref = self.actor.system.find(SERVER) if machine == self.here else self.router.ref(machine, SERVER)
        if ref is None:
            raise Failed("this host runs no storage server")
        answer: bytes = await self.actor.ask(ref, Command(verb, arguments), seconds)
        return answer
