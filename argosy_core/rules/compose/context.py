"""The state that the parts of a translation share: the model, the files so far, and the names in them."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from ..apps.choices import Choice, ChoiceKey
from ..apps.project import Import, WritablePath, slug
from .model import Model, Service
from .report import Place, Report
from .source import Kind, Source
from .text import UnitText
lazy from ..unitfile.container.private_keys import PrivateKey
lazy from ..volumes.machine_paths import is_within

_START_BYTES = 200
COMPLETED = "service_completed_successfully"
HEALTHY = "service_healthy"


class Names:
    """Gives things of one kind distinct names of lower-case letters, digits and hyphens."""

    def __init__(self) -> None:
        self._given: dict[object, str] = {}
        self._taken: set[str] = set()

    def of(self, thing: object, wish: str) -> str:
        """The name of a thing; the first call decides it."""
        if thing not in self._given:
            name = stem = slug(wish)
            number = 1
            while name in self._taken:
                number += 1
                name = f"{stem}-{number}"
            self.reserve(thing, name)
        return self._given[thing]

    def reserve(self, thing: object, name: str) -> None:
        """Give a thing exactly this name."""
        self._given[thing] = name
        self._taken.add(name)


def stems_of(services: Collection[str], live: Mapping[str, str]) -> dict[str, str]:
    """Return the stem of each service's unit. ``live`` services keep theirs; then come names that are valid stems."""
    names = Names()
    for name in live.keys() & services:
        names.reserve(name, live[name])
    return {name: names.of(name, name) for name in sorted(services, key=lambda name: (slug(name) != name, name))}


@dataclass(slots=True)
class Unit:
    """The unit of a service."""

    name: str  # in the Compose file
    stem: str  # of its file
    service: Service
    text: UnitText
    is_job: bool
    replicas: int | None  # None: it is no template
    pod: UnitText | None = None  # if it shares its network with other services
    has_adopted_routes: bool = False  # from Traefik's labels, or from --route
    label_routes: list[str] = field(default_factory=list)  # those from Traefik's labels
    #: each with the key of the Compose file that it comes from
    private_keys: dict[PrivateKey, str] = field(default_factory=dict)

    @property
    def network_text(self) -> UnitText:
        """The file that has its networks, ports and shared memory, and that chooses its machine."""
        return self.pod or self.text

    @property
    def is_global(self) -> bool:
        """Whether it runs on every machine."""
        return self.service.deploy.mode.startswith("global")

    @property
    def is_reached_early(self) -> bool:
        """Whether its name leads to it before it is healthy: it has no other instance to stand in, and no route."""
        has_routes = self.service.extension.route or self.has_adopted_routes
        return not has_routes and self.replicas is None and not self.is_global and not self.is_job

    @property
    def file(self) -> str:
        """The name of its file."""
        return f"{self.stem}.container" if self.replicas is None else f"{self.stem}@.container"

    def record(self, choice: Choice) -> None:
        """Store a choice with the application, once it has been applied to this unit."""
        key, _, value = choice.line.partition("=")
        self.text.add_verbatim("", f"X-Argosy.{key}", value)

    def instances(self) -> list[str]:
        """The names by which other units depend on it."""
        if self.replicas is None:
            return [f"{self.stem}.service"]
        return [f"{self.stem}@{number}.service" for number in range(1, self.replicas + 1)]


@dataclass(slots=True)
class Context:
    """A translation in progress."""

    source: Source
    model: Model
    report: Report
    application: str
    #: the absolute path from which the relative paths in the files start
    origin: str
    #: by service, including those whose profiles are off
    stems: dict[str, str] = field(default_factory=dict)
    units: dict[str, Unit] = field(default_factory=dict)  # by service
    companions: dict[str, UnitText] = field(default_factory=dict)
    secrets: dict[str, bytes] = field(default_factory=dict)
    secret_names: Names = field(default_factory=Names)
    imports: list[Import] = field(default_factory=list)
    _shippable: dict[str, bool] = field(default_factory=dict)
    build_variables: dict[str, str] = field(default_factory=dict)
    #: the stored choices that no longer apply, and that the next release lacks
    dropped_choices: list[ChoiceKey] = field(default_factory=list)
    build_caches: dict[str, list[str]] = field(default_factory=dict)
    declined_routes: list[str] = field(default_factory=list)
    #: by their absolute paths
    writable_paths: dict[str, WritablePath] = field(default_factory=dict)

    def add_companion(self, file: str, section: str, place: Place) -> UnitText:
        """Begin a file such as ``data.volume``."""
        text = self.companions[file] = UnitText(section, place, self.report)
        return text

    def requires(self, version: str, unit: Unit, origin: str) -> bool:
        """Whether the translation may use what a version has added; if not, the key is refused."""
        if not self.source.is_since(version):
            unit.text.refuse(origin, f"needs Argosy {version} on all machines; finish the upgrade first")
        return self.source.is_since(version)

    def add_secret(self, unit: Unit, name: str, value: str) -> str:
        """Store a password of a service, and return the name of its secret."""
        secret = self.secret_names.of((unit.name, name, value), f"{unit.stem}-{name}")
        self.secrets[secret] = value.encode()
        return secret

    def variable_of(self, section: str, key: str) -> str | None:
        """The value of the variable that a secret or a config comes from; None if it is not set."""
        name = getattr(self.model, section)[key].environment
        return self.source.variables.get(name, self.source.included_values.get((section, key)))

    def relative(self, path: str) -> str:
        """An absolute path, as the unit files name it."""
        return _relative(path, self.origin)

    def shown(self, path: str) -> str:
        """An absolute path, as the author knows it."""
        return _relative(path, self.source.directory) if is_within(path, self.source.directory) else path

    def kind(self, path: str, place: Place) -> Kind:
        """What is at a path; one that cannot be examined is refused."""
        try:
            return self.source.disk.kind(path)
        except OSError as error:
            self.report.refuse(place, f"cannot read {self.shown(path)}: {error.strerror}")
            return Kind.FOLDER

    def start_of(self, path: str, place: Place) -> bytes:
        """The first bytes of a file, which tell its type; one that cannot be read is refused."""
        try:
            return self.source.disk.read(path, _START_BYTES)
        except OSError as error:
            self.report.refuse(place, f"cannot read {self.shown(path)}: {error.strerror}")
            return b""

    def can_ship(self, path: str, place: Place) -> bool:
        """Whether a file or folder is small enough to be shipped; one that cannot be examined is refused."""
        if path not in self._shippable:
            try:
                self._shippable[path] = self.source.disk.can_ship(path)
            except OSError as error:
                self.report.refuse(place, f"cannot read {self.shown(path)}: {error.strerror}")
        return self._shippable.get(path, True)


def _relative(path: str, start: str) -> str:
    found = posixpath.relpath(path, start)
    return found if found.partition("/")[0] in (".", "..") else f"./{found}"
