"""Checks services that have no health check, by comparison with the live release.

This module decides what can be compared, which images must be held back, and what counts as a difference.  Pure.

Most Compose files have no health checks, so the live release serves as the specification. Only the class of an HTTP
status is compared, because pages change with every version. That proves less than a health check, so it needs the
option ``--compare``.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from ...images import names
from ...ingress import servers
from ...records import EndpointRecord
from ...sessions import REQUESTS_MAX, Observation, PageRequest
from ...unitfile.ingress import routes
from ...unitfile.ingress.routes import Tls
from ...unitfile.secrets import DEFAULT_REGISTRY, registry_of
from ...unitfile.spec import UnitSpec

#: Seconds for which each release is watched in the clone, after its ports have opened.
WATCH_S = 60.0
#: Seconds that a release gets at least to open its ports and to answer.
START_S = 120.0
#: Linux gives a program that asks for any free port one from here upwards.
_FIRST_RANDOM_PORT = 32768


class Subject(Struct, frozen=True):
    """A service of the live release, with the ways in which a rehearsal can check it."""

    name: str
    image: str
    is_checked: bool  # by a health check, a test, or the exit status of a job
    is_started: bool = True  # by a release, not only by a schedule
    is_job: bool = False
    ports: tuple[str, ...] = ()  # the fixed ones that it has open, such as 80/tcp
    requests: tuple[PageRequest, ...] = ()  # one for each of its HTTP routes
    only_connects: bool = False  # it has a health check that does not count, because it only opens a connection
    seen: Observation | None = None  # only if it was examined for ``doctor``
    stem: str = ""  # its name in its unit

    def is_among(self, services: Container[str]) -> bool:
        """Whether these names have it. The tests that versions before 0.12.0 have stored name stems."""
        return self.name in services or self.stem in services

    @property
    def is_comparable(self) -> bool:
        """Whether there is anything to compare."""
        return bool(self.ports or self.requests)


def fixed_ports(spec: UnitSpec, open_ports: Iterable[str]) -> tuple[str, ...]:
    """The open ports that the kernel has not chosen at random.  A high one counts only if the file names it."""
    named = {route.port for route in spec.routes}
    if spec.container is not None:
        named.update(str(published.port) for published in spec.container.publish)
        named.update(exposed.partition("/")[0] for exposed in spec.container.expose)
    numbers = {port: port.partition("/")[0] for port in open_ports}
    return tuple(port for port, number in numbers.items() if int(number) < _FIRST_RANDOM_PORT or number in named)


def requests_of(spec: UnitSpec, endpoint: EndpointRecord) -> tuple[PageRequest, ...]:
    """For each route that reaches a service by HTTP/1.1, the request that the ingress would send for its front page."""
    own = replace(endpoint, container_address="its own")  # the target is then a port of the container
    found = []
    for route in spec.routes:
        if routes.is_stream(route.name) or route.options.redirect or route.options.protocol:
            continue
        if target := servers.target(own, route.port):
            path = "/" if route.options.strips_prefix else f"{route.path}/"
            scheme: Literal["http", "https"] = "http" if route.tls is Tls.NONE else "https"
            found.append(PageRequest(route.name, target[1], route.host.replace("*", "www"), path, scheme))
    return tuple(found[:REQUESTS_MAX])


def with_checks(subjects: Iterable[Subject], checked: Collection[str]) -> list[Subject]:
    """The subjects, of which those with these names count as checked too."""
    return [replace(subject, is_checked=subject.is_checked or subject.is_among(checked)) for subject in subjects]


def unchecked(users: Sequence[Subject], compares: bool) -> list[str]:
    """The services that keep an image from being updated, out of all that use it."""
    started = [user for user in users if user.is_started] or users
    lacking = [user.name for user in started if not user.is_checked and not (compares and user.is_comparable)]
    if compares and len(lacking) < len(started):
        return []  # the workers must keep running, and the others vouch for the image
    return lacking


def publisher_of(image: str) -> str:
    """Who releases an image together with others: an account in a registry.  Each official image has its own."""
    repository = names.split(image)[0]
    if registry_of(repository) == DEFAULT_REGISTRY:
        return repository.partition("/")[0]
    return "/".join(repository.split("/")[:-1][:2])


def held_back(users: Mapping[str, Sequence[Subject]], compares: bool) -> dict[str, str]:
    """The images that an update must not take, each with the reason.  ``users``: the services of each new image."""
    reasons = {}
    for image, services in users.items():
        if lacking := unchecked(services, compares):
            reasons[image] = _why_unchecked(lacking, compares)
            if any(service.only_connects for service in services):
                reasons[image] += " (a health check that only opens a connection does not count)"
    publishers = {publisher_of(image): image for image in reasons}
    for image in users:
        if image not in reasons and (other := publishers.get(publisher_of(image))):
            reasons[image] = f"it has the same publisher as {other}, and may need its new version"
    return reasons


def _why_unchecked(services: Sequence[str], compares: bool) -> str:
    listed = ", ".join(services[:5]) + (" and others" if services[5:] else "")
    if compares:
        return (
            f"there is no health check, test, open port or route to check {listed} by; "
            "add a health check or --test, or name the image by its digest"
        )
    return (
        f"neither a health check nor a test checks {listed}, so a rehearsal would prove too little; "
        "use --compare, add a health check or --test, or name the image by its digest"
    )


def server_error(subject: Subject, seen: Observation) -> str:
    """The first route that answers with a 5xx, in words; empty if there is none."""
    for request in subject.requests:
        if (status := seen.statuses.get(request.route, 0)) >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return f"{subject.name} answers {request.route} with status {status}"
    return ""


def differences(subject: Subject, statuses: Mapping[str, int], seen: Observation) -> Iterator[str]:
    """How an observation falls short of a subject.  ``statuses``: the live release's answers, as far as known."""
    if not seen.is_running:
        yield f"{subject.name} is not running"
        return
    yield from (f"{subject.name} has not opened port {port}" for port in subject.ports if port not in seen.ports)
    if error := server_error(subject, seen):
        yield error
    for request in subject.requests:
        status = seen.statuses.get(request.route)
        if status is None:
            yield f"{subject.name} does not answer {request.route}"
        elif status // 100 != (expected := statuses.get(request.route, status) // 100):
            yield f"{subject.name} answers {request.route} with status {status} instead of {expected}xx"


def summary(subject: Subject, statuses: Mapping[str, int]) -> str:
    """What was compared of a service, for the report."""
    facts = [f"opens {', '.join(subject.ports)}"] if subject.ports else []
    facts += [f"answers {request.route} with {statuses[request.route] // 100}xx" for request in subject.requests]
    facts.append(f"ran for {WATCH_S:g} s without a restart")
    return f"{subject.name} {'; '.join(facts)}"
