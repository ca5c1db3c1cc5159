"""Derives the routes of a preview from the administrator's setting and from production's routes.  Pure.

They are recorded when the preview is made, and limit what its branch can have.
See docs/decisions/clones.md#a-preview-is-a-clone-with-fixed-protections.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from ipaddress import ip_network
from itertools import product
from typing import NamedTuple

from msgspec.structs import asdict, replace

from ...ingress.servers import HTTP_PORT
from ...unitfile import names, quoting
from ...unitfile.ingress import passwords, routes
from ...unitfile.ingress.route_options import NO_OPTIONS, RouteOptions
from ...unitfile.ingress.routes import TCP, TLS, WILDCARD, Route
from ...unitfile.spec import UnitSpec
from ..project import NAME_CHARS_MAX, ProjectError, check_name, scoped
lazy from ..service_names import name_in_spec

#: The range of a route that admits nobody, because no packet has this source.
NOBODY = ("::/128",)
#: Stands between the names of an application and its preview.  No Compose service can put it into a unit's name.
_SEPARATOR = "--"


class Template(NamedTuple):
    """The administrator's setting: the service that visitors reach first, and its route with a wildcard."""

    service: str
    route: Route

    @property
    def domain(self) -> str:
        """The domain below which each preview has its host name."""
        return self.route.host.removeprefix(WILDCARD)


class _Entrance(NamedTuple):
    """A route, and the service that it leads to."""

    service: str
    route: Route


def clone_name(source: str, preview: str) -> str:
    """Return the name that a preview has as an application; raises ``ValueError``."""
    longest = NAME_CHARS_MAX - len(source + _SEPARATOR)
    try:
        return check_name(source + _SEPARATOR + check_name(preview))
    except ProjectError:
        raise ValueError(
            f"preview {preview[:80]!r}: the name of a preview of {source} has 1 to {longest} lower-case letters, "
            "digits and inner hyphens"
        ) from None


def split_clone_name(name: str) -> tuple[str, str]:
    """Return the application and the preview that a name would stand for. The first is empty if it has another form."""
    source, _, preview = name.rpartition(_SEPARATOR)
    return source, preview


def shared_secret(source: str, name: str) -> str:
    """Return the secret whose value all previews of an application get for their secret ``name``."""
    return scoped(source, f"previews.{name}")


def lacks_secret(source: str, name: str) -> str:
    """Return the error for a branch that needs a secret which production's release does not."""
    return (
        f"the branch needs the secret {name}; an administrator gives it to all previews with "
        f"'argosy secret set {shared_secret(source, name)}'"
    )


def service_key(name: str) -> str:
    """Return what the name of a Compose service has in common with that of its unit."""
    return re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-")


def service_of(application: str, unit: str) -> str:
    """Return the :func:`service_key` of an application's unit."""
    return service_key(names.parse(unit).prefix.removeprefix(f"{application}-"))


def key_among(name: str, services: Mapping[str, UnitSpec]) -> str:
    """Return the key of the service with exactly this name, or else the :func:`service_key` of the name."""
    return next(
        (key for key, spec in services.items() if name_in_spec(spec) == name and not _is_pod(spec)), service_key(name)
    )


def _is_pod(spec: UnitSpec) -> bool:
    return spec.container is not None and spec.container.is_pod


def template_of(source: str, text: str) -> Template:
    """Read ``SERVICE=*.DOMAIN,OPTIONS``, and raise ``ValueError`` unless that keeps strangers out."""
    service, equals, written = text.partition("=")
    if not equals or not service_key(service) or not written.startswith(WILDCARD):
        raise ValueError("expected SERVICE=*.DOMAIN,OPTIONS, like 'web=*.example.net,password-secret=reviewers'")
    route = routes.parse(written)
    options = route.options
    if route.path or options.redirect or options.is_preview:
        raise ValueError("the route of previews has no path, and neither redirect= nor preview")
    if route.port and not route.port.isdigit():
        raise ValueError(f"port={route.port} is not the number of a port in the container")
    routes.require_private(route)
    secret = options.password_secret and scoped(source, options.password_secret)
    return Template(service, route._replace(options=replace(options, password_secret=secret)))


