"""Reads a Compose project by running ``docker compose config``, and passes the result on to the translation.

Using Docker Compose itself means that variables, merged files, includes and profiles behave exactly as they do there.
It needs no running engine.
"""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from argosy_core.rules.apps.choices import Changes, Choice
from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.project import NO_USABLE_CHARACTER, Project, ProjectError, check_name, name_from
from argosy_core.rules.apps.records import Checkout
from argosy_core.rules.compose.model import EXTENSION
from argosy_core.rules.compose.source import Source, unescaped
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.deploy.pruning import digest
from argosy_core.rules.unitfile.names import FILE_SUFFIXES
from argosy_core.rules.unitfile.variables import NAME
from argosy_core.rules.version import VERSION
from kernel.util import presence

from ...units.origins import checkout_at
from .client_proxies import proxy_warnings
from .compose_includes import Interpolate, Key, included_values
from .compose_yaml import to_json
from .disk import LocalDisk
from .invocations import OVERRIDES, has_files_in_variable, invocation_of
from .process_groups import ProcessGroups
from .stated_name import differs_from_folder, stated_name
from .written_services import written_services
lazy from .written_services import written_keys

#: The files that Compose looks for in a folder, in its order of preference.
FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
#: The oldest version of Compose that Argosy is tested with, which is that of Debian 13.
VERSION_MIN = (2, 26)
#: An option of ``config`` that has no effect, and that versions before :data:`VERSION_MIN` refuse.
_VERSION_PROBE = "--variables=false"
#: The seconds after which one run of Compose is given up.
RUN_S_MAX = 120
_HOW_TO_GET = (
    "install it with 'apt install docker-compose' (Debian 13 or later), 'apt install docker-compose-v2' (Ubuntu), "
    "'apt install docker-compose-plugin' (Docker's repository) or 'micromamba install -c conda-forge docker-compose', "
    "or name the program in ARGOSY_COMPOSE"
)
#: A line of Compose's log. The group is the message, which may be quoted.
_LOGGED = re.compile(r'time="[^"]*" level=\w+ msg=(".*"|\S+)')
#: The warnings of Compose that do not matter for a deployment.
_HARMLESS = re.compile(r"`version` is obsolete")
#: What may give a project a profile: the key, a key or variable that brings in other files, or an escape sequence or
#: an encoding that could hide one of these.
_SIGNS_OF_PROFILES = re.compile(rb"profiles|include|extends|COMPOSE_|!!binary|\\[xuU\r\n]|\0")


class _Unfinished(ProjectError):
    """Compose was given up, so that another attempt would only take as long again."""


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
    """The parts of Compose's output that this module reads itself. The translation reads the rest."""

    name: str = ""
    services: dict[str, _Service] = {}
    volumes: dict[str, _Volume] = {}
    secrets: dict[str, _Content] = {}
    configs: dict[str, _Content] = {}


class _Keys(msgspec.Struct):
    keys: str | list[str] = []


class _UninterpolatedService(msgspec.Struct):
    extension: _Keys | str | None = msgspec.field(default=None, name=EXTENSION)  # An empty section is read as text.


class _Uninterpolated(msgspec.Struct):
    services: dict[str, _UninterpolatedService] = {}


class _Reading(msgspec.Struct):
    """What the first runs of Compose tell about a project."""

    #: The project in JSON, with absolute paths and without the extensions of services.
    config: bytes
    #: The project in YAML, with its paths and extensions as they are written.
    written: bytes
    warnings: list[str]
    profiles: list[str]
    #: The name that the project would have if the user had not chosen one.
    default_name: str


def compose_file(path: Path) -> Path | None:
    """Return the Compose file that a path refers to: the path itself, or the default file if it is a folder.

    The result is None for a folder without a Compose file.
    """
    if not presence.is_dir(path):
        return path
    return next((path / name for name in FILE_NAMES if presence.is_file(path / name)), None)


class Heading(NamedTuple):
    """What identifies a project."""

    #: The name that ``app deploy`` gives to it, and the name of its cluster if the file has one.
    name: str
    cluster: str
    checkout: Checkout


