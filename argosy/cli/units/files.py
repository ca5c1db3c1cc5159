"""Reads unit files and their drop-ins from the operator's disk."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from actors.operator.arguments import DropIn, UnitFile
from argosy_core.rules.unitfile import dropins, names, pins, syntax
from argosy_core.rules.unitfile.container import companions
from argosy_core.rules.unitfile.directives import limits
from argosy_core.rules.unitfile.syntax import Problem, UnitFileError
from kernel.util.text import TextError
from kernel.util.text_file import read_text

from ..session import USAGE, ClientSession, die, warn
from .folders import DropInFolders, dropin_files, skipped_note, unit_files
lazy from ..images.project import build_images


def read_file(path: str) -> UnitFile:
    """One unit file, without the rest of its pod; see :func:`read_files`."""
    return read_files([path])[0]


def read_files(paths: Iterable[str], with_folders: bool = False) -> list[UnitFile]:
    """Unit files with their drop-ins, as hosts take them; prints notes, and exits if one cannot be read.

    ``with_folders``: a folder stands for the unit files in it.  A container brings its pod, and a pod that is given
    without any of its containers brings those beside it.
    """
    reader = FileReader()
    found = []
    parts = []
    try:
        for path in paths:
            if with_folders and os.path.isdir(path):
                found += reader.read_folder(Path(path))
            elif path.endswith(companions.SUFFIXES):
                parts.append(path)
            else:
                found.append(reader.read(path))
        found += reader.read_rest_of_pods()
        for path in parts:
            if not reader.has_added(Path(path)):
                raise _error(path, "it is stored as a part of the containers that name it; give their files too")
    except UnitFileError as error:
        die(str(error), USAGE)
    finally:
        for note in reader.take_notes():
            warn(note)
    return found


def with_builds(session: ClientSession, files: list[UnitFile], dry_run: bool = False) -> list[UnitFile]:
    """The files with the images of their ``.build`` files, which are built and, unless in a dry run, pushed."""
    if not any(path.endswith(".build") for file in files for path in file.paths):
        return files
    return build_images(session, files, dry_run)


class FileReader:
    """Reads the files of one command, up to its limits.  Its methods raise :class:`UnitFileError`."""

    def __init__(self) -> None:
        self._notes: dict[str, None] = {}
        self._folders = DropInFolders()
        self._added: set[Path] = set()  # files that have become a part of a container
        self._read: set[Path] = set()  # unit files
        self._files = self._size = 0

    def has_added(self, file: Path) -> bool:
        """Whether a file such as ``data.volume`` has become a part of a container."""
        return file.absolute() in self._added

    def take_notes(self) -> list[str]:
        """What was skipped or renamed since the last call."""
        notes = self._notes
        self._notes = {}
        return list(notes)

    def read_folder(self, folder: Path) -> list[UnitFile]:
        """The unit files in a folder; everything else that is visible there gets a note."""
        files, others = unit_files(folder)
        found = [self.read(str(file)) for file in files]
        skipped = [other for other in others if not self._folders.is_used(other) and not self.has_added(other)]
        shipped = {source.partition("/")[0] for file in found for source in _sources(file)}
        skipped = [other for other in skipped if other.name not in shipped]
        self._note(skipped_note(folder, skipped, "a unit file, or a folder with drop-ins of one"))
        if not found:
            raise _error(folder, f"there are no unit files ({', '.join(f'*{end}' for end in names.FILE_SUFFIXES)})")
        return found

    def read_rest_of_pods(self) -> list[UnitFile]:
        """The pods of the containers that were read, and the containers of pods of which none was read."""
        found = []
        for pod in sorted(file for file in self._read - self._added if file.suffix == ".pod"):
            named = re.compile(rf"""^\s*Pod\s*=\s*"?{re.escape(pod.name)}"?\s*$""", re.MULTILINE)
            beside = (file for file in unit_files(pod.parent)[0] if file.suffix == ".container")
            found += [self.read(str(file)) for file in beside if named.search(_text(file))]
        return found + [self.read(str(pod)) for pod in sorted(self._added - self._read) if pod.suffix == ".pod"]

    def read(self, path: str) -> UnitFile:
        """A unit file, with the drop-ins from all folders beside it that apply to it.

        A file such as ``data.volume`` is no unit: it is returned as a part of a container, to be checked.
        """
        file = Path(path)
        content = _text(path)
        if path.endswith(companions.SUFFIXES):
            return UnitFile("any.container", companions.user_of(file.name), _shown(path), [self._companion(file)])
        self._read.add(file.absolute())
        if file.suffix == ".pod" and not any(setting.section == "Pod" for setting in syntax.read("", content).settings):
            content += "\n\n[Pod]\nServiceName=\n"  # Quadlet accepts a pod without any key
        try:
            file_name = names.of_file(file.name)
            name = names.parse(file_name)
        except names.NameError_ as error:
            raise _error(path, str(error)) from None
        if "." in file_name and not file_name.endswith(names.FILE_SUFFIXES):
            self._note(f"{path}: its name does not end in that of a kind of unit, so the unit is {name.full}")
        suffix = Path(file_name).suffix if file_name.endswith(names.FILE_SUFFIXES) else name.suffix
        aliases = _aliases(content, name)
        shared = self._dropins(file, _folders(file, name, suffix, aliases), len(content))
        shared += self._companions(file, content, shared)
        size = len(content) + _size(shared)
        of_instances: dict[str, list[DropIn]] = {}
        for instance in self._folders.instances(file.parent, name, suffix) if name.is_template else ():
            if len(of_instances) == dropins.INSTANCES_MAX:
                raise dropins.too_many_instances(path)
            own, *others = (names.parse(one.full.replace("@", f"@{instance}", 1)) for one in (name, *aliases))
            size += len(content)
            of_instances[instance] = self._dropins(file, dropins.folders(own, suffix, others), size)
            of_instances[instance] += self._companions(file, content, of_instances[instance])
            size += _size(of_instances[instance])
        self._files, self._size = self._files + 1, self._size + size
        if excess := limits.of_command(self._files, self._size):
            raise _error(path, excess)
        return UnitFile(file_name, content, _shown(path), shared, of_instances)

    def _dropins(self, file: Path, groups: list[list[str]], size: int) -> list[DropIn]:
        """The drop-ins in groups of folders; ``size``: of what the unit has already."""
        found: list[DropIn] = []
        for group in groups:
            chosen: dict[str, Path] = {}
            for folder in self._folders.existing(file, group):
                parts, others = dropin_files(folder)
                self._note(skipped_note(folder, others, "a drop-in (*.conf)"))
                for part in parts:
                    if (first := chosen.setdefault(part.name, part)) != part:
                        self._note(f"{part} does not apply where {first} does, because it has the same name")
            for part in chosen.values():
                found.append(DropIn(_shown(part), _text(part)))
                size += len(found[-1].content)
                dropins.check_size(str(file), len(found), size)
        return found

    def _companions(self, file: Path, content: str, parts: list[DropIn]) -> list[DropIn]:
        """What a container takes from its directory, in the form of drop-ins; the parser reports missing files."""
        headers = [f"[{section}]" for section in companions.SECTIONS]
        if not any(header in text for text in (content, *(part.content for part in parts)) for header in headers):
            return []
        found: list[DropIn] = []
        while True:  # a pod's file names volumes
            settings = syntax.read("", UnitFile(file.name, content, _shown(file), parts + found).merged()[0]).settings
            wanted, needs_directory = companions.needs([] if limits.of_file("", settings) else settings)
            if len(wanted) + len(found) > companions.FILES_MAX:
                raise _error(file, f"companions_max: it names more than {companions.FILES_MAX} files beside it")
            have = {part.path for part in found}
            more = [name for name in wanted if name not in have and os.path.isfile(file.parent / name)]
            found += [self._companion(file.parent / name) for name in more]
            if not any(name.endswith(".pod") for name in more):
                break
        if needs_directory:
            directory = _shown(os.path.abspath(file.parent))
            found.append(DropIn("directory", companions.directory_part(directory)))
            where = f"below {directory} on the machine that runs the unit"
            self._note(f"{_shown(file)}: its relative paths are {where}; File= in [X-Argosy] ships files to it")
        return found

    def _companion(self, file: Path) -> DropIn:
        """A file that a container names, with its own drop-ins."""
        text = _text(file)
        try:
            name = names.parse(f"{file.stem}.service")
        except names.NameError_ as error:
            raise _error(file, str(error)) from None
        parts = self._dropins(file, dropins.folders(name, file.suffix)[:1], len(text))
        self._added.add(file.absolute())
        return DropIn(
            file.name, companions.embedded(file.name, UnitFile(file.name, text, file.name, parts).merged()[0])
        )

    def _note(self, text: str) -> None:
        if text:
            self._notes[text] = None


def _folders(file: Path, name: names.UnitName, suffix: str, aliases: list[names.UnitName]) -> list[list[str]]:
    """The folders of a unit's drop-ins; Quadlet's are named after the file, which for a pod is not its unit's name."""
    groups = dropins.folders(name, suffix, aliases)
    return dropins.folders(names.parse(f"{file.stem}.service"), suffix)[:1] + groups[1:] if suffix == ".pod" else groups


