"""Has other machines pull the images of units with block volumes, and of the rest of their applications.

A failover then does not wait for a download.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import lru_cache

from brain.store import Item
from fleet.records import ALIVE, MACHINES, PLACES, VOLUMES, PlaceRecord, VolumeCopy, key_of, name_in, names_in
from fleet.storage.cluster import CLUSTER, COPIES
from fleet.storage.volumes import CLIENTS, REPLICATED, Clients, ReplicatedVolume
from fleet.unitfile import parser
from kernel.actor import Ref
from transport.router import Router

from ..leader.fetches import Fetch, Fetches
from ..leader.leader_actor import LeaderActor, Round
from ..leader.storage_ledger import mounters
from ..ports import Ports
from .access import cluster_of

logger = logging.getLogger("argosy.storage")

#: Seconds between two rounds, and until a pull that has failed is repeated.
ROUND_S, RETRY_S = 10.0, 600.0
#: The most placements that a round searches for the other units of applications.
SEARCHED_MAX = 2_000

#: A machine, and a unit with its placement there.
_Placed = tuple[str, str, PlaceRecord]


@lru_cache(SEARCHED_MAX)
def _movable_part_of(unit: str, place: PlaceRecord) -> str:
    """The application of a service that could fail over to any machine; empty for other units, and for clones."""
    try:
        spec = parser.load_shared(unit, place.content)
    except ValueError:
        return ""
    has_local_data = bool(set(spec.volumes).difference(dict(place.mounts), spec.movable_volumes))
    is_bound = spec.is_global or spec.machine_id or spec.machine_metadata or has_local_data
    is_clone = spec.container is not None and spec.container.is_sealed
    return "" if is_bound or is_clone or spec.type == "oneshot" else spec.application


class StandbyImages(LeaderActor):
    """Each machine pulls one image at a time.  Nothing waits for that."""

    PREFIXES = (CLUSTER,)
    WHILE_BUSY = (REPLICATED, CLIENTS, VOLUMES, PLACES, MACHINES, ALIVE)
    gather_s = 1.0

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        self._answers: dict[Fetch, str] = {}
        self._forget_failures()

    @property
    def is_busy(self) -> bool:
        """Whether the storage is enabled."""
        return CLUSTER in self.items(CLUSTER)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Other changes can wait for the next round."""
        if key == CLUSTER:
            self.wake()

    async def reconcile(self) -> Round:
        """Ask each machine for the first image that it may lack."""
        if (cluster := cluster_of(self.items(CLUSTER).get(CLUSTER))) is None:
            return Round()
        if self._ports.clock.monotonic() >= self._retry_at:
            self._forget_failures()
        machines = {one.machine: one.name for one in cluster.members} or dict([*mounters(self.items).items()][:COPIES])
        users = list(self._users())
        wanted = {
            Fetch(machine, unit, place.hash): place.content
            for home, unit, place in (*users, *self._beside(users))
            for machine in machines
            if machine != home and key_of(ALIVE, machine) in self.items(ALIVE)
        }
        self._answers = {fetch: why for fetch, why in self._answers.items() if fetch in wanted}
        pulling = set[str]()
        for fetch, content in wanted.items():
            if fetch in self._answers or fetch.machine in pulling:
                continue
            if (why := self._fetches.outcome(fetch, content)) is None:
                pulling.add(fetch.machine)
                continue
            self._answers[fetch] = why
            if why:
                logger.warning("%s lacks the image for a failover of %s: %s", machines[fetch.machine], fetch.unit, why)
        return Round(again_s=ROUND_S)

    def _forget_failures(self) -> None:
        self._fetches = Fetches(self, self._machine, self._router, self.wake)
        self._answers = {fetch: why for fetch, why in self._answers.items() if not why}
        self._retry_at = self._ports.clock.monotonic() + RETRY_S

    def _beside(self, users: list[_Placed]) -> list[_Placed]:
        """The movable services in the applications of these units; one instance stands for its template."""
        applications = {_movable_part_of(unit, place) for _, unit, place in users} - {""}
        if not applications or len(places := self.items(PLACES)) > SEARCHED_MAX:
            return []
        found: dict[str, _Placed] = {}
        for key, item in places.items():
            machine, unit = names_in(PLACES, key)
            if _movable_part_of(unit, place := PlaceRecord.load(item.value)) in applications:
                found.setdefault(place.hash, (machine, unit, place))
        return list(found.values())

    def _users(self) -> Iterator[_Placed]:
        """The units of mounted block volumes, each after its machine."""
        for key, item in self.items(REPLICATED).items():
            clients = self.items(CLIENTS).get(key_of(CLIENTS, ReplicatedVolume.load(item.value).name))
            for client in Clients.load(clients.value).entries if clients else ():
                copy = self.items(VOLUMES).get(key_of(VOLUMES, client.machine, name_in(REPLICATED, key)))
                for unit in VolumeCopy.load(copy.value).units if copy else ():
                    if place := self.items(PLACES).get(key_of(PLACES, client.machine, unit)):
                        yield client.machine, unit, PlaceRecord.load(place.value)
