"""Keeps Ceph's traffic off a broken link of this machine.  The functions block, and can be repeated.

Clients and other OSDs talk only to the primary OSD of a placement group.  So the link is not needed while neither end
is a primary.  See docs/decisions/storage.md#the-ends-of-a-broken-link-only-keep-copies.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from msgspec import Struct

from argosy_core.rules.storage.cluster import Member

from ...network.check import ping
from .admin_socket import ask_daemon
from .config import HEALTHY_RATIO
from .connection import Ceph
from .elections import path_mtu
from .metadata import MetadataMap, fail_metadata_server

#: Seconds for the answer to a ping, which is repeated several times meanwhile.
_ANSWER_S = 1.5
#: The flag with which the monitors ignore what other OSDs report about one.  It is set first and removed last, so it
#: also marks a detour that is incomplete.
_NO_DOWN = "nodown"
#: The share of its peers that an OSD must reach to come up during a detour.
_RELAXED_RATIO = "0.5"


class _Osd(Struct):
    osd: int
    state: list[str]
    primary_affinity: float


class _TemporaryGroup(Struct):
    osds: list[int]  # the primary first


class _OsdMap(Struct):
    osds: list[_Osd]
    pg_temp: list[_TemporaryGroup] = []  # the groups that are served by other OSDs while one catches up


def unreached(addresses: Sequence[str]) -> list[str]:
    """Return the addresses from which a packet of full size does not come back."""
    with ThreadPoolExecutor(len(addresses) or 1, "storage-pings") as pool:
        answers = zip(addresses, pool.map(_answers, addresses), strict=True)
        return [address for address, has_answered in answers if not has_answered]


def _answers(address: str) -> bool:
    try:
        return ping(address, path_mtu(address), _ANSWER_S)
    except OSError:  # There is no route.
        return False


def follow(ceph: Ceph, own: Member, link: Mapping[Member, Member]) -> None:
    """Make the ends of this link the only OSDs that avoid one.  Raises :class:`Failed`."""
    if own not in link:
        _set_healthy_ratio(own, HEALTHY_RATIO[1])
    osd_map = ceph.read(_OsdMap, "osd dump")
    ends = [member.number for member in link]
    for osd in osd_map.osds:
        if osd.osd == own.number and own in link:
            _begin(ceph, osd, osd_map.pg_temp, own, link[own])
        elif _NO_DOWN in osd.state and osd.osd not in ends:
            _end(ceph, osd)


def _begin(ceph: Ceph, osd: _Osd, temporary: list[_TemporaryGroup], own: Member, other: Member) -> None:
    """Let this machine keep its copies up to date, but serve no client."""
    if _NO_DOWN not in osd.state:
        ceph.run("osd set-group", flags=_NO_DOWN, who=[f"osd.{own.number}"])
    if osd.primary_affinity:
        ceph.run("osd primary-affinity", id=own.number, weight=0.0)
    # A temporary primary ignores its affinity. If it needs the other end, it goes down until all have caught up.
    _set_healthy_ratio(own, HEALTHY_RATIO[1] if temporary else _RELAXED_RATIO)
    if any(group.osds[:1] == [own.number] and other.number in group.osds for group in temporary):
        ceph.run("osd down", ids=[str(own.number)])
    if own.is_monitor and ceph.read(MetadataMap, "fs dump").can_hand_over(own.daemon, but=other.daemon):
        if other.is_monitor:
            fail_metadata_server(ceph, other)  # It is then no standby for a moment, and cannot be chosen.
        fail_metadata_server(ceph, own)


def _end(ceph: Ceph, osd: _Osd) -> None:
    """Mark an OSD down, so that it returns with new connections, and let it serve clients again.

    TCP would take up to two minutes to resume the old connections.  If a link is still broken, the OSDs also report
    each other anew, which they otherwise do only once.
    """
    ceph.run("osd down", ids=[str(osd.osd)])
    ceph.run("osd primary-affinity", id=osd.osd, weight=1.0)
    ceph.run("osd unset-group", flags=_NO_DOWN, who=[f"osd.{osd.osd}"])


def _set_healthy_ratio(own: Member, ratio: str) -> None:
    with suppress(FileNotFoundError, ConnectionRefusedError):  # The OSD does not run, and starts with the usual one.
        ask_daemon(f"osd.{own.number}", "config set", var=HEALTHY_RATIO[0], val=[ratio])
