"""What a translation starts from: the output of Compose, and a view of the author's disk."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Protocol

import msgspec

from ..apps.choices import Choice, ChoiceKey
from ..apps.deployed import Deployed
from ..apps.project import ProjectError
from ..apps.records import PARTS_MAX
from ..unitfile.container.private_keys import Access as Access  # noqa: PLC0414 - it is a part of Disk's interface
from ..version import VERSION, is_older
from . import keys
from .model import EXTENSION, Extension, Model, ProjectExtension, VolumeExtension
from .report import Place, Report
from .written import WrittenService

#: The most services of a project.
SERVICES_MAX = PARTS_MAX
#: A valid value for each key of a service's ``x-argosy`` that has no message of its own for a wrong type.
_EXAMPLES = {
    "keys": '["/config/ read", "/services/web/ write"]',
    "lost_after": "5min",
    "max_unavailable": "1",
    "on_partition": "stop",
    "on_volume_loss": "start-empty",
    "prefer_site": "false",
    "priority": "50",
    "serves_without": "[cache]",
    "timeout": "30min",
}


class Kind(Enum):
    """What is at a path."""

    MISSING = auto()
    FILE = auto()
    EMPTY_FOLDER = auto()
    FOLDER = auto()
    #: a socket, a pipe or a device
    SPECIAL = auto()


class Disk(Protocol):
    """The author's files, by absolute paths.  Its methods raise ``OSError``."""

    def kind(self, path: str) -> Kind:
        """What is at a path, following symbolic links."""

    def read(self, path: str, bytes_max: int) -> bytes:
        """The beginning of a file."""

    def access(self, path: str) -> Access:
        """Who may use what is at a path."""

    def can_ship(self, path: str) -> bool:
        """Whether a file or folder is within the limits of ``File=``."""

    def below(self, path: str) -> Sequence[str]:
        """The files and folders at any depth in a folder, sorted, without symbolic links.  A file has none."""
        return ()


@dataclass(frozen=True, slots=True)
class Source:
    """A Compose project, as Compose has read it."""

    file: str  # for messages
    directory: str  # absolute
    #: the output of ``docker compose config --format json``
    config: bytes
    disk: Disk
    #: what that output lacks: each service's ``x-argosy``, and by service and target, the sources of mounts that were
    #: not written as absolute paths
    extensions: Mapping[str, object] = field(default_factory=dict)
    relative_mounts: Mapping[tuple[str, str], str] = field(default_factory=dict)
    #: the values of the variables that secrets and configs come from
    variables: Mapping[str, str] = field(default_factory=dict)
    inactive_profiles: Sequence[str] = ()
    warnings: Sequence[str] = ()
    #: False selects the translation of 0.3.0, for an application that is still stored as that version deployed it
    is_upgraded: bool = True
    #: ``x-argosy`` by volume, and by service and target of a mount
    volume_extensions: Mapping[str, object] = field(default_factory=dict)
    mount_extensions: Mapping[tuple[str, str], object] = field(default_factory=dict)
    #: whether Traefik's labels become routes
    adopts_routes: bool = False
    #: the release of Argosy whose translation is wanted: an earlier one while machines have that, and for an operator
    #: who may not change a stored file.  Whatever changes the units of an unchanged project must ask :meth:`is_since`.
    version: str = VERSION
    #: the live release of the application
    deployed: Deployed | None = None
    #: the project with all its extensions
    written: object = None
    #: what options have chosen, now or for earlier releases
    choices: Sequence[Choice] = ()
    #: by section and key, the values of secrets and configs whose variables only an included project sets
    included_values: Mapping[tuple[str, str], str] = field(default_factory=dict)
    #: the services that no active profile enables, each with its profiles; None if Compose cannot read them
    inactive_services: Mapping[str, Sequence[str]] | None = field(default_factory=dict)
    #: the profiles whose live services are removed
    ended_profiles: Sequence[str] = ()
    #: the user and the group that run the command
    author: tuple[int, int] = (0, 0)
    #: what the options remove on purpose: some choices or routes, and all routes from Traefik's labels
    removed_choices: Sequence[ChoiceKey] = ()
    drops_adopted_routes: bool = False
    #: by service, the entries of ``x-argosy.keys`` before their variables are replaced
    uninterpolated_keys: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: the services before their variables are replaced; None if ``config`` is as its author has written it
    written_services: Mapping[str, WrittenService] | None = None

    def is_since(self, version: str) -> bool:
        """Whether the translation has the changes that this release has made to it."""
        return not is_older(self.version, version)


def unescaped(output: bytes) -> bytes:
    """Compose doubles every dollar sign that it prints, also in keys and paths."""
    return output.replace(b"$$", b"$")