def heading_in(folder: Path) -> Heading | None:
    """Identify the project in a folder without translating it, or return None if there is none.

    Like Compose, this also looks for a Compose file in the folders above. Raise :class:`ProjectError` if that fails.
    """
    if compose_file(folder) is None and any(file.suffix in FILE_SUFFIXES for file in folder.iterdir()):
        return Heading(name_from(folder.name), "", checkout_at(folder))
    file = next(filter(None, map(compose_file, (folder, *folder.parents))), None)
    if file is None:
        return None
    program = _Program(find_program(), file.parent, str(file))
    try:
        output, _ = program.config([], ["--format", "json"])
    except _Unfinished:
        raise
    except ProjectError:  # The project may need variables that only its deployments have.
        output, _ = program.config([], ["--no-interpolate", "--format", "json"])
    try:
        document = msgspec.json.decode(output)
    except RecursionError:
        raise _too_deep(file) from None
    name = document.get("name", "")
    extension = document.get("x-argosy")
    cluster = str(extension.get("cluster", "")) if isinstance(extension, dict) else ""
    has_own_name = differs_from_folder(name, file.parent)
    checkout = checkout_at(file.parent, digest([file.read_bytes()]), has_own_name, stated_name(name, file))
    return Heading(name_from(name), cluster, checkout)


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
    """Read and translate a Compose file, or a folder that has one. Raise :class:`ProjectError` if that fails.

    As with Compose, ``files`` replace the default files of a folder, ``env_files`` replace its ``.env``, and the
    override file applies only if no file is named. ``origin`` is the folder that the unit files are meant for. See
    :class:`Source` for ``is_upgraded``.
    """
    translator = read_translator(path, name, profiles, files, env_files, origin, adopt_routes, changes)
    return translator(is_upgraded=is_upgraded)


class Translator(Protocol):
    """A function that translates a project that Compose has already read, and that can be called repeatedly."""

    def __call__(
        self,
        *,
        is_upgraded: bool = True,
        version: str = VERSION,
        deployed: Deployed | None = None,
        joins: Sequence[Choice] = (),
    ) -> Project:
        """Return the translated project, or raise :class:`ProjectError`.

        ``joins`` has new choices that connect it to the networks of other applications. See :class:`Source` for the
        other arguments.
        """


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
    """Run Compose on a project, and return a function that translates the result.

    A caller can thus try several translations, such as earlier ones, without running Compose again. The arguments
    are those of :func:`read_compose`.
    """
    named_files = [*files] if presence.is_dir(path) else [path, *files]
    file = _main_file(path, named_files)
    directory = file.parent.resolve()
    env_options = [f"--env-file={given_file.resolve()}" for given_file in env_files]
    options = _project_options(named_files, name, profiles)
    unnamed_options = _project_options(named_files) if name else None
    needs_listing = _may_have_profiles(directory, named_files, env_files)

    def program_of(compose: list[str]) -> _Program:
        return _Program([*compose, *env_options], directory, str(file))

    compose, reading = _with_recent_compose(
        lambda compose, probe: _read(program_of(compose), options, probe, unnamed_options, needs_listing)
    )
    program = program_of(compose)
    config = reading.config
    _check_profiles(file, profiles, reading.profiles)
    document, variables = _read_missing_from_json(program, config, reading.written)
    services = document.services
    mounts = [(key, mount) for key, service in services.items() for mount in service.volumes]
    own_env_files = [*env_files] or [path for path in [directory / ".env"] if presence.is_file(path)]
    inactive_services = _inactive_services(program, options, document) if {*reading.profiles} - {*profiles} else {}
    interpolate = _interpolator(compose, file, own_env_files)
    source = Source(
        file=str(file),
        directory=_path_text(directory),
        config=config,
        disk=LocalDisk(),
        extensions={key: service.extension for key, service in services.items() if service.extension is not None},
        relative_mounts=_relative_binds(mounts),
        variables=variables,
        inactive_profiles=_inactive_profiles(reading, inactive_services or {}),
        warnings=[*reading.warnings, *_unread_overrides(named_files), *proxy_warnings(config)],
        is_upgraded=True,
        volume_extensions={key: one.extension for key, one in document.volumes.items() if one.extension is not None},
        mount_extensions={(key, mount.target): mount.extension for key, mount in mounts if mount.extension is not None},
        adopts_routes=bool(adopt_routes),
        drops_adopted_routes=adopt_routes is False,
        removed_choices=changes.removed,
        author=(os.getuid(), os.getgid()),
        written=msgspec.json.decode(to_json(reading.written)) if b"x-argosy" in reading.written.lower() else None,
        included_values=included_values(named_files or [file], _unset_variables(document, variables), interpolate),
        inactive_services=inactive_services,
        ended_profiles=changes.ended_profiles,
        uninterpolated_keys=_uninterpolated_keys(program, options, document, named_files),
        written_services=written_services(named_files or _default_files(program, file, own_env_files), interpolate),
    )
    own_digest = digest([read_file.read_bytes() for read_file in named_files or [file] if presence.is_file(read_file)])
    invocation = invocation_of(
        file, named_files, env_files, config, profiles=profiles, adopts_routes=bool(adopt_routes), is_named=bool(name)
    )

    def translated(
        *,
        is_upgraded: bool = True,
        version: str = VERSION,
        deployed: Deployed | None = None,
        joins: Sequence[Choice] = (),
    ) -> Project:
        in_effect = set(deployed.choices).difference(deployed.suspended) if deployed is not None else ()
        choices = changes.applied_to([*sorted(in_effect), *joins])
        given = dataclasses.replace(
            source, is_upgraded=is_upgraded, version=version, deployed=deployed, choices=choices
        )
        project = translate(given, name, _path_text(origin.resolve()) if origin else "")
        return replace(
            project,
            search=replace(project.search, other_projects=(reading.default_name,)),
            digest=own_digest,
            invocation=invocation,
            has_own_name=differs_from_folder(project.search.project, directory),
            stated_name=stated_name(reading.default_name if name else document.name, file, named_files, env_files),
        )

    return translated


