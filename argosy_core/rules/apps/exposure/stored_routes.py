"""Routes that ``app deploy --route`` stores with an application, and the listing of all its routes.  Pure."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from ...unitfile import parser
from ...unitfile.ingress import routes
from .. import choices
from ..choices import Choice, ChoiceKey, Kind
lazy from ..confinement import sample_of
lazy from ..service_names import ServiceNames


class ListedRoute(Struct, frozen=True, order=True):
    """A route of an application's live release."""

    route: str
    service: str
    port: str  # of the container; empty if the route names none
    is_stored: bool  # it comes from ``--route``, not from the application's files
    options: tuple[str, ...]


def choice_of(option: str) -> Choice:
    """The choice for ``SERVICE=ROUTE``; raises ``ValueError``."""
    service, equals, text = option.partition("=")
    if not equals or not service or "," in service:
        raise ValueError("expected SERVICE=ROUTE, like web=shop.example.com or db=tcp:5432")
    return Choice(Kind.ROUTE, _subject(routes.parse(text).name), service, text)


def key_of(name: str) -> ChoiceKey:
    """The key of the choice for a route, which may be written as it was for ``--route``."""
    location = name.partition(",")[0].split("=", 1)[-1] if "=" in name.partition("/")[0] else name
    host, slash, path = location.partition(",")[0].partition("/")
    return Kind.ROUTE.value, _subject(host.lower().removesuffix(".") + (slash + path).removesuffix("/"))


def _subject(route: str) -> str:
    """One choice covers both ports of a host name whose TLS is passed through."""
    return route.removeprefix(routes.TLS)


def listed(application: str, texts: Mapping[str, str]) -> list[ListedRoute]:
    """The routes in the unit files of a release."""
    services = ServiceNames(application, texts)
    found = []
    for unit, text in texts.items():
        if "Route" not in text or not unit.endswith(".service"):
            continue
        stored = {choice.subject: choice.service for choice in choices.read([text]) if choice.kind == Kind.ROUTE}
        for route in parser.load_shared(sample_of(unit), text).routes:
            subject = _subject(route.name)
            options = tuple(route.options.summary())
            found.append(
                ListedRoute(route.name, stored.get(subject, services.of(unit)), route.port, subject in stored, options)
            )
    return sorted(found)
