"""Finds a Compose file and Docker Compose, and lets that program read the file.  It needs no engine."""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol

import msgspec
from msgspec.structs import replace

from fleet.apps.choices import Changes, Choice
from fleet.apps.deployed import Deployed
from fleet.apps.project import Project, ProjectError, check_name
from fleet.compose.context import slug
from fleet.compose.model import EXTENSION
from fleet.compose.source import Source, unescaped
from fleet.compose.translation import translate
from fleet.deploy.pruning import digest
from fleet.unitfile.names import FILE_SUFFIXES
from fleet.unitfile.variables import NAME
from fleet.version import VERSION

from .compose_includes import Key, included_values
from .compose_yaml import to_json
from .disk import LocalDisk

#: The files that Compose looks for in a folder, in its order.
FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
#: The first version that Argosy is tested with; Debian 13 has it.
VERSION_MIN = (2, 26)
#: Seconds for one run of Compose.
RUN_S_MAX = 120
_HOW_TO_GET = (
    "install it with 'apt install docker-compose' (Debian 13 or later), 'apt install docker-compose-plugin' (Docker's "
    "repository) or 'micromamba install -c conda-forge docker-compose', or name the program in ARGOSY_COMPOSE"
)
_LOGGED = re.compile(r'time="[^"]*" level=\w+ msg=(".*"|\S+)')
#: Warnings of Compose that do not concern a deployment.
_HARMLESS = re.compile(r"`version` is obsolete")


class _Mount(msgspec.Struct):
    type: str = ""
    source: str = ""
    target: str = ""
    extension: object = msgspec.field(default=None, name=EXTENSION)


class _Volume(msgspec.Struct):
    extension: object = msgspec.field(default=None, name=EXTENSION)


class _Service(msgspec.Struct):
    volumes: list[_Mount] = []
    environment: dict[str, str | None] = {}
    profiles: list[str] = []
    extension: object = msgspec.field(default=None, name=EXTENSION)


class _Content(msgspec.Struct):
    environment: str = ""


class _Document(msgspec.Struct):
    """The parts of Compose's output that are read here."""

    name: str = ""
    services: dict[str, _Service] = {}
    volumes: dict[str, _Volume] = {}
    secrets: dict[str, _Content] = {}
    configs: dict[str, _Content] = {}


def compose_file(path: Path) -> Path | None:
    """The Compose file that a path means: itself, or the one in that folder; None for a folder without one."""
    if not path.is_dir():
        return path
    return next((path / name for name in FILE_NAMES if (path / name).is_file()), None)


def read_compose(
    path: Path,
    name: str = "",
    profiles: Sequence[str] = (),
    files: Sequence[Path] = (),
    env_files: Sequence[Path] = (),
    origin: Path | None = None,
    is_upgraded: bool = True,
    adopt_routes: bool | None = None,
    changes: Changes = Changes(),
) -> Project:
    """The project of a Compose file, or of a folder with one; raises :class:`ProjectError`.

    As with Compose, ``files`` replace those in a folder and ``env_files`` its ``.env``, and the override file applies
    only if no file is named.  ``origin``: the folder that the unit files are meant for.
    ``is_upgraded``: as in :class:`Source`.
    """
    return read_translator(path, name, profiles, files, env_files, origin, adopt_routes, changes)(
        is_upgraded=is_upgraded
    )


class Translator(Protocol):
    """Translates a project that Compose has read; the arguments are as in :class:`Source`."""

    def __call__(
        self,
        *,
        is_upgraded: bool = True,
        version: str = VERSION,
        deployed: Deployed | None = None,
        joins: Sequence[Choice] = (),
    ) -> Project:
        """``joins``: new choices for the networks of other applications.  Raises :class:`ProjectError`."""


