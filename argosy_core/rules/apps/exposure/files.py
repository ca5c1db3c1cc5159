"""Reads and edits the routes, published ports and choices in the stored unit files of a release.  Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from ...unitfile import dialect, names, quoting, secrets, syntax
from ...unitfile.container import values
from ...unitfile.container.section import Publish
from ...unitfile.directives.files import SECRET_VERSION_KEY
from ...unitfile.host_ports import is_loopback_only
from ...unitfile.ingress import routes
from .. import choices
from ..choices import Choice, Kind
from ..namespace import replace_line, split_lines
from ..records import Contents
from ..replicas import instance_spec
from ..restart_with import as_submitted
from .closed_ports import ClosedPort

_OWN = "X-Argosy"
#: The sections whose keys have an effect.  Anybody may write any key into a section that Argosy ignores.
_READ = (_OWN, "X-Fleet", "Container", "Pod")
_SECTION = "[X-Argosy]"
#: What follows the translated file in a stored unit: the comment that names its first companion or drop-in.
_COMPANION = "\n\n# "
#: A published port in ``PodmanArgs=``.
_PUBLISH_OPTION = re.compile(r"""(?<!\S)((?:--publish|-p)[= ]+)(["']?)([^\s"']+)\2""")
#: The options of a route that keep visitors out.
_PROTECTIONS = ("allow", "password-secret", "rate", "auth", "auth-header")


@dataclass(frozen=True)
class Entrance:
    """A route, and the service that it leads to."""

    service: str
    text: str  # as in ``Route=``
    port: int  # in the container; 0 if the file does not tell
    choice: Choice | None = None  # if it is a stored route
    password: str = ""  # the version of its secret, if the release has fixed one

    @cached_property
    def route(self) -> routes.Route:
        """The parsed route, in which a placeholder stands for each specifier."""
        return routes.parse(re.sub(r"%([iIjJpP])", r"0\g<1>0", self.text))

    @property
    def name(self) -> str:
        """The name of the route."""
        return self.route.name

    @property
    def subject(self) -> str:
        """The name that both routes of a host share if its TLS is passed through."""
        return self.name.removeprefix(routes.TLS)

    @property
    def protections(self) -> list[tuple[str, str]]:
        """The options that keep visitors out, as they are written."""
        return [(key, value) for key, value in routes.parts_of(self.text) if key in _PROTECTIONS]

    def leading_to(self, port: int) -> Entrance:
        """Return the same route with an explicit port."""
        return replace(self, text=with_options(self.text, [("port", str(port))]), port=port)


def with_options(text: str, options: Collection[tuple[str, str]]) -> str:
    """Return a route in which these options replace those of the same names."""
    (_, location), *present = routes.parts_of(text)
    keys = {key for key, _ in options}
    if {option for option in present if option[0] in keys} == set(options):
        return text
    merged = [*(option for option in present if option[0] not in keys), *options]
    merged.sort(key=lambda option: option[0] != "port")
    return routes.joined([location, *(f"{key}={value}" if value else key for key, value in merged)])


class ServiceFile:
    """The stored file of one service.  ``spec`` stays as it was before any edit."""

    def __init__(self, application: str, unit: str, stored: str) -> None:
        self.unit = unit
        self.service = names.parse(unit).prefix.removeprefix(f"{application}-")
        self.spec = instance_spec(unit, stored)
        self.text = as_submitted(stored)
        self.choices = choices.read([stored])
        #: The file that publishes its ports, which is that of its pod if it has one.
        self.publisher = self
        #: The containers of a pod.  Each has a copy of the pod's file.
        self.members: list[ServiceFile] = []
        self._stored = stored

    @property
    def is_edited(self) -> bool:
        """Whether the text has changed."""
        return self.text != as_submitted(self._stored)

    @property
    def content(self) -> str:
        """The text in the dialect that it was stored in."""
        is_marked = dialect.dialect_of(self._stored) is dialect.Dialect.CURRENT
        return dialect.marked(self.text, like=self._stored) if is_marked else self.text

    @property
    def image(self) -> str:
        """The image of the service, if it is a container."""
        return self.spec.container.image if self.spec.container is not None else ""

    @property
    def published(self) -> list[Publish]:
        """The ports that were published for the service."""
        container = self.publisher.spec.container
        return list(container.publish) if container is not None else []

    @property
    def ports(self) -> set[int]:
        """The TCP ports in the container that the file publishes, exposes or routes to."""
        exposed = (setting.value.removesuffix("/tcp") for setting in self._find("ExposeHostPort"))
        named = {int(port) for port in (*exposed, *(route.port for route in self.spec.routes)) if port.isdigit()}
        return named | {port.port for port in self.published if port.protocol == "tcp"}

    @property
    def takes_routes(self) -> bool:
        """Whether the ingress could send requests to the service."""
        container = self.spec.container
        is_connected = container is None or bool(container.pod or (container.private_networks and not container.is_pod))
        return bool(self.spec.routes) or (is_connected and self.spec.type != "oneshot")

    def public_among(self, ports: ClosedPort) -> list[Publish]:
        """Return the publications of these ports that other machines could reach."""
        return [port for port in self.published if ports.covers(port.port, port.protocol) and is_public(port)]

    def entrances(self) -> list[Entrance]:
        """Return the routes in the file."""
        words: list[str] = []
        for setting in (setting for setting in self._find("Route") if setting.section == _OWN):
            words = [*words, *quoting.split(setting.value, lenient=True)] if setting.value else []
        suspended = choices.suspended([self.text])
        stored = {one.subject: one for one in self.choices if one.kind == Kind.ROUTE and one not in suspended}
        found = []
        for word in words:
            bare = Entrance(self.service, word, 0)
            password = self.spec.secret_versions.get(bare.route.options.password_secret, "")
            found.append(Entrance(self.service, word, self._target(bare.route), stored.get(bare.subject), password))
        return found

    def _target(self, route: routes.Route) -> int:
        if route.port.isdigit():
            return int(route.port)
        return next((one.port for one in self.published if one.protocol == "tcp" and route.port in ("", one.host)), 0)

    def set_entrances(self, wanted: Collection[Entrance]) -> None:
        """Replace the routes.  The stored ones are written as the translation of a Compose file writes them."""
        before = self.entrances()
        if set(wanted) == set(before):
            return
        self.forget({entrance.choice for entrance in before if entrance.choice is not None})
        self.edit("Route", lambda _: [])
        lines = []
        for entrance in sorted(wanted, key=lambda entrance: (0, entrance.subject) if entrance.choice else (1, "")):
            if entrance.choice is not None:
                lines.append(entrance.choice.line)
            lines.append(f"Route={quoting.quoted(entrance.text)}")
        self.insert(list(dict.fromkeys(lines)))
        if wanted and not before:  # A service with a route is reached only once it is healthy.
            self.edit("Reachable", lambda value: [] if value == "running" else [value])
        own = {secret.name for secret in (self.spec.container or self.spec).secrets}
        versions = {name: "" for entrance in before if (name := entrance.route.options.password_secret) not in own}
        for entrance in sorted(wanted, key=lambda entrance: entrance not in before):
            versions[entrance.route.options.password_secret] = entrance.password
        self._fix_versions(versions)

    def _fix_versions(self, versions: Mapping[str, str]) -> None:
        """Give secrets these versions.  One whose version is empty follows its current value."""
        self.edit(SECRET_VERSION_KEY, lambda old: list(filter(None, [versions.get(secrets.secret_of(old), old)])))
        added = [version for name, version in versions.items() if version and name not in self.spec.secret_versions]
        if added:  # The comment is that of a deployment, so that the next one finds nothing to change.
            self.text += "\n# argosy.service.d/~secrets"
            self.append(_OWN, [f"{SECRET_VERSION_KEY}={version}" for version in added])

    def publish(self, ports: Collection[Publish]) -> None:
        """Publish those of the ports that the file lacks."""
        lines = [f"PublishPort={spelled(port)}" for port in ports if port not in self.published]
        section = "Container" if self.publisher is self else "Pod"
        self.publisher.append(section, [line for line in lines if f"{line}\n" not in self.publisher.text])

    def unpublish(self, closed: Collection[Publish]) -> None:
        """Stop publishing some ports."""

        def remaining(value: str) -> list[str]:
            try:
                ports = values.publish(value)
            except ValueError:  # It has a variable or a specifier, so only the port in the container is certain.
                return [] if any(value.removesuffix("/tcp").endswith(f":{port.port}") for port in closed) else [value]
            kept = [port for port in ports if port not in closed]
            return [value] if kept == ports else list(map(spelled, kept))

        def remaining_options(value: str) -> list[str]:
            kept = _PUBLISH_OPTION.sub(lambda found: " ".join(found[1] + one for one in remaining(found[3])), value)
            return [kept.strip()] if kept.strip() or not value else []  # An empty value would reset the list.

        for file in (self.publisher, *self.publisher.members):
            file.edit("PublishPort", remaining)
            file.edit("PodmanArgs", remaining_options)

    def bind(self, port: Publish, address: str) -> None:
        """Give a published port of a Compose service an address."""

        def bound(value: str) -> list[str]:
            ports = [] if "$" in value or "%" in value else values.publish(value)
            if port not in ports:
                return [value]
            return [spelled(replace(one, address=address) if one == port else one) for one in ports]

        for file in (self.publisher, *self.publisher.members):
            file.edit("PublishPort", bound)

    def forget(self, dropped: Collection[Choice]) -> None:
        """Remove the lines that record some choices."""
        for choice, ports in choices.suspended([self.text]).items():
            if choice in dropped:
                self.text = self.text.replace(f"{choices.suspended_lines(choice, ports)}\n", "")
        self.edit(choices.KEY, lambda value: [] if value and choices.parse(value) in dropped else [value])

    def insert(self, lines: list[str]) -> None:
        """Add assignments to [X-Argosy], where the choices are."""
        if lines:
            edits = insertion(self.text, lines)
            numbered = enumerate(split_lines(self.text), 1)
            self.text = "\n".join(new for number, line in numbered for new in edits.get(number, [line]))

    def append(self, section: str, lines: list[str]) -> None:
        """Add assignments at the end, as a drop-in would."""
        if lines:
            self.text += "\n".join(["", f"[{section}]", *lines, ""])

    def edit(self, key: str, change: Callable[[str], list[str]]) -> None:
        """Replace each assignment of a key with one for each value that ``change`` returns."""
        lines = split_lines(self.text)
        for setting in reversed(list(self._find(key))):
            new = change(setting.value)
            if new != [setting.value]:
                replace_line(lines, setting.line, "")
                lines[setting.line - 1 : setting.line] = [f"{key}={value}" for value in new]
        if lines != split_lines(self.text):
            self.text = "\n".join(lines)

    def _find(self, key: str) -> Iterator[syntax.Setting]:
        settings = syntax.read("", self.text).settings if key in self.text else []
        return (setting for setting in settings if setting.key == key and setting.section.partition(" ")[0] in _READ)


#: The files of a release by the names of their services.
Services = dict[str, ServiceFile]


def link(files: Collection[ServiceFile]) -> Services:
    """Index the files of a release, and connect the containers with their pods."""
    found: Services = {}
    by_unit = {file.spec.name.full: file for file in files}
    for file in files:
        if file.service in found:  # A folder of unit files may have both a service and a template of one name.
            file.service = file.unit
        found[file.service] = file
        if file.spec.container is not None and file.spec.container.pod in by_unit:
            file.publisher = by_unit[file.spec.container.pod]
            file.publisher.members.append(file)
    return found


def public_ports(release: Contents) -> list[str]:
    """Name the published ports of a release that other machines can reach."""
    return list(dict.fromkeys(spelled(port) for _, port in publications(release)))


def publications(release: Contents) -> Iterator[tuple[str, Publish]]:
    """Yield each published port that other machines can reach, after the name of its unit."""
    for unit, part in release.parts.items():
        container = instance_spec(unit, part.content).container if part.units and part.has_image else None
        if container is not None:
            yield from ((unit, port) for port in container.publish if is_public(port))


def is_public(port: Publish) -> bool:
    """Return whether other machines can reach a published port."""
    return not is_loopback_only(port.address)


def spelled(port: Publish) -> str:
    """Return the value of ``PublishPort=`` for a port."""
    address = f"[{port.address}]" if ":" in port.address else port.address
    return f"{address}:{port.host}:{port.port}/{port.protocol}".lstrip(":").removesuffix("/tcp")


def insertion(text: str, lines: list[str]) -> dict[int, list[str]]:
    """Put assignments where the translation has the stored routes; returns a line's number and what replaces it."""
    own = split_lines(text.partition(_COMPANION)[0].rstrip("\n"))
    if _SECTION not in own:
        following = (line for line in split_lines(text)[len(own) :] if line.strip() and line.lstrip()[0] not in "#;")
        if not next(following, "[").startswith("["):  # The comment is the author's, in the middle of a section.
            own = split_lines(text)
        return {len(own): [own[-1], "", _SECTION, *lines]}
    number = own.index(_SECTION) + 1
    while number < len(own) and own[number].startswith(f"{choices.KEY}={Kind.OMISSION} "):
        number += 1
    return {number: [own[number - 1], *lines]}