def _project_options(files: Sequence[Path], name: str = "", profiles: Sequence[str] = ()) -> list[str]:
    """Return the options that tell Compose a project's files, its name and its profiles."""
    options = [f"--file={file.parent.resolve() / file.name}" for file in files]
    if name:
        options += ["--project-name", check_name(name)]
    return options + [f"--profile={profile}" for profile in profiles]


def _with_recent_compose(read: Callable[[list[str], list[str]], _Reading]) -> tuple[list[str], _Reading]:
    """Call ``read`` with the command of Compose and further options of ``config``. Return the command and the result.

    Asking for the version costs half as much as reading a project, so the first attempt relies on a probe instead. If
    Compose fails, the second one checks the version, may choose another program, and reports the error.
    """
    if installed := _installed_programs():
        try:
            return installed[0], read(installed[0], [_VERSION_PROBE])
        except _Unfinished:
            raise
        except ProjectError:
            pass
    compose = find_program()
    return compose, read(compose, [])


def _read(
    program: _Program, options: list[str], probe: list[str], unnamed_options: list[str] | None, needs_listing: bool
) -> _Reading:
    """Run Compose on a project. ``unnamed_options`` are the options without the user's name for it, if there is one."""
    with ThreadPoolExecutor() as pool:  # Each run of Compose is slow, so they run in parallel.
        try:
            name = pool.submit(_default_project_name, program, unnamed_options) if unnamed_options is not None else None
            listed = pool.submit(lambda: program.config(options, ["--profiles"])[0] if needs_listing else b"")
            runs = (["--format", "json", *probe], ["--no-path-resolution"])
            (config, warnings), (written, _) = pool.map(lambda run: program.config(options, run), runs)
            program.decode(config)  # A program that is not Compose may succeed too.
            return _Reading(config, written, warnings, listed.result().decode().split(), name.result() if name else "")
        finally:
            program.groups.close()


