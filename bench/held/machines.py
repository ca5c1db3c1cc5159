"""A generated machine, and the records that it would write."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

from msgspec.structs import replace

from argosy_core.rules.container import host_names
from argosy_core.rules.ingress.records import UNIT
from argosy_core.rules.network.attachments import READY
from argosy_core.rules.network.ranges import MTU_MAX, subnets_of
from argosy_core.rules.network.records import (
    MACHINE_SUBNETS_MAX,
    MEMBERS,
    PEERS,
    SUBNETS,
    MemberRecord,
    Mode,
    NetworkConfig,
    SubnetRecord,
)
from argosy_core.rules.records import (
    AGENTS,
    ALIVE,
    MACHINES,
    STATES,
    AgentRecord,
    AliveRecord,
    EndpointRecord,
    MachineRecord,
    PlaceRecord,
    StateRecord,
    key_of,
)
from argosy_core.rules.version import VERSION
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from tests.sim.ports.network import simulated_peer

from ..fleets.hollow_apps import EDGE, FRONTEND, route_of

#: The default range for containers has only 8,192 subnets, so this one is twice as wide.
NETWORK = NetworkConfig(Mode.WIREGUARD, "10.64.0.0/10", "10.160.0.0/16")
#: The addresses for Compose containers in one subnet, which are the even ones.
SUBNET_ADDRESSES = 126
#: The most containers that are generated for each subnet of a machine. The other addresses are for replacements.
SUBNET_CONTAINERS = 100
#: The most machines that can have two subnets each. A machine's second subnet is in the upper half of the range.
TWO_SUBNETS_MACHINES = 8_192
#: When everything was started, in seconds since 1970. It is an hour before the clock of a virtual host begins.
STARTED_AT = 1_699_997_400.125


class Machine:
    """An agent with the name and the address that it would have in ``bench.cores``."""

    def __init__(self, number: int, is_ingress: bool = False, subnets: int = 1) -> None:
        self.id = f"{number:032x}"
        self.name = f"agent{number}"
        self.lease = 2**59 + number
        self.is_ingress = is_ingress
        #: The number of containers that have got an address.
        self.containers = 0
        self._peer = simulated_peer(number)
        self._subnets = subnets_of(NETWORK.container_range)[number::TWO_SUBNETS_MACHINES][:subnets]

    def registration(self) -> Iterator[Operation]:
        """Yield the writes by which it joins the cluster and the private network."""
        peer = self._peer
        address = f"{peer.address}:7000"
        record = MachineRecord(
            name=self.name,
            address=address,
            endpoint="",
            metadata={EDGE: "yes"} if self.is_ingress else {},
            version="hollow",
            id=self.id,
            role="agent",
            argosy=VERSION,
            network=READY,
            engine_version="28.0.0",
            manages_network=True,
            reads_compact=True,
            cannot_mount="",
            subnets_max=MACHINE_SUBNETS_MAX,
        )
        alive = AliveRecord(self.name, f"{self.name}-0", writes_endpoints=True, guard=f"{self.name}-0")
        yield commands.put(key_of(AGENTS, self.id), AgentRecord(self.name, address).dump())
        yield commands.put(key_of(MACHINES, self.id), record.dump())
        yield commands.put_leased(key_of(ALIVE, self.id), alive.dump(), self.lease)
        peer = replace(peer, applied=NETWORK, driver="kernel", mtu=MTU_MAX, subnets_wanted=len(self._subnets))
        yield commands.put(key_of(PEERS, self.id), peer.dump())
        subnet = SubnetRecord(self._subnets[0], peer.address, peer.public_key, tuple(self._subnets[1:]))
        yield commands.put(key_of(SUBNETS, self.id), subnet.dump())

    def reports(self, unit: str, place: PlaceRecord, fence: int) -> Iterator[Operation]:
        """Yield the writes which say that it has carried out a placement."""
        token_hash = hashlib.sha256(f"{unit} {fence}".encode()).hexdigest()
        state = StateRecord(
            unit=unit,
            load_state="loaded",
            active="active" if place.launched else "inactive",
            sub="running" if place.launched else "dead",
            result="success",
            health="none",
            restarts=0,
            hash=place.hash,
            run=place.run,
            fence=fence,
            pid=101 + self.containers,
            ports={},
            since=STARTED_AT + fence % 1000,
            token_hash=token_hash,
            began=0.0,
            stop_timeout=0.0,
        )
        if place.launched and unit != UNIT:
            stem = unit.removesuffix(".service")
            application, _, service = stem.partition("@")[0].rpartition("-")
            subnet, position = divmod(self.containers, SUBNET_ADDRESSES)
            self.containers += 1
            address = f"{self._subnets[subnet].rpartition('.')[0]}.{2 * (position + 1)}"
            endpoint = EndpointRecord(
                service=f"{service}.{application}",
                unit=unit,
                machine=self.id,
                fence=fence,
                address=self._peer.address,
                ports=(),
                container_address=address,
                routes={route_of(application): "80"} if service == FRONTEND else {},
            )
            member = MemberRecord(address, (f"systemd-{stem.replace('@', '_')}", service))
            state = replace(state, health="passing", endpoint=endpoint, host_name=host_names.generate(unit))
            state = replace(state, ready_at=state.since + 1.0, open_ports=(80,) if service == FRONTEND else None)
            yield commands.put(key_of(MEMBERS, f"{application}.default", self.id, unit), member.dump())
            yield commands.put_leased(endpoint.key, endpoint.dump(), self.lease)
        yield commands.put_leased(key_of(STATES, self.id, unit), state.dump(), self.lease)
