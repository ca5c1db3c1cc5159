"""What a client tells a host about a project's existing data, and the copies that the host asks for in return."""

from __future__ import annotations

from msgspec import Struct


class Search(Struct, frozen=True, omit_defaults=True):
    """What the unit files do not say about existing data.  Volumes have their names in the cluster."""

    #: the Compose project whose volumes are copied, and others whose volumes are only named
    project: str = ""
    other_projects: tuple[str, ...] = ()
    #: the key of each volume in the Compose file; by service, its unit's name without instance and suffix
    keys: dict[str, str] = {}
    services: dict[str, str] = {}
    #: volumes with ``external: true``, which must exist
    required: tuple[str, ...] = ()
    #: by volume, the client's folder that it starts with, and the stamp of that
    imports: dict[str, str] = {}
    stamps: dict[str, str] = {}
    #: ``--adopt-from``: the machines whose data counts
    machines: tuple[str, ...] = ()
    #: the operator has named the project, so it must have data
    expects_project: bool = False
    #: the imports that have only hidden files, such as ``.gitkeep``
    placeholders: tuple[str, ...] = ()
    #: nothing will be copied or deployed yet, so Compose may still be running
    is_preview: bool = False
    #: ``--adopt-path``: the host paths that become volumes
    paths: tuple[str, ...] = ()
    #: ``--adopt-again``: data is copied even if another volume has an earlier copy of it
    copies_again: bool = False
    #: ``--allow-shared-data``: a database server may use the data directory of another application's
    shares_data: bool = False

    @property
    def projects(self) -> tuple[str, ...]:
        """All Compose projects that are looked for."""
        return tuple(dict.fromkeys(filter(None, (self.project, *self.other_projects))))


class Copy(Struct, frozen=True):
    """A volume of Compose or a host path that is copied into a new one before a release; ``stamp``: see ``Finding``."""

    volume: str
    source: str
    machine: str
    stamp: str

    @property
    def description(self) -> str:
        """The source and its machine, in words."""
        kind = "" if self.source.startswith("/") else "Compose's volume "
        return f"{kind}{self.source} on {self.machine}"
