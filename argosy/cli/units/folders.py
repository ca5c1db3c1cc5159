"""Finds unit files and drop-ins in folders.  As in systemd, hidden files do not count."""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from argosy_core.rules.unitfile import dropins, names
from argosy_core.rules.unitfile.syntax import Problem, UnitFileError
from argosy_core.rules.wording import first_of

#: The maximum number of entries in a folder of unit files or of drop-ins.
ENTRIES_MAX = 20_000
#: The number of skipped entries of one folder that a note names.
SKIPPED_SHOWN_MAX = 20


def unit_files(folder: Path) -> tuple[list[Path], list[Path]]:
    """The unit files in a folder, and its other entries; raises :class:`UnitFileError`."""
    return _split(folder, names.FILE_SUFFIXES)


def dropin_files(folder: Path) -> tuple[list[Path], list[Path]]:
    """The drop-ins in a folder, and its other entries; raises :class:`UnitFileError`."""
    return _split(folder, (".conf",))


def _split(folder: Path, suffixes: tuple[str, ...]) -> tuple[list[Path], list[Path]]:
    try:
        with os.scandir(folder) as scan:
            entries = sorted(islice(scan, ENTRIES_MAX + 1), key=lambda entry: entry.name)
    except OSError as error:
        raise UnitFileError([Problem(str(folder), 0, "", str(error.strerror))]) from None
    if len(entries) > ENTRIES_MAX:
        raise UnitFileError([Problem(str(folder), 0, "", f"folder_entries_max: more than {ENTRIES_MAX} entries")])
    files = []
    others = []
    for entry in entries:
        has_suffix = entry.name.lower().endswith(suffixes)
        is_hidden = entry.name.startswith(".")
        if has_suffix and not is_hidden and not entry.is_dir():
            files.append(folder / entry.name)
        elif has_suffix or not is_hidden:
            others.append(folder / entry.name)
    return files, others


def skipped_note(folder: Path, skipped: list[Path], wanted: str) -> str:
    """A note on the entries of a folder that are not what is ``wanted``; those that look like units come first."""
    if not skipped:
        return ""
    kinds = (*names.FILE_SUFFIXES, *names.FOREIGN, ".d")
    ordered = sorted(skipped, key=lambda path: not any(suffix.lower() in kinds for suffix in path.suffixes))
    shown = first_of([f"{path.name}/" if path.is_dir() else path.name for path in ordered], SKIPPED_SHOWN_MAX)
    return f"{folder}: skipped, because hidden or not {wanted}: {shown}"


class DropInFolders:
    """The folders of drop-ins beside unit files, and which of them apply to a unit."""

    def __init__(self) -> None:
        self._used: set[Path] = set()
        self._instances: dict[Path, dict[str, list[str]]] = {}

    def is_used(self, folder: Path) -> bool:
        """Whether :meth:`existing` has found it."""
        return folder in self._used

    def existing(self, file: Path, folders: list[str]) -> Iterator[Path]:
        """Those of the folders that exist beside a file.  Its own may be spelt as the file is: ``web.SERVICE.d``."""
        for name in dict.fromkeys([*folders[:1], *_as_spelt(file, folders), *folders]):
            if os.path.isdir(folder := file.parent / name):
                self._used.add(folder)
                yield folder

    def instances(self, parent: Path, template: names.UnitName, file_suffix: str) -> list[str]:
        """The instances of a template for which there are folders of their own."""
        if parent not in self._instances:
            self._instances[parent] = _instances_by_template(parent)
        by_template = self._instances[parent]
        folders = (folder for group in dropins.folders(template, file_suffix) for folder in group)
        return sorted({instance for folder in folders for instance in by_template.get(folder, ())})


def _as_spelt(file: Path, folders: list[str]) -> list[str]:
    """``FILE.d`` for a file whose suffix is missing or in upper case, if it stands for one of these folders."""
    own = names.of_file(file.name)
    is_own = f"{own}.d" in folders or (not own.endswith(names.FILE_SUFFIXES) and f"{own}.service.d" in folders)
    return [f"{file.name}.d"] if is_own else []


def _instances_by_template(parent: Path) -> dict[str, list[str]]:
    """``{"shop@.service.d": ["2"]}`` for a folder that has ``shop@2.service.d``."""
    found: dict[str, list[str]] = {}
    for folder in parent.glob("*@*.d"):
        file_name = folder.name.removesuffix(".d")
        try:
            name = names.parse(file_name)
        except names.NameError_:
            continue
        if name.instance and folder.is_dir():
            found.setdefault(f"{name.prefix}@{Path(file_name).suffix}.d", []).append(name.instance)
    return found
