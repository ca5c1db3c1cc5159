"""Adds lines of [X-Argosy] to a unit file, as a last drop-in."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from actors.operator.arguments import DropIn, UnitFile
from argosy_core.rules.unitfile.syntax import UnitFileError


def with_lines(file: UnitFile, name: str, lines_for: Callable[[str], list[str]]) -> UnitFile:
    """The file with the lines that its text needs, and likewise each instance that has drop-ins of its own."""

    def extended(parts: list[DropIn]) -> list[DropIn]:
        text = ""
        with suppress(UnitFileError):  # the host reports it
            text = UnitFile(file.name, file.content, file.path, parts).merged()[0]
        lines = lines_for(text) if text else []
        # this path sorts after those of all other drop-ins
        added = DropIn(f"argosy.service.d/~{name}", "".join(f"{line}\n" for line in ("[X-Argosy]", *lines)))
        return [*parts, added] if lines else parts

    instances = {instance: extended(parts) for instance, parts in file.instances.items()}
    return replace(file, dropins=extended(file.dropins), instances=instances)
