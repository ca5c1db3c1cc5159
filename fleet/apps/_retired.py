"""Released functions that Argosy no longer calls.  Programs reach them through ``kernel/_alias_table.py``."""

from __future__ import annotations

from .confinement import VOLUME, written_by_file


def written_volumes(unit: str, text: str) -> set[str]:
    """Return the volumes that the containers of a file may change; ``*`` stands for the name of any instance."""
    return {storage.name for storage in written_by_file(unit, text) if storage.kind == VOLUME}
