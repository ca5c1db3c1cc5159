"""What a machine's units mean for the end of its lease.  Pure.

See docs/decisions/failover.md#the-leader-asks-a-silent-machines-kernel.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from kernel.util.host_port import is_loopback

from ..records import MachineRecord, PlaceRecord, Record, StateRecord
lazy from ..unitfile import parser

#: Seconds after the end of its lease for which a machine keeps its units, if its kernel answers; by default.
STALL_S_MAX = 120.0
STALLS = b"/_argosy/stalls/"  # StallRecord by machine, bound to its lease


class StallRecord(Record, frozen=True, omit_defaults=True):
    """A machine is up, but its host process does not renew the lease.  The leader writes it."""

    since_ms: int  # in the log's time
    is_canceled: bool = False  # an administrator wants its grace period to end now
    is_over: bool = False  # its grace period has ended, so its lease ends with its TTL


def knock_addresses(machines: Sequence[MachineRecord], leader: str) -> dict[str, str]:
    """By machine, the address at which nobody else could answer the leader, whose id is given."""
    users = Counter(machine.address for machine in machines)
    hosts = {machine.id: machine.address.rpartition(":")[0].strip("[]") for machine in machines}
    is_local = is_loopback(hosts.get(leader, ""))
    return {
        machine.id: machine.address
        for machine in machines
        if users[machine.address] == 1 and (host := hosts[machine.id]) not in ("0.0.0.0", "::")  # noqa: S104
        if is_local or not is_loopback(host)
    }


def awaits_replacement(places: Mapping[str, PlaceRecord]) -> bool:
    """Whether the fence has stopped a service of a silent machine, which only the end of the lease starts elsewhere.

    A job can wait: nobody sends it requests.
    """
    return any(
        place.launched and place.on_partition != "keep" and not place.follows_storage and not _is_job(unit, place)
        for unit, place in places.items()
    )


def _is_job(unit: str, place: PlaceRecord) -> bool:
    try:
        return parser.load_shared(unit, place.content).type == "oneshot"
    except ValueError:  # another version has accepted it
        return False


def needs_fence(places: Mapping[str, PlaceRecord], states: Mapping[str, StateRecord], is_long: bool = True) -> bool:
    """Whether a unit of a machine relies on the whole time of its lease, or may do so.

    One that follows its storage relies only on a long lease, during which its traffic would not be refused in time.
    """
    fenced = (place for place in places.values() if place.on_partition != "keep")
    return any(is_long or not place.follows_storage for place in fenced) or any(
        unit not in places or places[unit].hash != state.hash for unit, state in states.items()
    )
