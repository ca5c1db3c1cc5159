"""Commands to Ceph's daemons, with typed answers.  The methods block, and any thread may call them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Self

import msgspec

from argosy_core.rules.storage.cluster import StorageCluster
from kernel.errors import Failed
from kernel.ports.replicated import Connection, Kind, StorageError

from ..clients.fences import Fences
from ..helper import Helper

#: Seconds that the monitors and an OSD have to answer.
MONITOR_S = 6.0
DISK_S = 3.0
#: Seconds that the OSD of a stalled machine has for one write.
_WRITE_S = 1.0
#: No volume has this name: theirs end in a hash.
_TRIAL = "argosy-connection-check"


class Ceph:
    """A helper process of its own: that of the volumes lacks the administrator's key."""

    def __init__(self, monitor_s: float = 0.0, retries: int = 0) -> None:
        """``monitor_s`` replaces :data:`MONITOR_S`, and ``retries`` is passed to :class:`Helper`."""
        self._monitor_s = monitor_s
        self._helper = Helper(retries)

    def connect(self, cluster: StorageCluster, user: str, key: str) -> Self:
        """Open the connection in the background, unless it is open with these settings."""
        self._helper.configure(
            Connection(cluster.fsid, tuple(sorted(cluster.monitors)), user, key, cluster.pool, cluster.file_system)
        )
        return self

    def run(self, prefix: str, /, *, to: int | str | None = None, stdin: str = "", **arguments: object) -> bytes:
        """Execute a command of the monitors; ``to``: of this OSD or placement group.  Raises :class:`Failed`."""
        helper = self._helper
        command = {"prefix": prefix, **arguments}
        try:
            if to is None:
                return helper.mon(command, self._monitor_s or MONITOR_S, stdin)
            return helper.osd(to, command, DISK_S) if isinstance(to, int) else helper.pg(to, command, DISK_S)
        except StorageError as error:
            raise Failed(f"ceph {prefix}: {error}") from None

    def read[T](self, kind: type[T], prefix: str, /, *, to: int | str | None = None, **arguments: object) -> T:
        """As :meth:`run`, with the output decoded."""
        try:
            return msgspec.convert(json.loads(self.run(prefix, to=to, stdin="", **arguments)), kind)
        except ValueError as error:
            raise Failed(f"ceph {prefix}: unexpected output: {error}") from None

    def fence(self, clients: Sequence[str]) -> None:
        """Make the storage refuse the clients with these addresses.  Raises :class:`Failed`."""
        try:
            Fences(self._helper).add(clients)
        except StorageError as error:
            raise Failed(f"ceph osd blocklist: {error}") from None

    def writes(self, osd: int) -> bool:
        """Whether an OSD writes one block to its own disk in time."""
        try:
            self._helper.osd(osd, {"prefix": "bench", "count": 4096, "size": 4096}, _WRITE_S)
        except StorageError:
            return False
        return True

    def try_volume(self, kind: Kind) -> None:
        """Create an empty volume, and delete it.  Raises :class:`StorageError`."""
        self._helper.do(kind, "create", _TRIAL, 4 << 20)
        self._helper.do(kind, "delete", _TRIAL)

    def close(self) -> None:
        """End the connection; commands that are under way fail, and are not sent again."""
        self._helper.close()
