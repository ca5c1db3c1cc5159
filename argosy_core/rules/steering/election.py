"""The rules by which the leader chooses the holder of a floating address."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from ..machine_verdict import MachineVerdict
from ..network.public_addresses import is_public
from .ports import Assignment, Obstacle, Server, SteeringError
from .records import Holder


class Candidate(NamedTuple):
    """A machine that has a lease, and whose HAProxy is running."""

    name: str
    is_leaving: bool  # it is being drained or shut down, is no longer selected for the ingress, or was downgraded
    metadata: Mapping[str, str]
    verdict: MachineVerdict = MachineVerdict()


def staying(candidates: Mapping[str, Candidate]) -> list[str]:
    """Return the machines that should get visitors, in the order of their names.

    Those that leave are the last resort.  A silent one is dropped as soon as any machine is known to serve.
    """
    ordered = sorted(candidates, key=lambda machine: candidates[machine].name)
    if any(map(is_known_to_serve, candidates.values())):
        ordered = [machine for machine in ordered if not candidates[machine].verdict.is_ingress_silent]
    return [machine for machine in ordered if not candidates[machine].is_leaving] or ordered


def is_known_to_serve(candidate: Candidate) -> bool:
    """Return whether a machine's HAProxy answers probes, or, without a result, whether its host still watches it."""
    verdict = candidate.verdict
    return not verdict.is_stalled if verdict.ingress_answers is None else verdict.ingress_answers


def better_ingresses(machine: str, able: Mapping[str, Candidate]) -> list[str]:
    """Return the machines that serve all routes of this one and more, and that can take its visitors."""
    found = able[machine].verdict.reach.better_ingresses if machine in able else ()
    return [other for other in found if other in able and is_known_to_serve(able[other]) and not able[other].is_leaving]


def choose(holder: Holder, able: Mapping[str, Candidate], avoided: Collection[str] = (), wish: str = "") -> str:
    """Return the machine that should hold the address.  Every move breaks connections, so it needs a better machine.

    ``avoided`` are the machines to which a move has failed recently, and ``wish`` is the one that a test asks for.
    """
    successors = better_ingresses(holder.arrived, able)

    def drawbacks(machine: str) -> tuple[bool, ...]:
        """Return what speaks against a machine, the worst first.  A stall alone does not count against the holder."""
        candidate = able[machine]
        has_address = machine == holder.arrived
        may_be_down = candidate.verdict.is_ingress_silent if has_address else not is_known_to_serve(candidate)
        may_lose_routes = bool(successors) and not has_address and machine not in successors
        return (
            may_be_down,
            candidate.is_leaving,
            may_lose_routes,
            machine in avoided,
            bool(better_ingresses(machine, able)),
            candidate.verdict.is_stalled and not has_address,
        )

    by_name = sorted(able, key=lambda machine: able[machine].name)
    ordered = [machine for machine in (wish, holder.chosen, holder.arrived, *by_name) if machine in able]
    return min(ordered, key=drawbacks, default="")


def server_of(addresses: Sequence[str], servers: Sequence[Server], assignments: Sequence[Assignment]) -> str:
    """The server that has a machine's addresses and can get the floating ones; empty unless there is exactly one.

    Private ranges are used again in other networks, and both clouds put a server's public address on its interface.
    So a private address identifies only a server that has no public one.
    """
    own = [ip_address(address) for address in addresses]

    def weight(server: Server) -> tuple[int, int]:
        networks = [ip_network(network, strict=False) for network in server.networks]
        shared = [str(address) for address in own if any(address in network for network in networks)]
        public = sum(map(is_public, shared))
        if not public and any(is_public(str(network.network_address)) for network in networks):
            return 0, 0
        return public, len(shared)

    weights = {server: weight(server) for server in servers}
    best = max(weights.values(), default=(0, 0))
    found = [server for server in servers if weights[server] == best]
    if best == (0, 0) or len(found) != 1:
        return ""
    return found[0].id if all(found[0].region == assignment.region for assignment in assignments) else ""


def foreign(holder: Holder, assignments: Sequence[Assignment]) -> list[Assignment]:
    """The addresses that are on a server from which the cluster must not take them."""
    allowed = {"", *holder.servers.values(), *holder.released_by}
    return [assignment for assignment in assignments if assignment.server not in allowed]


def refuse_foreign(holder: Holder, assignments: Sequence[Assignment]) -> None:
    """Raise :class:`SteeringError` if one of the addresses is on such a server."""
    if found := foreign(holder, assignments):
        raise SteeringError(
            Obstacle.INVALID,
            f"{found[0].address} is assigned to the server {found[0].server}, which is not an ingress machine of this "
            "cluster; to take it from there, run 'argosy ingress enable' with --floating-take-over",
        )


def location(holder: Holder, assignments: Sequence[Assignment]) -> str:
    """The chosen machine if it has all the addresses, or else another that has one of them; empty if there is none."""
    servers = {assignment.server for assignment in assignments}
    if holder.servers.get(holder.chosen) and servers == {holder.servers[holder.chosen]}:
        return holder.chosen
    others = (machine for machine, server in sorted(holder.servers.items()) if server and server in servers)
    return next((machine for machine in others if machine != holder.chosen), "")


def servers_with(assignments: Sequence[Assignment]) -> tuple[str, ...]:
    """The servers that have one of the addresses."""
    return tuple(sorted({assignment.server for assignment in assignments if assignment.server}))


def lack_of_servers(holder: Holder, names: Mapping[str, str], reasons: Mapping[str, str] | None = None) -> str:
    """Why the address could not fail over among these machines, whose names are given by id; empty if it could.

    ``reasons`` has the problems that machines have reported themselves.
    """
    unable = {name: machine for machine, name in names.items() if holder.servers.get(machine) == ""}
    if not unable or len(names) - len(unable) >= 2:
        return ""
    for name, machine in sorted(unable.items()):
        if reasons and machine in reasons:
            return f"{name} cannot hold the floating address: {reasons[machine]}"
    return (
        f"{', '.join(sorted(unable))} cannot hold the floating address: no single server in the token's project "
        "and in the address's region has the same IP address"
    )