def _aliases(content: str, name: names.UnitName) -> list[names.UnitName]:
    """The other names that a file gives its unit; the parser reports invalid ones."""
    found: list[names.UnitName] = []
    for setting in syntax.read("", content).settings if "Alias" in content else ():
        if (setting.section, setting.key) == ("Install", "Alias"):
            found = found if setting.value else []
            for word in setting.value.split():
                with suppress(names.NameError_):
                    found.append(names.parse(word))
    return [alias for alias in found[: limits.ENTRIES_MAX] if alias.is_template == name.is_template]


def _sources(file: UnitFile) -> list[str]:
    """What a file or its drop-ins name in ``File=``."""
    return [
        source for text in (file.content, *(part.content for part in file.dropins)) for source in pins.sources(text)
    ]


def _size(parts: list[DropIn]) -> int:
    return sum(len(part.content) for part in parts)


def _text(path: str | Path) -> str:
    try:
        return read_text(path, syntax.FILE_BYTES_MAX)
    except TextError as error:
        raise _error(path, str(error)) from None


def _shown(path: str | Path) -> str:
    """A path as text that can be sent, and that is the same in every locale."""
    return os.fsencode(path).decode("utf-8", "replace")


def _error(path: str | Path, text: str) -> UnitFileError:
    return UnitFileError([Problem(_shown(path), 0, "", text)])
