"""Checks and watches a Ceph that the operator runs.  These functions block."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.storage.cluster import COPIES_MIN, StorageCluster
from argosy_core.rules.storage.status import Health, StorageStatus
from kernel.errors import Failed
from kernel.ports.replicated import Kind, StorageError

from .connection import Ceph
from .survey import OsdMap

#: The address of no client: blocking it for a second shows that the user may fence.
_NOBODY = "0.0.0.1:0/1"
#: Ceph's health checks that concern volumes, the worst first.
_CHECKS = {
    Health.BLOCKED: ("PG_AVAILABILITY", "OSD_FULL", "POOL_FULL"),
    Health.DEGRADED: ("OSD_DOWN", "MON_DOWN", "PG_DAMAGED", "OBJECT_UNFOUND", "MDS_ALL_DOWN"),
    Health.REPAIRING: ("PG_DEGRADED", "FS_DEGRADED"),
}


class _Checks(Struct):
    checks: dict[str, object]


class _Managers(Struct):
    available: bool


class _Totals(Struct):
    bytes_total: int = 0
    bytes_used: int = 0
    degraded_ratio: float = 0.0


class _Status(Struct):
    health: _Checks
    mgrmap: _Managers
    pgmap: _Totals


class _Copies(Struct):
    size: int
    min_size: int


def _copies(ceph: Ceph, cluster: StorageCluster) -> _Copies:
    return ceph.read(_Copies, "osd pool get", pool=cluster.pool, var="all")


def check(ceph: Ceph, cluster: StorageCluster) -> str:
    """The fsid; raises :class:`Failed` unless volumes would be safe there."""
    copies = _copies(ceph, cluster)
    if not COPIES_MIN <= copies.min_size < copies.size:
        needs = f"volumes need a min_size of at least {COPIES_MIN}, and a larger size"
        raise Failed(f"the pool {cluster.pool} has size {copies.size} and min_size {copies.min_size}; {needs}")
    if cluster.file_system:
        ceph.run("fs get", fs_name=cluster.file_system)
    try:
        ceph.run("osd blocklist", blocklistop="add", addr=_NOBODY, expire=1.0)
    except Failed as error:
        raise Failed(f"client.{cluster.user} cannot fence ({error}); give it mon 'profile rbd'") from None
    rights: dict[Kind, str] = {"block": f"osd 'profile rbd pool={cluster.pool}'"}
    if cluster.file_system:
        rights["shared"] = f"mds 'allow *' and osd 'allow rw tag cephfs data={cluster.file_system}'"
    for kind, needed in rights.items():
        try:
            ceph.try_volume(kind)
        except StorageError as refusal:
            raise Failed(f"client.{cluster.user} cannot create {kind} volumes ({refusal}); it needs {needed}") from None
    return ceph.read(OsdMap, "osd dump").fsid


def survey(ceph: Ceph, cluster: StorageCluster) -> StorageStatus:
    """The state of the whole Ceph; while it is not healthy, the copies are those that a write needs."""
    status = ceph.read(_Status, "status")
    copies = _copies(ceph, cluster)
    if not status.mgrmap.available:
        return StorageStatus(Health.UNKNOWN, "Ceph has no manager that could report its copies; see 'ceph status'")
    size = status.pgmap.bytes_total
    step = max(1, status.pgmap.bytes_total // 100)
    used = status.pgmap.bytes_used // step * step
    percent = int(100 * (1 - status.pgmap.degraded_ratio))
    for health, names in _CHECKS.items():
        if failing := [name for name in names if name in status.health.checks]:
            reason = f"Ceph reports {', '.join(failing)}; see 'ceph health detail'"
            return StorageStatus(
                health, reason, 0 if health is Health.BLOCKED else copies.min_size, percent, size, used
            )
    return StorageStatus(Health.HEALTHY, "", copies.size, percent, size, used)
