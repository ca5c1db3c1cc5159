"""What machines report about single files with ``mount=rw`` that containers have written."""

from __future__ import annotations

import msgspec


class Written(msgspec.Struct, frozen=True):
    """A machine's copy that differs from a release's file, and is used in its place."""

    source: str
    path: str  # on the machine
    is_conflict: bool  # the author has changed the file too

    def warning(self, machine: str) -> str:
        """Its line in a plan."""
        if self.is_conflict:
            return (
                f"conflict: {machine} keeps the version that a service has written ({self.path}); to use yours, "
                "write it over that one with 'argosy app exec' and tee, and restart the service"
            )
        return (
            f"a service has written it on {machine} ({self.path}); other machines and backups lack that: "
            "to keep it in a volume, fetch it with 'argosy app cp' and mount its folder"
        )
