"""Which metadata server should serve the shared folders.

A server that becomes active adds its features to the file system for good.  Those that lack one can never take over.

So each server that another could replace gets ``mds_join_fs``. The monitors choose those first, and any other if none
is left, which needs no decision by Argosy during a failure. Stopping the newer server instead would leave the volumes
without one whenever Argosy could not react.
"""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.storage.cluster import Member

from .connection import Ceph

#: The setting with which a server is chosen before those that lack it.
_PREFERENCE = "mds_join_fs"


class _Features(Struct):
    ro_compat: dict[str, str] = {}
    incompat: dict[str, str] = {}

    def covers(self, other: _Features) -> bool:
        return self.ro_compat.keys() >= other.ro_compat.keys() and self.incompat.keys() >= other.incompat.keys()


class _Server(Struct):
    name: str
    state: str = ""
    join_fscid: int = -1
    compat: _Features | None = None  # The first releases of Ceph 16 do not report it.

    @property
    def is_preferred(self) -> bool:
        return self.join_fscid >= 0

    def supports(self, features: _Features | None) -> bool:
        return self.compat is None or features is None or self.compat.covers(features)


class _MdsMap(Struct):
    info: dict[str, _Server]
    compat: _Features | None = None


class _FileSystem(Struct):
    mdsmap: _MdsMap


class MetadataMap(Struct):
    """The output of ``fs dump``."""

    standbys: list[_Server]
    filesystems: list[_FileSystem]

    @property
    def _ranked(self) -> list[_Server]:
        return [server for system in self.filesystems for server in system.mdsmap.info.values()]

    @property
    def names(self) -> tuple[str, ...]:
        """All servers that run."""
        return tuple(server.name for server in (*self._ranked, *self.standbys))

    @property
    def is_serving(self) -> bool:
        """Whether a server is active."""
        return any(server.state == "up:active" for server in self._ranked)

    @property
    def outdated(self) -> tuple[str, ...]:
        """The standbys that are too old for the file system."""
        needed = [system.mdsmap.compat for system in self.filesystems]
        return tuple(server.name for server in self.standbys if not all(map(server.supports, needed)))

    def can_hand_over(self, name: str, but: str) -> bool:
        """Return whether a server is the active one, and a standby other than ``but`` could take over and stay."""
        standbys = [server for server in self.standbys if server.name not in (but, *self.outdated)]
        active = [server for server in self._ranked if server.name == name]
        return any(standby.is_preferred >= server.is_preferred for server in active for standby in standbys)

    def preference_changes(self) -> dict[str, bool]:
        """Return the next step towards preferring exactly the servers that another could replace.

        The monitors replace an active server as soon as a standby is preferred to it.  So the active one comes first,
        and never loses its preference.  A storage whose servers have always been alike needs no preferences.
        """
        usable = [server for server in (*self._ranked, *self.standbys) if server.name not in self.outdated]
        wanted = {
            server.name: any(other is not server and other.supports(server.compat) for other in usable)
            for server in usable
        }
        is_needed = not all(wanted.values()) or any(server.is_preferred for server in usable)
        if not self._ranked or len(usable) < 2 or not is_needed:
            return {}
        if first := {server.name: True for server in self._ranked if not server.is_preferred}:
            return first
        standbys = (server for server in self.standbys if server.name in wanted)
        return {server.name: wanted[server.name] for server in standbys if server.is_preferred != wanted[server.name]}


def fail_metadata_server(ceph: Ceph, member: Member) -> None:
    """Tell the monitors not to wait for a member's metadata server."""
    ceph.run("mds fail", role_or_gid=member.daemon, yes_i_really_mean_it=True)


def prefer_replaceable(ceph: Ceph, file_system: str) -> None:
    """Make the monitors choose a server that no other could replace only as the last resort.  It blocks."""
    for name, is_preferred in ceph.read(MetadataMap, "fs dump").preference_changes().items():
        if is_preferred:
            ceph.run("config set", who=f"mds.{name}", name=_PREFERENCE, value=file_system)
        else:
            ceph.run("config rm", who=f"mds.{name}", name=_PREFERENCE)