def derive(template: Template, production: Mapping[str, UnitSpec]) -> dict[str, list[Route]]:
    """Return the routes of a preview by service, with the template's host.  Raises ``ValueError``.

    ``production`` has the services by :func:`service_key`.  A preview has the paths of all host names that lead to the
    template's service, each with its own protections and with production's.
    """
    if (key := key_among(template.service, production)) not in production:
        known = ", ".join(sorted(set(map(name_in_spec, production.values()))))
        raise ValueError(f"there is no service {template.service}; there are {known}")
    template = template._replace(service=key)
    entrances = [_Entrance(service, route) for service, spec in production.items() for route in _web_routes(spec)]
    entrances.sort(key=lambda entrance: (entrance.service != template.service, entrance.route.name))
    own = [route for service, route in entrances if service == template.service and not route.options.redirect]
    hosts = {route.host for route in own}
    # What is open under one host name is open, however well the others are protected.
    front = min(own, key=lambda route: (route.path.count("/"), len(route.options.protections)), default=Route(""))
    port = template.route.port or front.port or _only_port(template.service, production[template.service])
    root = front._replace(path="", port=port, options=replace(front.options, strips_prefix=False))
    by_path = {"": _Entrance(template.service, _combined(template.route, root))}
    for service, route in entrances:
        if route.host not in hosts or not route.path:
            continue
        if earlier := by_path.get(route.path):
            options = _with_protections(earlier.route.options, route.options)
            by_path[route.path] = _Entrance(earlier.service, earlier.route._replace(options=options))
        else:
            by_path[route.path] = _Entrance(service, _combined(template.route, route))
    found: dict[str, list[Route]] = {}
    for service, route in by_path.values():
        found.setdefault(service, []).append(route)
    return found


def _web_routes(spec: UnitSpec) -> Iterable[Route]:
    """Yield a service's routes with host names.  They get the container's port, because a clone publishes none."""
    published = [port for port in spec.container.publish if port.protocol == "tcp"] if spec.container else []
    for route in (route for route in spec.routes if not routes.is_for_challenges(route.name)):
        if route.host.startswith(TLS):  # Only its protections apply, because its port speaks TLS.
            yield Route(route.host.removeprefix(TLS), options=replace(NO_OPTIONS, **route.options.protections))
        elif route.port.isdigit() and not route.host.startswith(TCP):
            yield route
        elif not route.host.startswith(TCP):
            name = route.port or (spec.ports[0][0] if spec.ports else "")
            named = [port for port in published if port.host == name] or published
            yield route._replace(port=str(named[0].port) if named else _unpublished_port(spec))


def _only_port(service: str, spec: UnitSpec) -> str:
    ports = {port.port for port in spec.container.publish if port.protocol == "tcp"} if spec.container else set()
    if len(ports) > 1 and HTTP_PORT not in ports:
        raise ValueError(
            f"{service} publishes the ports {', '.join(map(str, sorted(ports)))}; choose one with ',port=N'"
        )
    has_streams = any(route.host.startswith((TCP, TLS)) for route in spec.routes)  # Their ports do not speak HTTP.
    if ports or has_streams or str(HTTP_PORT) in _exposed(spec):
        return str(ports.pop() if len(ports) == 1 else HTTP_PORT)
    return _unpublished_port(spec)


def _unpublished_port(spec: UnitSpec) -> str:
    """Return the first exposed port.  If the file has none, the result is empty, and the machine asks the image.

    Beside ``Port=``, a route without a port would lead to the machine, which is outside the seal.
    """
    return next(iter(_exposed(spec)), str(HTTP_PORT) if spec.ports else "")


