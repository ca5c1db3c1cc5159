"""Reads the state of Argosy's own Ceph.  Without a manager, the OSDs are asked themselves.  The methods block."""

from __future__ import annotations

import time
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from argosy_core.rules.storage.cluster import COPIES_MIN
from argosy_core.rules.storage.server_port import Disk, Group, Survey
from kernel.errors import Failed

from .connection import Ceph
from .metadata import MetadataMap

#: Seconds for which clean placement groups are not asked again, unless the map of the OSDs changes.
CLEAN_S = 60.0


class _Daemon(Struct):
    name: str


class _MonitorMap(Struct):
    mons: list[_Daemon]
    min_mon_release: int = 0


class _Quorum(Struct):
    quorum_names: tuple[str, ...]
    monmap: _MonitorMap


class _Osd(Struct):
    osd: int
    up: int
    state: list[str]
    weight: float = 1.0  # 0 while it is out


class _Pool(Struct):
    pool: int
    pg_num: int
    pool_name: str = ""
    min_size: int = COPIES_MIN
    crush_rule: int = 0


class OsdMap(Struct):
    """The output of ``osd dump``."""

    fsid: str
    epoch: int
    osds: list[_Osd]
    pools: list[_Pool]
    crush_version: int = 0


class _Usage(Struct):
    stat_bytes_used: int


class _Errors(Struct):
    read_eio: int = 0
    bluestore_read_eio: int = 0  # its name in Ceph 16


class _Blocked(Struct):
    num_blocked_ops: int  # requests that have waited for 30 s


class _GroupStats(Struct):
    avail_no_missing: list[int | str] = []


class _GroupInfo(Struct):
    stats: _GroupStats


class _GroupQuery(Struct):
    state: str
    acting: list[int]
    info: _GroupInfo


class Surveyor:
    """Remembers clean placement groups, since asking them is most of the work."""

    def __init__(self) -> None:
        self._clean: dict[str, Group] = {}
        self._clean_in: tuple[str, int, float] | None = None

    def survey(self, ceph: Ceph) -> Survey:
        """Raises :class:`Failed` if the monitors do not answer."""
        quorum = ceph.read(_Quorum, "quorum_status")
        osd_map = ceph.read(OsdMap, "osd dump")
        folders = ceph.read(MetadataMap, "fs dump")
        disks = tuple(replace(_disk(ceph, osd), is_out=not osd.weight) for osd in osd_map.osds)
        return Survey(
            monitors=tuple(monitor.name for monitor in quorum.monmap.mons),
            quorum=quorum.quorum_names,
            metadata_servers=folders.names,
            outdated_metadata_servers=folders.outdated,
            serves_folders=folders.is_serving,
            disks=disks,
            groups=tuple(_with_culprits(group, disks) for group in self._groups(ceph, osd_map)),
            ceph=quorum.monmap.min_mon_release,
            copies_min=min((pool.min_size for pool in osd_map.pools), default=COPIES_MIN),
        )

    def _groups(self, ceph: Ceph, osd_map: OsdMap) -> tuple[Group, ...]:
        period = osd_map.fsid, osd_map.epoch, time.monotonic() // CLEAN_S
        found = self._clean if period == self._clean_in else {}
        names = [f"{pool.pool}.{number:x}" for pool in osd_map.pools for number in range(pool.pg_num)]
        with suppress(Failed):  # one that does not answer takes no writes; each further one would take as long
            for name in names:
                found[name] = found.get(name) or _group(name, ceph.read(_GroupQuery, "query", to=name))
        self._clean = {name: group for name, group in found.items() if group.is_clean}
        self._clean_in = period
        return tuple(found.get(name, Group()) for name in names)


def _disk(ceph: Ceph, osd: _Osd) -> Disk:
    if osd.up:
        with suppress(Failed):
            usage = ceph.read(dict[str, _Usage], "perf dump", to=osd.osd, logger="osd", counter="stat_bytes_used")
            is_full = "full" in osd.state
            blocked = ceph.read(_Blocked, "dump_blocked_ops", to=osd.osd)
            counters = ceph.read(dict[str, _Errors], "perf dump", to=osd.osd, logger="bluestore")["bluestore"]
            errors = counters.read_eio + counters.bluestore_read_eio
            is_stuck = blocked.num_blocked_ops > 0 and not is_full
            return Disk(osd.osd, True, is_full, usage["osd"].stat_bytes_used, is_stuck, errors)
    return Disk(osd.osd, False, is_stuck=bool(osd.up))


def _with_culprits(group: Group, disks: tuple[Disk, ...]) -> Group:
    """A scrub that may repair keeps no list of its findings, but an OSD counts the reads that have failed."""
    failing = tuple(disk.number for disk in disks if disk.read_errors and disk.number in group.current)
    return replace(group, damaged=failing) if group.is_damaged else group


def _group(name: str, query: _GroupQuery) -> Group:
    states = set(query.state.split("+"))
    current = query.info.stats.avail_no_missing if "degraded" in states else query.acting
    is_known = bool(states & {"active", "peered"})
    is_active = "active" in states and "laggy" not in states
    is_clean = is_active and "clean" in states and "inconsistent" not in states
    copies = tuple(map(int, current)) if is_known else ()
    return Group(is_active, is_clean, copies, name, "scrubbing" in states, "inconsistent" in states)
