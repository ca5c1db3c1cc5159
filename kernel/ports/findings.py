"""A search for existing data on one machine: the question, and the answer."""

from __future__ import annotations

from msgspec import Struct


class Question(Struct, frozen=True):
    """Volumes of the engine, absolute paths, and Compose projects whose containers' mounts are wanted.

    ``directories``: paths that are to be copied into volumes, or have been.
    """

    volumes: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    projects: tuple[str, ...] = ()
    directories: tuple[str, ...] = ()
    #: whether :attr:`Findings.returning` is wanted
    returning: bool = False


class User(Struct, frozen=True):
    """A container that is no unit of this cluster.  If it is not running, the engine's next start will start it."""

    name: str
    is_running: bool = True
    writes: bool = True


class Finding(Struct, frozen=True):
    """A volume or a path that exists."""

    #: the same on machines that share it
    identity: str
    is_empty: bool = False
    users: tuple[User, ...] = ()
    #: the Compose project that has created a volume, and a digest that changes with its files
    project: str = ""
    stamp: str = ""
    #: why a directory cannot be copied into a volume
    obstacle: str = ""
    #: whether this machine has copied a directory into a volume, and whether the directory has changed since
    was_copied: bool = False
    has_changed: bool = False
    #: the volumes that this machine has copied it into, the latest first; versions before 0.7.0 kept no record
    copies: tuple[str, ...] = ()
    #: a path without its symbolic links
    real_path: str = ""
    #: the host names under which it has data, the newest first, unless one of them is that of an instance
    filed_under: tuple[str, ...] = ()


class ComposeMount(Struct, frozen=True):
    """An anonymous volume or a folder to which a container of Compose may write."""

    project: str
    service: str
    target: str
    source: str
    replica: str = "1"


class ComposeContainer(Struct, frozen=True):
    """A container of Compose that the engine starts whenever it starts itself."""

    id: str
    name: str
    project: str
    service: str
    #: its restart policy, as ``docker update --restart`` takes it
    policy: str
    is_running: bool = False
    #: the volumes and paths to which it may write
    sources: tuple[str, ...] = ()


class NamedContainer(Struct, frozen=True):
    """A container of Compose whose host name Docker has generated."""

    project: str
    service: str
    replica: str
    host_name: str
    is_running: bool = False
    #: the volumes and paths to which it may write
    sources: tuple[str, ...] = ()


class Findings(Struct, frozen=True):
    """``found``: by name or path, what was asked for and the sources of ``mounts``."""

    found: dict[str, Finding] = {}
    mounts: tuple[ComposeMount, ...] = ()
    #: the projects' other volumes that have data of their own
    others: tuple[str, ...] = ()
    returning: tuple[ComposeContainer, ...] = ()
    #: the paths that have held data of a unit, and are missing
    missing: tuple[str, ...] = ()
    #: the containers of the projects, and those that write to what was found
    named: tuple[NamedContainer, ...] = ()
