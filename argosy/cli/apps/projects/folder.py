"""Reads a project from a folder of unit files, and gives its files the application's namespace."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from actors.operator.arguments import DropIn, UnitFile
from argosy_core.rules.apps import namespace
from argosy_core.rules.apps.data_search import Search
from argosy_core.rules.apps.namespace import DEFAULT_NETWORK, Namespace
from argosy_core.rules.apps.project import Import, Project, ProjectError, name_from, scoped
from argosy_core.rules.unitfile import dropins, names, parser, secrets, syntax
from argosy_core.rules.unitfile.container import companions
from kernel.util import presence
from kernel.util.text import TextError
from kernel.util.text_file import read_text

from ...session import warn
from ...units.files import FileReader
from ...units.folders import skipped_note, unit_files

#: Beside the unit files: a file for the value of each secret, and a folder for what each volume starts with.
SECRETS = "secrets"
VOLUMES = "volumes"
#: The drop-in that completes each unit; drop-ins are merged in the order of their names.
_ADDED = "~application"


class Units(NamedTuple):
    """The unit files of an application as hosts take them, and the number of instances of its templates."""

    files: list[UnitFile]
    replicas: dict[str, int]


def read_folder(folder: Path, name: str) -> Project:
    """The project in a folder; its unit files stay on the disk.  Raises :class:`ProjectError`."""
    directory = folder.resolve()
    try:
        values = {file.name: _secret(file) for file in _visible(directory / SECRETS) if presence.is_file(file)}
        imports = [
            Import(f"{one.name}.volume", str(one.resolve()))
            for one in _visible(directory / VOLUMES)
            if presence.is_dir(one)
        ]
    except OSError as error:
        raise ProjectError(f"{error.filename}: {error.strerror}") from None
    name = name or name_from(directory.name)
    return Project(name, str(directory), {}, values, imports, search=_search(directory, name))


def _search(directory: Path, name: str) -> Search:
    """The folder may have been converted from a Compose project of the application's name."""
    services = [file.stem.removesuffix("@") for file in directory.glob("*.container")]
    return Search(
        other_projects=(name, name.replace("-", "_")) if services else (),
        keys={scoped(name, file.stem): file.stem for file in directory.glob("*.volume")},
        services={service: f"{name}-{service}" for service in services},
    )


def _visible(folder: Path) -> list[Path]:
    return sorted(one for one in folder.iterdir() if not one.name.startswith(".")) if presence.is_dir(folder) else []


def _secret(file: Path) -> bytes:
    with file.open("rb") as stream:
        value = stream.read(secrets.SECRET_BYTES_MAX + 1)
    if not 0 < len(value) <= secrets.SECRET_BYTES_MAX:
        raise ProjectError(f"{file}: secret_bytes_max: a secret has 1 to {secrets.SECRET_BYTES_MAX} bytes")
    return value


def units_of(project: Project) -> Units:
    """A project's units in its namespace; raises :class:`ProjectError` or ``UnitFileError``."""
    if not project.files:
        return _in_namespace(project.name, *_read(Path(project.directory)))
    with tempfile.TemporaryDirectory() as temporary:
        for path, text in project.files.items():
            (Path(temporary) / path).parent.mkdir(parents=True, exist_ok=True)
            (Path(temporary) / path).write_text(text, encoding="utf-8")
        files, network = _read(Path(temporary), is_quiet=True)
    return _in_namespace(project.name, [_moved(file, temporary, project.directory) for file in files], network)


def _read(folder: Path, is_quiet: bool = False) -> tuple[list[UnitFile], str]:
    """The unit files in a folder, and the text of its default network."""
    reader = FileReader()
    paths, others = unit_files(folder)
    if not paths:
        kinds = ", ".join(f"*{suffix}" for suffix in names.FILE_SUFFIXES)
        raise ProjectError(f"{folder}: there is no Compose file, and there are no unit files ({kinds})")
    files = [reader.read(str(path)) for path in paths]
    misnamed = [one for one in others if one.is_file() and {*map(str.lower, one.suffixes)} & {*names.FILE_SUFFIXES}]
    for note in () if is_quiet else filter(None, [*reader.take_notes(), skipped_note(folder, misnamed, "a unit file")]):
        warn(note)
    network = folder / DEFAULT_NETWORK
    if not presence.is_file(network):
        return files, "[Network]\n"
    user = reader.read(str(network))  # it becomes a part of a drop-in, whose positions would tell its author nothing
    text, origins = user.merged()
    parser.check(user.name, text, user.path, origins)
    try:
        return files, read_text(network, syntax.FILE_BYTES_MAX)
    except TextError as error:
        raise ProjectError(f"{network}: {error}") from None


def _moved(file: UnitFile, source: str, target: str) -> UnitFile:
    """A file as if it had been read in another directory."""

    def moved(parts: list[DropIn]) -> list[DropIn]:
        return [
            DropIn(part.path, companions.directory_part(target))
            if part.path == "directory"
            else DropIn(part.path.replace(source, target, 1), part.content)
            for part in parts
        ]

    instances = {instance: moved(parts) for instance, parts in file.instances.items()}
    return replace(file, path=file.path.replace(source, target, 1), dropins=moved(file.dropins), instances=instances)


def _in_namespace(application: str, files: list[UnitFile], network: str) -> Units:
    def whole(file: UnitFile, parts: list[DropIn]) -> str:
        return dropins.merge(file.path, file.content, [(part.path, part.content) for part in parts])[0]

    def completed(file: UnitFile, parts: list[DropIn]) -> list[DropIn]:
        added = space.additions(file.name, whole(file, parts), network)
        dropins = [DropIn(part.path, space.rewrite(part.content)) for part in parts]
        if added:
            dropins.append(DropIn(_ADDED, added))
        return dropins

    space = Namespace(application, [(file.name, whole(file, file.dropins)) for file in files])
    found = Units([], {})
    for file in files:
        name = space.file_name(file.name)
        instances = {instance: completed(file, parts) for instance, parts in file.instances.items()}
        found.files.append(
            UnitFile(name, space.rewrite(file.content), file.path, completed(file, file.dropins), instances)
        )
        if (count := namespace.replicas(file.name, whole(file, file.dropins))) is not None:
            found.replicas[names.parse(name).full] = count
    return found