def read_translator(
    path: Path,
    name: str = "",
    profiles: Sequence[str] = (),
    files: Sequence[Path] = (),
    env_files: Sequence[Path] = (),
    origin: Path | None = None,
    adopt_routes: bool | None = None,
    changes: Changes = Changes(),
) -> Translator:
    """As :func:`read_compose`, for a caller who translates the project in several ways; Compose runs only here."""
    named = [*files] if path.is_dir() else [path, *files]
    file = named[0] if named else compose_file(path)
    if file is None:
        raise ProjectError(f"{path}: there is no Compose file ({', '.join(FILE_NAMES)})")
    if file.name.lower().endswith(FILE_SUFFIXES):
        raise ProjectError(f"{path}: expected a Compose file, or a whole folder of unit files")
    directory = file.parent.resolve()
    compose = find_program()
    command = [*compose, *(f"--env-file={one.resolve()}" for one in env_files)]
    program = _Program(command, directory, str(file))
    options = [f"--file={one.parent.resolve() / one.name}" for one in named]
    unnamed = [*options]
    options += ["--project-name", check_name(name)] if name else []
    options += [f"--profile={profile}" for profile in profiles]
    with ThreadPoolExecutor() as pool:
        usual = pool.submit(lambda: _usual_name(program, unnamed) if name else "")
        runs = (["--format", "json"], ["--no-path-resolution"], ["--profiles"])
        (config, warnings), (written, _), (listed, _) = pool.map(lambda run: program.config(options, run), runs)
    known, active = listed.decode().split(), _active_profiles(config)
    if unknown := [profile for profile in profiles if profile not in (*known, "*")]:
        raise ProjectError(f"{file}: it has no profile {unknown[0]!r}; its profiles are: {', '.join(known) or 'none'}")
    document, variables = _left_out(program, config, written)
    services = document.services
    mounts = [(key, mount) for key, service in services.items() for mount in service.volumes]
    source = Source(
        str(file),
        _text(directory),
        config,
        LocalDisk(),
        {key: service.extension for key, service in services.items() if service.extension is not None},
        {
            (key, os.path.normpath(one.target)): one.source
            for key, one in mounts
            if one.type == "bind" and one.source[:1] != "/"
        },
        variables,
        sorted({*known} - active),
        [*warnings, *(_unread_overrides(file) if len(named) == 1 else ())],
        True,
        {key: one.extension for key, one in document.volumes.items() if one.extension is not None},
        {(key, one.target): one.extension for key, one in mounts if one.extension is not None},
        adopts_routes=bool(adopt_routes),
        written=msgspec.json.decode(to_json(written)) if b"x-argosy" in written.lower() else None,
    )
    own_env_files = [*env_files] or [path for path in [directory / ".env"] if path.is_file()]
    source = dataclasses.replace(
        source,
        included_values=_of_includes(compose, named or [file], own_env_files, _unset(document, variables)),
        inactive_services=_inactive_services(program, options, document) if source.inactive_profiles else {},
    )
    other_name, own_digest = usual.result(), digest([one.read_bytes() for one in named or [file] if one.is_file()])

    def translated(
        *,
        is_upgraded: bool = True,
        version: str = VERSION,
        deployed: Deployed | None = None,
        joins: Sequence[Choice] = (),
    ) -> Project:
        choices = changes.applied_to([*(deployed.choices if deployed is not None else ()), *joins])
        given = dataclasses.replace(
            source, is_upgraded=is_upgraded, version=version, deployed=deployed, choices=choices
        )
        project = translate(given, name, _text(origin.resolve()) if origin else "")
        return replace(
            project,
            search=replace(project.search, other_projects=(other_name,)),
            digest=own_digest,
            has_own_name=slug(project.search.project).replace("-", "") != slug(directory.name).replace("-", ""),
        )

    return translated


def _usual_name(program: _Program, options: list[str]) -> str:
    """What Compose calls a project if it is given no name; empty if it needs one."""
    try:
        return program.decode(program.config(options, ["--format", "json"])[0]).name
    except ProjectError:
        return ""


def _unread_overrides(file: Path) -> list[str]:
    """Warnings about the files that ``docker compose up`` would merge into this one."""
    others = (file.with_suffix(f".override{suffix}") for suffix in (".yml", ".yaml") if file.name in FILE_NAMES)
    return [
        f"{other} is not read; to apply it, name the folder instead of the file" for other in others if other.exists()
    ]


def _text(path: Path) -> str:
    """A path as Compose prints it, whatever the locale."""
    return os.fsencode(path).decode(errors="replace")


def _active_profiles(config: bytes) -> set[str]:
    services = msgspec.json.decode(config).get("services") or {}
    return {profile for service in services.values() for profile in service.get("profiles", ())}


def _left_out(program: _Program, config: bytes, written: bytes) -> tuple[_Document, dict[str, str]]:
    """What Compose's JSON lacks: the project as it is written, and the variables of secrets and configs.

    Its YAML has the extensions.  It gives a variable without a value the one from the environment or
    ``.env``.
    """
    document = program.decode(config)
    names = {one.environment for one in (*document.secrets.values(), *document.configs.values())} - {""}
    as_written = program.decode(written, is_yaml=True)
    if not names:
        return as_written, {}
    values = _environment(program, sorted(names))
    return as_written, {key: value for key, value in values.items() if value is not None}


def _unset(document: _Document, variables: Mapping[str, str]) -> dict[Key, str]:
    """The secrets and configs whose variables the project itself does not set, each with that variable."""
    sections = {"secrets": document.secrets, "configs": document.configs}
    return {
        (section, key): content.environment
        for section, contents in sections.items()
        for key, content in contents.items()
        if NAME.fullmatch(content.environment) and content.environment not in variables
    }