def read(source: Source, report: Report) -> Model:
    """The model of a project, whose other keys are reported; raises :class:`ProjectError`."""
    try:
        document = msgspec.json.decode(unescaped(source.config), type=dict[str, object])
        services = msgspec.convert(document.get("services") or {}, dict[str, dict[str, object]])
        for name in services.keys() & source.extensions.keys():
            services[name][EXTENSION] = source.extensions[name]
        document["services"] = services
        document["volumes"] = volumes = msgspec.convert(document.get("volumes") or {}, dict[str, dict[str, object]])
        for name, volume in volumes.items():
            _extend(volume, source.volume_extensions.get(name), ("volumes", name), report)
        for name, service in services.items():
            service["volumes"] = mounts = msgspec.convert(service.get("volumes") or [], list[dict[str, object]])
            for mount in mounts:
                extension = source.mount_extensions.get((name, str(mount.get("target"))))
                _extend(mount, extension, ("services", name, "volumes"), report)
        own = document.get(EXTENSION, {})
        known = ProjectExtension.__struct_fields__
        if not isinstance(own, dict) or not all(key in known and isinstance(own[key], str) for key in own):
            accepted = "at the top level it accepts only 'kind: stack|compose' and 'cluster: NAME'"
            report.refuse((EXTENSION,), f"{accepted}; other settings belong in a service or a volume")
        elif own.get("cluster") == "":
            report.refuse((EXTENSION, "cluster"), "is empty, perhaps because a variable is not set")
        keys.check(document, report)
        keys.check_extensions(source.written, report)
        for name, service in services.items():
            _check_types(name, service, report)
            _check_schedule(name, service.get(EXTENSION), report)
        report.check()
        model = msgspec.convert(document, Model, strict=False)
    except msgspec.DecodeError as error:
        raise ProjectError(f"{source.file}: the output of 'docker compose config' is unexpected: {error}") from None
    if not model.services:
        hint = f"; choose a profile with --profile: {', '.join(source.inactive_profiles)}"
        raise ProjectError(f"{source.file}: it has no service to run{hint if source.inactive_profiles else ''}")
    if len(model.services) > SERVICES_MAX:
        raise ProjectError(f"{source.file}: services_max: a project has at most {SERVICES_MAX} services")
    return model


def _check_schedule(service: str, extension: object, report: Report) -> None:
    if isinstance(extension, dict) and extension.get("schedule", True) in ("", None):
        why = "is empty, so the job would run as a service, at once and perhaps in a loop; set it, or remove the key"
        report.refuse(("services", service, EXTENSION, "schedule"), why)


def _extend(entry: dict[str, object], extension: object, place: Place, report: Report) -> None:
    """Give a volume or a mount its ``x-argosy``, and check the types in it."""
    try:
        msgspec.convert(entry.setdefault(EXTENSION, extension), VolumeExtension | None, strict=False)
    except msgspec.ValidationError:
        report.refuse((*place, EXTENSION), "expected keys like 'storage: shared', 'size: 10G' and 'sync: false'")


def _check_types(name: str, service: dict[str, object], report: Report) -> None:
    """Compose checks the types of its own keys, but not of an extension."""
    extension = service.get(EXTENSION, {})
    route = extension.get("route", []) if isinstance(extension, dict) else None
    if not all(isinstance(one, str) and one for one in (route if isinstance(route, list) else [route])):
        form = "route: HOST[/PATH][,port=NUMBER][,OPTION...]"
        report.refuse(("services", name, EXTENSION), f"expected the key '{form}', with one route or a list")
    if isinstance(extension, dict):
        if not isinstance(extension.get("schedule", ""), str):
            report.refuse(("services", name, EXTENSION), "expected a quoted string, like schedule: '30 3 * * *'")
        if str(extension.get("heal", True)).lower() not in ("true", "false"):
            report.refuse(("services", name, EXTENSION), "expected 'heal: true' or 'heal: false'")
        dump = extension.get("dump", [])
        if not all(
            isinstance(one, str)
            for one in (extension.get("dump_of", ""), *(dump if isinstance(dump, list) else [dump]))
        ):
            report.refuse(
                ("services", name, EXTENSION), "expected 'dump: COMMAND', a string or a list, and 'dump_of: PATH'"
            )
        for key, example in _EXAMPLES.items():
            try:
                msgspec.convert({key: extension[key]} if key in extension else {}, Extension, strict=False)
            except msgspec.ValidationError:
                report.refuse(("services", name, EXTENSION, key), f"expected a value like '{key}: {example}'")
    if "\\u0000" in msgspec.json.encode(service).decode().replace("\\\\", ""):
        report.refuse(("services", name), "a value has a NUL character, which no container can be given")
