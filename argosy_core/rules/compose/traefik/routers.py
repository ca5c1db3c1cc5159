"""The routes of one service: all of them or none, since an open router may cover the paths of a protected one."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ...apps.project import slug
from ...unitfile.ingress import routes
from ...unitfile.ingress.routes import Tls
from .entry_points import HTTP, HTTPS, EntryPoints
from .labels import Labels, Untranslatable, expect_only, is_true, items, local, named
lazy from . import middlewares, rules

#: Traefik has ignored ``port`` since version 2, but examples still have it.
_OF_CONTAINER = "enable port docker.* swarm.* http.routers.* http.services.* http.middlewares.* tcp.*"
_OF_ROUTER = {
    "http": "rule entrypoints service middlewares priority tls tls.certresolver tls.domains* observability.*",
    "tcp": "rule entrypoints service middlewares",
}
_OF_SERVICE = "server.port server.scheme passhostheader sticky sticky.cookie sticky.cookie.* healthcheck.*"


class Candidate(NamedTuple):
    """A route that a router gives."""

    text: str  # for ``Route=``
    route: routes.Route
    prefix: str  # as in the rule
    priority: int
    passwords: str  # the value of its secret
    only_redirects: bool  # to HTTPS, as any route with TLS does


class Routers:
    """Translates the routers of a project's services.  ``defined``: the middlewares by protocol and name.

    ``hosts`` has the full name of each service, by the names under which the project's containers reach it.
    """

    def __init__(
        self,
        entry_points: EntryPoints,
        defined: Mapping[str, Mapping[str, Labels]],
        hosts: Mapping[str, str] | None = None,
    ) -> None:
        self._hosts = hosts or {}
        self._entry_points = entry_points
        self._defined = defined

    def of_service(self, labels: Labels) -> list[Candidate]:
        """The routes of a service with these labels; raises ``ValueError``."""
        expect_only(labels, _OF_CONTAINER, "it")
        found: list[Candidate] = []
        for protocol, understood in _OF_ROUTER.items():
            services = named(labels, f"{protocol}.services")
            for name, keys in named(labels, f"{protocol}.routers").items():
                if local(keys.get("tls.options", "")) == "default":  # Those apply to every router with TLS.
                    keys["tls"] = "true"
                    del keys["tls.options"]
                expect_only(keys, understood, f"the router {name}")
                found += self._of_router(protocol, keys, services)
        chosen = _distinct([one for one in found if not one.only_redirects])
        if not 0 < len(chosen) <= routes.UNIT_ROUTES_MAX:
            raise Untranslatable(f"its routers need rules for 1 to {routes.UNIT_ROUTES_MAX} host names and paths")
        for one in chosen:
            for other in chosen:
                _check_overlap(one, other)
        return chosen

    def _of_router(self, protocol: str, keys: Labels, services: Mapping[str, Labels]) -> Iterator[Candidate]:
        for entry in self._entry_points.of_router(keys.get("entrypoints", "")):
            names = (*entry.middlewares, *items(keys.get("middlewares", "")))
            effects = middlewares.effects(names, self._defined[protocol])
            only_redirects = entry.port == HTTP and effects.needs_https
            options = [] if only_redirects else _of_service(keys.get("service", ""), services)
            has_tls = is_true(keys.get("tls", "")) or any(key.startswith("tls.") for key in keys)
            options += ["tls=none"] if entry.port == HTTP and not has_tls else []
            options += [*effects.options, *(f"header={name}:{value}" for name, value in effects.headers.items())]
            secret, passwords = effects.passwords or ("", "")
            options += [f"password-secret=traefik.{slug(secret)}"] if secret else []
            options += [f"auth={self._login_url(effects.login)}"] if effects.login else []
            for host, prefix in _matches(protocol, keys.get("rule", ""), entry.port):
                words = [host + prefix.rstrip("/"), *options, *_stripping(prefix.rstrip("/"), effects.stripped)]
                if routes.is_for_challenges(words[0]):
                    raise Untranslatable(f"{words[0]} gives the service a certificate, so write it as a route instead")
                text = routes.joined(words)
                priority = int(keys.get("priority", "0")) or len(keys["rule"])
                yield Candidate(text, routes.parse(text), prefix, priority, passwords, only_redirects)

    def _login_url(self, address: str) -> str:
        found = re.fullmatch(r"http://([^:/?]+)(:[0-9]+)?(/.*)?", address)
        if found is None or found[1].lower() not in self._hosts:
            raise Untranslatable(
                f"forwardauth asks {address.partition('?')[0][:80]}, which is not plain HTTP to a service of this "
                "project (the option auth=http://SERVICE.APPLICATION.internal:PORT/PATH names any other)"
            )
        return f"http://{self._hosts[found[1].lower()]}{found[2] or ':80'}{found[3] or '/'}"


def _matches(protocol: str, rule: str, port: int) -> list[rules.Match]:
    if protocol == "tcp":
        if not re.fullmatch(r"""HostSNI\([`"]\*[`"]\)""", rule.strip()):
            raise Untranslatable(f"the TCP rule {rule[:120]!r} is not HostSNI(`*`)")
        return [rules.Match(f"{routes.TCP}{port}", "")]
    if port not in (HTTP, HTTPS):
        raise Untranslatable(f"a router uses the entry point on port {port}, which may be private")
    return rules.matches(rule)


def _of_service(reference: str, services: Mapping[str, Labels]) -> list[str]:
    if local(reference) not in services if reference else len(services) > 1:
        raise Untranslatable(f"a router's service ({reference[:80] or 'unnamed'}) is ambiguous or not in these labels")
    labels = services[local(reference)] if reference else next(iter(services.values()), {})
    keys = {key.removeprefix("loadbalancer."): value for key, value in labels.items()}
    expect_only(keys, _OF_SERVICE, "its load balancer")
    scheme = keys.get("server.scheme", "http")
    port = keys.get("server.port", "")
    if scheme not in ("http", "h2c") or not is_true(keys.get("passhostheader", "true")):
        raise Untranslatable("only http and h2c backends with passhostheader=true are supported")
    is_sticky = any(key.startswith("sticky") and value != "false" for key, value in keys.items())
    options = [f"port={port}"] if port else []
    if scheme == "h2c":
        options.append("protocol=h2c")
    if is_sticky:
        options.append("sticky")
    return options


def _stripping(path: str, stripped: list[str]) -> list[str]:
    first = next((one for one in stripped if path.startswith(one) or one.startswith(path)), "")
    if first and first != path:
        raise Untranslatable(f"stripprefix removes {first[:80]}, and a route can strip only its own path")
    return ["strip-prefix"] if first else []


def _distinct(candidates: list[Candidate]) -> list[Candidate]:
    """One for each route.  HTTPS prevails over HTTP, which is then redirected."""
    chosen: dict[str, Candidate] = {}
    for one in sorted(candidates, key=lambda one: one.route.tls is Tls.NONE):
        first = chosen.setdefault(one.route.name, one).route
        is_covered = one.route.options.protections.items() <= first.options.protections.items()
        if first != one.route and (first.tls is one.route.tls or not is_covered):
            raise Untranslatable(f"two routers for {first.name} differ")
    return list(chosen.values())


def _check_overlap(outer: Candidate, inner: Candidate) -> None:
    """Routes match whole segments and the longest wins, whereas Traefik matches characters and has priorities."""
    if outer is inner or outer.route.host != inner.route.host or not inner.route.path.startswith(outer.route.path):
        return
    ours = inner.route.options.protections.items()
    theirs = outer.route.options.protections.items()
    if outer.priority >= inner.priority and not theirs <= ours:
        raise Untranslatable(f"the router for {outer.route.name} has priority over that for {inner.route.name}")
    if not ours <= theirs and not inner.prefix.endswith("/"):
        raise Untranslatable(
            f"PathPrefix(`{inner.prefix}`) also protects paths like {inner.prefix}.php, and a route would not "
            f"(if there are none, write `{inner.prefix}/`)"
        )