def _of_includes(
    compose: list[str], files: Sequence[Path], own_env_files: Sequence[Path], wanted: Mapping[Key, str]
) -> dict[Key, str]:
    """The values that included projects have for these.  The including project's variables take precedence."""

    def interpolate(env_files: Sequence[Path], texts: Sequence[str]) -> list[str]:
        command = [*compose, *(f"--env-file={path.resolve()}" for path in (*env_files, *own_env_files))]
        program = _Program(command, files[0].parent.resolve(), str(files[0]))
        environment = {f"VALUE_{number}": text for number, text in enumerate(texts)}
        values = _environment(program, environment)
        return [values[name] or "" for name in environment]

    return included_values(files, wanted, interpolate) if wanted else {}


def _inactive_services(program: _Program, options: list[str], active: _Document) -> dict[str, list[str]]:
    """The profiles of each service that is left out; none if Compose cannot read those services."""
    try:
        everything = program.decode(program.config([*options, "--profile=*"], ["--format", "json"])[0])
    except ProjectError:
        return {}
    inactive = {name: service for name, service in everything.services.items() if name not in active.services}
    return {name: service.profiles for name, service in inactive.items() if service.profiles}


def _environment(program: _Program, environment: Mapping[str, str] | Sequence[str]) -> dict[str, str | None]:
    """What Compose makes of a service's ``environment`` in the project's directory."""
    services = msgspec.json.encode({"values": {"image": "none", "environment": environment}}).decode()
    question = f"name: values\nservices: {services}\n".encode()
    options = ["--file", "-", "--project-directory", str(program.directory)]
    return program.decode(program.config(options, ["--format", "json"], question)[0]).services["values"].environment


def find_program() -> list[str]:
    """The command that runs Docker Compose; raises :class:`ProjectError` if there is no suitable one."""
    chosen = os.environ.get("ARGOSY_COMPOSE", "")
    problem = f"ARGOSY_COMPOSE={chosen} is not Docker Compose" if chosen else "Docker Compose is not installed"
    for name, *words in [[chosen]] if chosen else (["docker", "compose"], ["docker-compose"]):
        command = [os.path.abspath(shutil.which(name) or name), *words]
        version = _version(command) if shutil.which(name) else ()
        if version >= VERSION_MIN:
            return command
        if version:
            problem = f"{' '.join(command)} has version {version[0]}.{version[1]}"
    needed = ".".join(map(str, VERSION_MIN))
    raise ProjectError(f"{problem}; reading a Compose file needs version {needed} or later: {_HOW_TO_GET}")


def _version(command: list[str]) -> tuple[int, ...]:
    try:
        done = subprocess.run([*command, "version", "--short"], capture_output=True, timeout=RUN_S_MAX, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return ()
    if done.returncode == 0 and done.stdout.strip() == b"dev":  # conda-forge's build does not know its version
        return VERSION_MIN
    found = re.match(rb"v?(\d+)\.(\d+)", done.stdout) if done.returncode == 0 else None
    return tuple(map(int, found.groups())) if found else ()


class _Program:
    """Runs Compose in the directory of a project; its methods raise :class:`ProjectError`."""

    def __init__(self, command: list[str], directory: Path, file: str) -> None:
        self.directory = directory
        self._command = command
        self._file = file

    def config(self, options: list[str], arguments: list[str], given: bytes = b"") -> tuple[bytes, list[str]]:
        """The output of its command ``config``, and its warnings."""
        try:
            done = subprocess.run(
                [*self._command, *options, "config", *arguments],
                input=given,
                capture_output=True,
                cwd=self.directory,
                env={**os.environ, "PWD": str(self.directory)},
                timeout=RUN_S_MAX,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise ProjectError(f"{self._file}: Docker Compose could not read it: {error}") from None
        lines = dict.fromkeys(map(_message, done.stderr.decode(errors="replace").splitlines()))
        said = [line for line in lines if line and not _HARMLESS.search(line)]
        if done.returncode < 0:
            raise ProjectError(f"{self._file}: Docker Compose was killed by signal {-done.returncode}; try again")
        if done.returncode:
            reason = "\n".join(said) or f"it exits with {done.returncode}, and gives no reason"
            remedy = "; choose one with --name" if "project name" in reason else ""
            raise ProjectError(f"{self._file}: Docker Compose refuses it: {reason}{remedy}")
        return done.stdout, sorted(said)

    def decode(self, output: bytes, is_yaml: bool = False) -> _Document:
        """Read its output."""
        try:
            return msgspec.json.decode(unescaped(to_json(output) if is_yaml else output), type=_Document)
        except (msgspec.DecodeError, ValueError) as error:
            raise ProjectError(f"{self._file}: the output of 'docker compose config' is unexpected: {error}") from None


def _message(line: str) -> str:
    """A line of Compose's log, without its time and level."""
    found = _LOGGED.match(line)
    return re.sub(r"\\(.)", r"\1", found[1].removeprefix('"').removesuffix('"')) if found else line.strip()