def _exposed(spec: UnitSpec) -> list[str]:
    ports = (text.removesuffix("/tcp") for text in spec.container.expose) if spec.container else ()
    return [port for port in ports if port.isdigit()]


def with_numbers(by_service: Mapping[str, Iterable[Route]]) -> dict[str, list[Route]]:
    """Return routes that all name a port."""
    return {
        service: [route._replace(port=route.port or str(HTTP_PORT)) for route in own]
        for service, own in by_service.items()
    }


def _combined(template: Route, original: Route) -> Route:
    """Return the preview's form of one of production's routes.  The template's options replace its own."""
    chosen = {field: value for field, value in asdict(template.options).items() if value}
    options = _with_protections(replace(original.options, **chosen, redirect="", is_preview=True), original.options)
    return template._replace(path=original.path, port=original.port, options=options)


def _with_protections(options: RouteOptions, added: RouteOptions) -> RouteOptions:
    """Return options that admit only the visitors whom both admit."""
    is_closed = bool(added.redirect)  # Production's service never gets these requests.
    merged = dict(added.protections) | options.protections
    for kind, value in added.protections.items():
        if merged[kind] == value:
            continue
        if kind == "allow":
            merged[kind] = _intersection(options.allow, added.allow)
        elif kind == "password_secret":
            merged[kind] = passwords.joined([options.password_secret, added.password_secret])
        elif kind == "rate" and options.rate and added.rate:
            merged[kind] = min(options.rate, added.rate, key=lambda rate: rate[0] / rate[1])
        elif kind == "auth" and options.auth and added.auth and options.auth.url == added.auth.url:
            merged[kind] = replace(options.auth, headers=tuple(sorted({*options.auth.headers, *added.auth.headers})))
        else:
            is_closed = True
    return replace(options, **(merged | {"allow": NOBODY} if is_closed else merged))


def _intersection(some: Iterable[str], others: Iterable[str]) -> tuple[str, ...]:
    """Two ranges are either disjoint, or one contains the other."""
    pairs = product(map(ip_network, some), map(ip_network, others))
    common = {str(max(pair, key=lambda network: network.prefixlen)) for pair in pairs if pair[0].overlaps(pair[1])}
    return tuple(sorted(common)) or NOBODY


def lacks_protection(present: Iterable[Route], wanted: Iterable[Route]) -> bool:
    """Return whether some path would get a protection from the ``wanted`` routes that the ``present`` ones lack."""
    has = {route.path: route.options.protections for route in present}
    needs = {route.path: route.options.protections for route in wanted}
    return any(not _at(path, needs).items() <= _at(path, has).items() for path in {*has, *needs})


def _at(path: str, by_path: Mapping[str, dict[str, object]]) -> dict[str, object]:
    return by_path[max((prefix for prefix in by_path if f"{path}/".startswith(f"{prefix}/")), key=len)]


def text_of(route: Route) -> str:
    """Return a route as it is written."""
    words = [word for word in route.options.summary() if not word.startswith(("header=", "auth="))]  # It shortens them.
    words += [f"auth={route.options.auth.url}"] if route.options.auth else []
    words += [f"header={name}:{value}" for name, value in route.options.headers]
    given = [f"{key}={value}" for key, value in (("port", route.port), ("tls", route.tls)) if value]
    return routes.joined([route.name, *given, *words])


def value_of(text: str) -> str:
    """Return the value of ``Route=`` for the text of a route."""
    return quoting.quoted(text).replace("%", "%%")


def site_of(host: str) -> str:
    """Return the domain for which a host may set cookies.  Without the list of public suffixes, this is a guess."""
    labels = host.removeprefix(TLS).split(".")
    has_second_level = len(labels[-1]) == 2 and "".join(labels[-2:-1]) in ("ac", "co", "com", "gov", "net", "org")
    return ".".join(labels[-3 if has_second_level else -2 :])
