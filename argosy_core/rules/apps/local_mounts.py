"""The writable mounts of a project's own files and folders, where a workstation's data could replace live data."""

from __future__ import annotations

import posixpath

from msgspec import Struct

from ..files.local_changes import Policy
from .choices import Choice, Kind

#: What keeps the live files of a mount, and what always ships the local ones.
OPTION = "--keep-live"
DECLARATION = "x-argosy: {edits: true}"


class LocalMount(Struct, frozen=True):
    """A file or folder of the author's disk that is shipped with each release, and to which a service may write."""

    #: Its path as the Compose file has it.
    shown: str
    #: Its path as ``File=`` has it.
    source: str
    #: The cluster's name of the volume of a folder. It is empty for a single file.
    volume: str
    policy: Policy


def keep_live(mount: str) -> Choice:
    """Return the choice to keep the live files of a mount, however its path is spelled."""
    return Choice(Kind.LIVE_FILES, posixpath.normpath(mount))