def _may_have_profiles(directory: Path, named_files: Sequence[Path], env_files: Sequence[Path]) -> bool:
    """Return False only if a project with these files certainly has no profile, which saves a run of Compose."""
    if os.environ.get("COMPOSE_FILE") or os.environ.get("COMPOSE_ENV_FILES"):
        return True
    files = named_files or [directory / default for default in (*FILE_NAMES, *OVERRIDES)]
    try:
        present = (path for path in (*files, *env_files, directory / ".env") if presence.exists(path))
        return any(not presence.is_file(path) or _SIGNS_OF_PROFILES.search(path.read_bytes()) for path in present)
    except OSError:
        return True


def _main_file(path: Path, named_files: Sequence[Path]) -> Path:
    """Return the file that Compose reads first, or raise :class:`ProjectError` if there is none."""
    file = named_files[0] if named_files else compose_file(path)
    if file is None:
        raise ProjectError(f"{path}: there is no Compose file ({', '.join(FILE_NAMES)})")
    if file.name.lower().endswith(FILE_SUFFIXES):
        raise ProjectError(f"{path}: expected a Compose file, or a whole folder of unit files")
    return file


def _check_profiles(file: Path, requested: Sequence[str], known: list[str]) -> None:
    """Raise :class:`ProjectError` if the user has asked for a profile that the project does not have."""
    unknown = [profile for profile in requested if profile not in (*known, "*")]
    if unknown:
        raise ProjectError(f"{file}: it has no profile {unknown[0]!r}; its profiles are: {', '.join(known) or 'none'}")


def _relative_binds(mounts: list[tuple[str, _Mount]]) -> dict[tuple[str, str], str]:
    """Return the source of each bind mount that is not written as an absolute path, by service and target."""
    return {
        (service, os.path.normpath(mount.target)): mount.source
        for service, mount in mounts
        if mount.type == "bind" and mount.source[:1] != "/"
    }


def _default_project_name(program: _Program, options: list[str]) -> str:
    """Return the name that Compose gives the project by default, or an empty string if it cannot derive one.

    Volumes from an earlier ``docker compose up`` may carry that name.
    """
    try:
        output, _ = program.config(options, ["--format", "json"])
        return program.decode(output).name
    except ProjectError:
        return ""


def _unread_overrides(named_files: Sequence[Path]) -> list[str]:
    """Return a warning for each override file that ``docker compose up`` would merge, but that is not read."""
    if len(named_files) != 1:
        return []
    file = named_files[0]
    others = (file.with_suffix(f".override{suffix}") for suffix in (".yml", ".yaml") if file.name in FILE_NAMES)
    return [
        f"{other} is not read; to apply it, name the folder instead of the file" for other in others if other.exists()
    ]


def _path_text(path: Path) -> str:
    """Decode a path as UTF-8, as Compose prints it, whatever the locale is."""
    return os.fsencode(path).decode(errors="replace")


def _inactive_profiles(reading: _Reading, inactive_services: dict[str, list[str]]) -> list[str]:
    """Return the profiles that no enabled service has, and those of the services that are not enabled."""
    services = msgspec.json.decode(reading.config).get("services") or {}
    active = {profile for service in services.values() for profile in service.get("profiles", ())}
    return sorted(set(reading.profiles).difference(active).union(*inactive_services.values()))


def _read_missing_from_json(program: _Program, config: bytes, written: bytes) -> tuple[_Document, dict[str, str]]:
    """Return what Compose's JSON output lacks: the project as written, and the variables of secrets and configs.

    The project is decoded from Compose's YAML output, ``written``, which keeps the extensions and relative paths. The
    values of the variables take another run of Compose, which looks them up in the environment and in ``.env``.
    """
    document = program.decode(config)
    names = {content.environment for content in (*document.secrets.values(), *document.configs.values())} - {""}
    as_written = program.decode(written, is_yaml=True)
    if not names:
        return as_written, {}
    values = _environment(program, sorted(names))
    return as_written, {key: value for key, value in values.items() if value is not None}


