"""Changes the stored routes in the unit files of a live release, without its Compose file.  Pure.

The rules are those of ``--route``: the ports that they need are read back from the unit files.  After a route is added
or changed, the files are those that a deployment of the Compose file would write.  After one is removed, the port that
it had replaced stays closed until that deployment, because only the Compose file has it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from ...apps import choices
from ...apps.choices import Choice, Kind
from ...apps.exposure.database_ports import LOOPBACK
from ...apps.exposure.files import insertion
from ...apps.namespace import Namespace, split_lines
from ...apps.project import Note
from ...apps.records import Part
from ...apps.restart_with import as_submitted
from ...apps.service_names import ServiceNames, stem_of
from ...container.database_ports import exposed_database
from ...unitfile import quoting, syntax
from ...unitfile.container import values
from ...unitfile.ingress import routes
from ..context import Unit
from ..model import Extension, Port, Service
from ..report import Report
from ..text import UnitText
from ..traefik.entry_points import HTTP, HTTPS
from . import networking, routing, written_routes

_SECTION = "[X-Argosy]"


class ComposeFileNeeded(Exception):
    """Only a deployment can make the change.  The message says why."""


class Rerouted(NamedTuple):
    """All files of the next release, as a client submits them, and what ``app deploy`` would say about its routes."""

    texts: dict[str, str]
    notes: list[Note]


def reroute(application: str, parts: Mapping[str, Part], wanted: Collection[Choice]) -> Rerouted:
    """Give a release exactly these stored routes; raises ``ValueError`` or :class:`ComposeFileNeeded`."""
    for choice in choices.suspended(part.content for part in parts.values()):
        if choice.kind == Kind.ROUTE:
            raise ComposeFileNeeded(f"the stored route {choice.subject} does not fit the live release")
    names = ServiceNames(application, {file: part.content for file, part in parts.items()})
    by_file: dict[str, list[Choice]] = {}
    for choice in sorted(wanted):
        by_file.setdefault(_file_of(names, parts, choice), []).append(choice)
    texts = {file: as_submitted(part.content) for file, part in parts.items()}
    report = Report(application, ())
    for file, part in parts.items():
        stored = [choice for choice in choices.read([part.content]) if choice.kind == Kind.ROUTE]
        if stored != (own := by_file.get(file, [])):
            texts[file] = _ServiceFile(application, file, texts[file], part.is_job).with_routes(own, report)
    report.check()
    return Rerouted(texts, report.notes())


def _file_of(names: ServiceNames, parts: Iterable[str], choice: Choice) -> str:
    """Find the service as the next deployment will: by its name in the Compose file, or by that of its unit."""
    for file in parts:
        if file.endswith(".service") and choice.service in (stem_of(names.application, file), names.of(file)):
            return file
    known = ", ".join(names.listed())
    raise ValueError(f"there is no service {choice.service[:80]!r} for {choice.subject}; there are {known}")


def _routes_in(setting: syntax.Setting) -> list[str]:
    return quoting.split(setting.value.replace("%%", "%"), lenient=True)


class _ServiceFile:
    """The file of one service.  Each stored route is a ``Choice=`` line, followed by the ``Route=`` lines it caused."""

    def __init__(self, application: str, file: str, text: str, is_job: bool) -> None:
        self._application = application
        self._stem = stem_of(application, file)
        self._name = ServiceNames(application, {file: text}).of(file)
        self._text = text
        self._is_job = is_job
        self._lines = split_lines(text)
        self._settings = syntax.read("", text).settings
        self._stored: dict[Choice, list[syntax.Setting]] = {}
        self._routes_of_file: list[str] = []
        last: Choice | None = None
        for setting in (setting for setting in self._settings if setting.section == "X-Argosy"):
            if setting.key == "Route" and last is not None and self._is_caused_by(setting, last):
                self._stored[last].append(setting)
                continue
            last = self._choice_in(setting)
            if last is not None:
                self._stored[last] = [setting]
            elif setting.key == "Route":
                self._routes_of_file += _routes_in(setting)

    def _choice_in(self, setting: syntax.Setting) -> Choice | None:
        found = choices.read([f"{_SECTION}\n{setting.key}={setting.value}\n"])
        return found[0] if found and found[0].kind == Kind.ROUTE else None

    def _is_caused_by(self, setting: syntax.Setting, choice: Choice) -> bool:
        locations = [text.partition(",")[0].removeprefix(routes.TLS) for text in _routes_in(setting)]
        return locations == [choice.subject]

    def _find(self, section: str, key: str) -> list[syntax.Setting]:
        return [setting for setting in self._settings if (setting.section, setting.key) == (section, key)]

    def with_routes(self, wanted: list[Choice], report: Report) -> str:
        """Return the text with these stored routes, which are sorted."""
        published = self._published()
        unit = self._unit(published, report)
        added = [choice for choice in wanted if choice not in self._stored]
        kept = [choice for choice in wanted if choice in self._stored]
        try:
            routing.add_to_deployed(unit, added, self._routes_of(kept), list(self._replaced_ports(unit)))
        except routing.BoundPort as error:
            if error.address == LOOPBACK and exposed_database("", error.port):  # That may be only the default.
                raise ComposeFileNeeded(f"only the Compose file tells why port {error.port} is bound") from None
            raise
        blocks = self._blocks(unit.text, added)
        blocks |= {choice: [self._lines[setting.line - 1] for setting in self._stored[choice]] for choice in kept}

        # By line number, the lines that take its place.
        edits: dict[int, list[str]] = {setting.line: [] for own in self._stored.values() for setting in own}
        first_stored = min(edits, default=0)
        if added:  # a service with a route is reached only once it is healthy
            edits |= {setting.line: [] for setting in self._find("X-Argosy", "Reachable") if setting.value == "running"}
        if unit.service.ports != published:
            numbers = [setting.line for setting in self._find("Container", "PublishPort")]
            edits |= {number: [] for number in numbers} | {numbers[0]: self._publications(unit.service.ports)}
        lines = [line for choice in wanted for line in blocks[choice]]
        edits |= {first_stored: lines} if first_stored else insertion(self._text, lines)
        return "\n".join(new for number, line in enumerate(self._lines, 1) for new in edits.get(number, [line]))

    def _published(self) -> list[Port]:
        if self._find("Container", "Pod") or not self._find("Container", "Image"):
            raise ComposeFileNeeded(f"{self._name} is not a container with a network of its own")
        if any(setting.value == "bridge" for setting in self._find("Container", "Network")):
            raise ComposeFileNeeded(f"{self._name} must leave Docker's default bridge for a route")
        settings = self._find("Container", "PublishPort")
        found = [port for setting in settings for port in values.publish(setting.value)]
        return [Port(port.port, port.host, port.address, port.protocol) for port in found]

    def _unit(self, published: list[Port], report: Report) -> Unit:
        """Return what the rules of routes read of a service."""
        networks = [setting.value for setting in self._find("Container", "Network")]
        service = Service(
            image=self._find("Container", "Image")[-1].value,
            ports=published,
            expose=[setting.value for setting in self._find("Container", "ExposeHostPort")],
            network_mode=next((network for network in networks if network in networking.ENGINES_OWN), ""),
            extension=Extension(route=self._routes_of_file),
        )
        text = UnitText("Container", ("services", self._name), report)
        return Unit(self._name, self._stem, service, text, self._is_job, None)

    def _routes_of(self, stored: Iterable[Choice]) -> list[routes.Route]:
        settings = (setting for choice in stored for setting in self._stored[choice][1:])
        return [routes.parse(text) for setting in settings for text in _routes_in(setting)]

    def _replaced_ports(self, unit: Unit) -> Iterator[Port]:
        """Infer the publications that the stored routes and the protected routes of the file have replaced."""
        targets = {port.target for port in unit.service.ports if port.protocol == "tcp"}
        for choice in self._stored:
            for position, route in enumerate(self._routes_of([choice])):
                outside = routes.tcp_port(route.name)
                if route.name.startswith(routes.TLS):
                    outside = HTTPS
                elif position:  # the plain HTTP of a host name whose TLS is passed through
                    outside = HTTP
                if route.port.isdigit() and int(route.port) not in targets:
                    yield Port(int(route.port), str(outside or ""))
        for route in written_routes.parsed(unit):
            if route.options.keeps_out and route.port.isdigit() and int(route.port) not in targets:
                yield Port(int(route.port))

    def _blocks(self, text: UnitText, added: list[Choice]) -> dict[Choice, list[str]]:
        """Return the lines of each new route, with the names that the application's secrets have in the cluster."""
        lines = split_lines(Namespace(self._application, ()).rewrite(str(text)))
        remaining = iter(added)
        blocks = dict[Choice, list[str]]()
        for line in lines:
            if line.startswith(f"{choices.KEY}="):
                block = blocks[next(remaining)] = [line]
            elif line.startswith("Route="):
                block.append(line)
        return blocks

    def _publications(self, ports: list[Port]) -> list[str]:
        text = UnitText("Container", (), Report("", ()))  # its notes were shown when the ports were deployed
        networking.add_ports(Unit(self._name, self._stem, Service(ports=ports), text, False, None))
        return [line for line, _ in text.lines() if line.startswith("PublishPort=")]
