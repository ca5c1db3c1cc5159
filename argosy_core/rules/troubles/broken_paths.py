"""The words for broken paths between machines that are up."""

from __future__ import annotations

from ..problem_codes import ProblemCode
from ..reach.records import Reach
from .report import some

REPAIR_LINK = "Do not remove the machine or restore its data. Check the routes and firewalls between it and the voters"
REPAIR_LINK_OF_VOTERS = "Check the routes and firewalls between these voters. To see their addresses"
REPAIR_TUNNEL = (
    "Allow the private network's UDP port between these machines. If both are behind NAT, forward that port to one of "
    "them, and set its public-address"
)


def partly_heard(name: str, reach: Reach) -> str:
    """Say which voters a machine answers."""
    return f"{name} answers {some(reach.heard_by)}, but not {some(reach.unheard_by)}"


def broken_tunnels(reach: Reach) -> str:
    """Say which tunnels of a machine are broken, or nothing if none is."""
    if not reach.broken_tunnels:
        return ""
    return f"the private network carries nothing between it and {some(sorted(reach.broken_tunnels.values()))}"


def problems(reach: Reach) -> list[str]:
    """Return the problems of a machine. A broken tunnel is a problem of its worse connected end."""
    found = []
    if reach.heard_by:
        found.append(f"{ProblemCode.LINK_BROKEN}: {partly_heard('it', reach)}; it is up, but cannot renew its lease")
    if reach.is_avoided:
        found.append(f"{ProblemCode.TUNNEL_BROKEN}: {broken_tunnels(reach)}, so services prefer other machines")
    return found