def _unset_variables(document: _Document, variables: Mapping[str, str]) -> dict[Key, str]:
    """Return the variable of each secret or config that takes its content from one that the project does not set."""
    sections = {"secrets": document.secrets, "configs": document.configs}
    return {
        (section, key): content.environment
        for section, contents in sections.items()
        for key, content in contents.items()
        if NAME.fullmatch(content.environment) and content.environment not in variables
    }


def _default_files(program: _Program, file: Path, own_env_files: Sequence[Path]) -> list[Path]:
    """Return the files that Compose reads if none is named."""
    if has_files_in_variable(own_env_files):
        chosen = _environment(program, ["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR"])
        if listed := chosen["COMPOSE_FILE"]:
            return [program.directory / name for name in listed.split(chosen["COMPOSE_PATH_SEPARATOR"] or os.pathsep)]
    overrides = [path for name in OVERRIDES if presence.exists(path := file.parent / name)]
    return [file, *overrides[:1]]


def _interpolator(compose: list[str], file: Path, own_env_files: Sequence[Path]) -> Interpolate:
    """Return a function that replaces variables as Compose does in a project, or in one that it includes.

    The variables of the including project take precedence.
    """

    def interpolate(env_files: Sequence[Path], texts: Sequence[str]) -> list[str]:
        command = [*compose, *(f"--env-file={path.resolve()}" for path in (*env_files, *own_env_files))]
        program = _Program(command, file.parent.resolve(), str(file))
        environment = {f"VALUE_{number}": text for number, text in enumerate(texts)}
        values = _environment(program, environment)
        return [values[name] or "" for name in environment]

    return interpolate


def _inactive_services(program: _Program, options: list[str], active: _Document) -> dict[str, list[str]] | None:
    """Return the profiles of each service that is not enabled, or None if Compose cannot read those services."""
    try:
        output, _ = program.config([*options, "--profile=*"], ["--format", "json"])
        everything = program.decode(output)
    except ProjectError:
        return None
    inactive = {name: service for name, service in everything.services.items() if name not in active.services}
    return {name: service.profiles for name, service in inactive.items() if service.profiles}


def _uninterpolated_keys(
    program: _Program, options: list[str], document: _Document, named_files: Sequence[Path]
) -> dict[str, list[str]]:
    """Return each service's ``x-argosy.keys`` with its variables.

    That takes another run of Compose, so it is done only for a project that names keys.
    """
    if not any(isinstance(one.extension, dict) and one.extension.get("keys") for one in document.services.values()):
        return {}
    try:
        output, _ = program.config(options, ["--no-interpolate"])
        services = msgspec.json.decode(to_json(output), type=_Uninterpolated).services
    except _Unfinished:
        raise
    except ProjectError, msgspec.DecodeError, ValueError:
        return written_keys(named_files or [program.directory / default for default in (*FILE_NAMES, *OVERRIDES)])
    found = {name: one.extension.keys for name, one in services.items() if isinstance(one.extension, _Keys)}
    return {name: [keys] if isinstance(keys, str) else keys for name, keys in found.items()}


def _environment(program: _Program, environment: Mapping[str, str] | Sequence[str]) -> dict[str, str | None]:
    """Have Compose resolve an ``environment`` section with the project's variables, and return the result.

    This works by passing it a minimal Compose file with a single service on its standard input.
    """
    services = msgspec.json.encode({"values": {"image": "none", "environment": environment}}).decode()
    minimal_file = f"name: values\nservices: {services}\n".encode()
    options = ["--file", "-", "--project-directory", str(program.directory)]
    output, _ = program.config(options, ["--format", "json"], minimal_file)
    return program.decode(output).services["values"].environment


def find_program() -> list[str]:
    """Return the command that runs a recent enough Docker Compose, or raise :class:`ProjectError` with advice.

    ``ARGOSY_COMPOSE`` may name the program. Otherwise ``docker compose`` and ``docker-compose`` are tried.
    """
    chosen = os.environ.get("ARGOSY_COMPOSE", "")
    problem = f"ARGOSY_COMPOSE={chosen} is not Docker Compose" if chosen else "Docker Compose is not installed"
    for command in _installed_programs():
        version = _version(command)
        if version >= VERSION_MIN:
            return command
        if version:
            problem = f"{' '.join(command)} has version {version[0]}.{version[1]}"
    needed = ".".join(map(str, VERSION_MIN))
    raise ProjectError(f"{problem}; reading a Compose file needs version {needed} or later: {_HOW_TO_GET}")


