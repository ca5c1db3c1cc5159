"""The state that the kinds of choices share while they are carried into a release.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property

from ...ingress.claims import Claim
from ...unitfile.container.section import Publish
from .. import choices
from ..choices import Choice, Kind
from ..project import slug
from ..service_names import ServiceNames
from .files import ServiceFile, Services, is_public, spelled


class Occasion(Enum):
    """Why a release gets choices that it was not written with."""

    #: Only the present protections are carried.
    ROLLBACK = auto()
    #: The present choices also replace those of the release.
    RESTORE = auto()
    #: Remembered and suspended choices are added to a new release.
    DEPLOYMENT = auto()


@dataclass
class Transfer:
    """A release whose files are being edited, and the present one."""

    application: str
    occasion: Occasion
    target: Services
    replicas: dict[str, int]  # of the target's templates
    present: Services
    #: The present choices that the target is to have.
    chosen: Collection[Choice]
    #: The routes of other applications and units.
    foreign: Sequence[Claim] = ()
    present_replicas: Mapping[str, int] = field(default_factory=dict)
    #: The files that a timer starts.
    scheduled: Collection[str] = ()
    #: The versions of passwords that the cluster no longer has.
    lost_versions: Collection[str] = ()
    #: Why no route can be added at all; empty if they can.
    refusal: str = ""
    #: Whether the caller may write the lines that record the choices.
    may_record: bool = True
    notes: list[str] = field(default_factory=list)
    closed: set[tuple[str, Publish]] = field(default_factory=set)  # each with the service that has published it

    @cached_property
    def suspended(self) -> dict[Choice, tuple[int, ...]]:
        """The choices that the present release has suspended, each with the ports that it keeps closed."""
        return choices.suspended(file.text for file in self.present.values())

    @cached_property
    def _names(self) -> list[ServiceNames]:
        releases = (self.target, self.present)
        return [ServiceNames(self.application, {file.unit: file.text for file in one.values()}) for one in releases]

    def stem(self, service: str) -> str:
        """Return the key in ``target`` and ``present`` of the service that a choice names."""
        return next(filter(None, (names.find(service) for names in self._names)), slug(service))

    def name_of(self, file: ServiceFile) -> str:
        """Return the name of a file's service in the target's project."""
        return self._names[0].of(file.unit)

    def chosen_of(self, kind: Kind) -> list[Choice]:
        """Return the choices of one kind that the target is to have."""
        return sorted(choice for choice in self.chosen if choice.kind == kind)

    def counterparts(self, service: str) -> list[ServiceFile]:
        """Return the target's file of a present service, or else the files that may have it under another name."""
        if service in self.target:
            return [self.target[service]]
        is_known = service in self.present
        return [file for name, file in self.target.items() if not is_known or name not in self.present]

    def keep_closed(self, files: Iterable[ServiceFile], port: int, service: str = "") -> None:
        """Publish a container's port only as far as it is published now, by these services or by ``service``.

        If none of the files names the port, the service has listened on another one, so no port may be added.
        """
        files = list(files)
        is_named = any(port in file.ports for file in files)
        for file in files:
            now = self.present.get(file.service) or self.present.get(service)
            runs = now is not None and Choice(Kind.OMISSION, now.service) not in now.choices
            reachable = {_reach(one) for one in now.published} if now is not None and runs else set()
            added = (one for one in file.published if _reach(one) not in reachable)
            self.close(file, [one for one in added if one.port == port or not is_named])
            self.warn_of_host_network(file, now)

    def warn_of_host_network(self, file: ServiceFile, now: ServiceFile | None) -> None:
        """Warn if a service whose ports should stay closed returns to its machine's network."""
        if _has_host_network(file) and not (now is not None and _has_host_network(now)):
            self.notes.append(
                f"warning: {self.name_of(file)} uses its machine's network, so its ports cannot be closed"
            )

    def close(self, file: ServiceFile, ports: Iterable[Publish]) -> None:
        """Stop publishing those of the ports that other machines could reach."""
        ports = list(filter(is_public, ports))
        if ports:
            file.unpublish(ports)
        for port in ports:
            self.closed.add((file.publisher.service, port))
            self.notes.append(f"note: {self.name_of(file.publisher)}: the port {spelled(port)} stays closed")

    def suspend(self, choice: Choice, ports: Collection[int] = ()) -> None:
        """Record a choice that has no effect now, so that the next deployment which it fits makes it again."""
        if self.may_record and self.target:
            self.keeper_of(choice).insert([choices.suspended_lines(choice, ports)])

    def keeper_of(self, choice: Choice) -> ServiceFile:
        """Return the target's file in which to record a choice that belongs to none of them."""

        def rank(file: ServiceFile) -> tuple[bool, bool, bool, str]:
            """A new line restarts a service, so prefer one that has it already, or that changes anyway."""
            now = self.present.get(file.service)
            return now is None or choice not in now.choices, not file.is_edited, not file.spec.routes, file.service

        return min(self.target.values(), key=rank)


def _reach(port: Publish) -> tuple[int, str, str]:
    return port.port, port.protocol, port.address


def _has_host_network(file: ServiceFile) -> bool:
    container = file.publisher.spec.container
    return container is not None and "host" in container.networks
