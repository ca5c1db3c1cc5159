"""What the leader has found out about the paths of a machine."""

from __future__ import annotations

from ..network.records import NETWORK
from ..records import Record

#: :class:`Reach` by machine, only while one of its paths is broken. It outlasts the machine's lease.
REACH = NETWORK + b"reach/"


class Reach(Record, frozen=True, omit_defaults=True):
    """The broken paths of one machine."""

    #: While it does not answer the leader but does answer another voter: the names of the voters on either side.
    heard_by: tuple[str, ...] = ()
    unheard_by: tuple[str, ...] = ()
    #: The machines with which its tunnel carries nothing, as names by id.
    broken_tunnels: dict[str, str] = {}
    #: Whether it is the worse connected end of one of those tunnels.
    is_avoided: bool = False
    #: The ids of the machines whose ingresses serve all of its routes, and more.
    better_ingresses: tuple[str, ...] = ()
    #: Whether its keepalived should leave the floating address to those.
    yields_address: bool = False
    #: If it votes, the ids of the voters that answer the leader, but have no connection with it.
    broken_links: tuple[str, ...] = ()


INTACT = Reach()