def _installed_programs() -> list[list[str]]:
    """Return the commands that may run Docker Compose and whose programs exist, in the order of preference."""
    chosen = os.environ.get("ARGOSY_COMPOSE", "")
    candidates = [[chosen]] if chosen else [["docker", "compose"], ["docker-compose"]]
    return [[os.path.abspath(path), *words] for name, *words in candidates if (path := shutil.which(name))]


def _version(command: list[str]) -> tuple[int, ...]:
    """Return the major and minor version of a Compose program, or an empty tuple if it does not report one."""
    try:
        done = ProcessGroups().run([*command, "version", "--short"], RUN_S_MAX)
    except OSError, subprocess.TimeoutExpired:
        return ()
    if done.returncode == 0 and done.stdout.strip() == b"dev":  # The build from conda-forge does not know its version.
        return VERSION_MIN
    match = re.match(rb"v?(\d+)\.(\d+)", done.stdout) if done.returncode == 0 else None
    return tuple(map(int, match.groups())) if match else ()


class _Program:
    """Runs Docker Compose in the directory of a project. Its methods raise :class:`ProjectError` if that fails."""

    def __init__(self, command: list[str], directory: Path, file: str) -> None:
        self.directory = directory
        self.groups = ProcessGroups()
        self._command = command
        self._file = file

    def config(self, options: list[str], arguments: list[str], given: bytes = b"") -> tuple[bytes, list[str]]:
        """Run ``docker compose OPTIONS config ARGUMENTS`` on the input ``given``; return its output and warnings."""
        command = [*self._command, *options, "config", *arguments]
        try:
            done = self.groups.run(command, RUN_S_MAX, given, self.directory, {"PWD": str(self.directory)})
        except subprocess.TimeoutExpired:
            raise _Unfinished(
                f"{self._file}: 'docker compose config' did not finish within {RUN_S_MAX} s, and was ended; look for "
                "YAML anchors that multiply each other, and for an include that does not answer"
            ) from None
        except OSError as error:
            raise ProjectError(f"{self._file}: Docker Compose could not read it: {error}") from None
        lines = dict.fromkeys(map(_message, done.stderr.decode(errors="replace").splitlines()))
        messages = [line for line in lines if line and not _HARMLESS.search(line)]
        if done.returncode < 0:
            raise ProjectError(f"{self._file}: Docker Compose was killed by signal {-done.returncode}; try again")
        if done.returncode:
            reason = "\n".join(messages) or f"it exits with {done.returncode}, and gives no reason"
            if "project name must not be empty" in reason:  # Compose has dropped the other characters.
                raise ProjectError(f"{self._file}: the project's name {NO_USABLE_CHARACTER}")
            remedy = "; choose one with --name" if "project name" in reason else ""
            raise ProjectError(f"{self._file}: Docker Compose refuses it: {reason}{remedy}")
        return done.stdout, sorted(messages)

    def decode(self, output: bytes, is_yaml: bool = False) -> _Document:
        """Decode Compose's JSON or YAML output, undoing its escaping of dollar signs."""
        try:
            return msgspec.json.decode(unescaped(to_json(output) if is_yaml else output), type=_Document)
        except RecursionError:
            raise _too_deep(self._file) from None
        except (msgspec.DecodeError, ValueError) as error:
            raise ProjectError(f"{self._file}: the output of 'docker compose config' is unexpected: {error}") from None


def _too_deep(file: str | Path) -> ProjectError:
    return ProjectError(f"{file}: its lists or mappings are nested too deeply; flatten them")


def _message(line: str) -> str:
    """Return the message in a line of Compose's log, without the time, the level and the quoting."""
    match = _LOGGED.match(line)
    if not match:
        return line.strip()
    message = match[1].removeprefix('"').removesuffix('"')
    return re.sub(r"\\(.)", r"\1", message)
