"""Shows the routes that a project's labels give, and adds them to its units if the author asks for that."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from ...apps.exposure import stored_routes
from ...apps.exposure.stored_routes import ListedRoute
from ...apps.notes import HAS_ROUTES
from ...network.resolv_conf import DOMAIN
from ...unitfile.ingress.routes import host_of
from ...version import is_older
from ..context import Context, Unit
from ..model import EXTENSION, Service
from .entry_points import EntryPoints, is_traefik
from .labels import Labels, Untranslatable, below, is_true, named
from .neighbours import exposed
from .routers import Candidate, Routers
lazy from ...ingress.claims import claims_of

_SIGN_ON_SINCE = "0.9.0"
#: The last release that has learned to translate further labels.
_LABELS_SINCE = "0.10.0"


def translate(context: Context) -> list[str]:
    """Returns the names of the routes that were not adopted."""
    left = list[str]()
    for name, candidates in _candidates(context).items():
        unit = context.units[name]
        if context.source.adopts_routes:
            for one in candidates:
                _adopt(context, unit, one)
        else:
            left += [one.route.name for one in candidates]
            for one in candidates:
                unit.text.warn(
                    "labels", f"Traefik labels have no effect; --adopt-routes publishes the route {one.text}"
                )
    return left


def _candidates(context: Context) -> dict[str, list[Candidate]]:
    entry_points = EntryPoints(context.model.services.values())
    labelled = {name: labels for name, unit in context.units.items() if (labels := _labels(unit.service))}
    default = str(entry_points.exposes_by_default)
    enabled = {name: labels for name, labels in labelled.items() if is_true(labels.get("enable", default))}
    defined = {one: _middlewares(enabled.values(), one) for one in ("http", "tcp")}
    routers = Routers(entry_points, defined, _hosts(context))
    found = {}
    reasons = {
        name: f"traefik.enable is {labels['enable'][:20]!r}, and neither true nor false"
        for name, labels in labelled.items()
        if name not in enabled and labels.get("enable", "0").lower() not in ("false", "f", "0")
    }
    for name, labels in enabled.items():
        unit = context.units[name]
        if is_traefik(unit.service):
            unit.text.note("labels", f"Traefik itself gets no route; '--omit {name}' leaves it out")
        elif unit.service.extension.route:
            unit.text.note("labels", f"Traefik labels are ignored because {EXTENSION}.route is set")
            if any(key.endswith((".middlewares", ".tls.options")) for key in labels):
                remedy = f"if they restrict access, add options such as allow= or password-secret= to {EXTENSION}.route"
                unit.text.warn("labels", f"Traefik's middlewares and TLS options do not protect the route; {remedy}")
        else:
            try:
                found[name] = _permitted(context, unit, routers.of_service(labels))
            except ValueError as error:
                reasons[name] = str(error)
    reasons |= _conflicts(found, enabled)
    kept = {name: candidates for name, candidates in found.items() if name not in reasons}
    _decline(context, reasons, kept)
    return kept


def _hosts(context: Context) -> dict[str, str]:
    """Return the name of each service in the cluster, by its own name and by that of its container."""
    units = context.units.values()
    named = [*((unit.service.container_name, unit) for unit in units), *((unit.name, unit) for unit in units)]
    return {name.lower(): f"{unit.stem}.{context.application}.{DOMAIN}" for name, unit in named if name}


def _permitted(context: Context, unit: Unit, candidates: list[Candidate]) -> list[Candidate]:
    """Keep an operator's deployment of an unchanged project from adding routes that earlier versions left out."""
    has_sign_on = any(one.route.options.auth for one in candidates)
    if has_sign_on and not context.source.is_since(_SIGN_ON_SINCE):
        raise Untranslatable(f"forwardauth needs Argosy {_SIGN_ON_SINCE} on all machines")
    deployed = context.source.deployed
    if deployed is not None and deployed.keeps_rights and (has_sign_on or is_older(deployed.version, _LABELS_SINCE)):
        files = (f"{context.application}-{unit.stem}{suffix}" for suffix in (".service", "@.service"))
        if not any(claims_of(file, deployed.texts.get(file, "")) for file in files):
            raise Untranslatable("its first route must come from an administrator's deployment")
    return candidates


def _conflicts(found: Mapping[str, list[Candidate]], labels: Mapping[str, Labels]) -> dict[str, str]:
    """Return the services that get no routes because of other services, each with the reason."""
    counts = Counter(one.route.name for candidates in found.values() for one in candidates)
    reasons = {}
    for name, candidates in found.items():
        if shared := [one.route.name for one in candidates if counts[one.route.name] > 1]:
            reasons[name] = f"another service has a router for {shared[0]}, too"
    kept = {name: candidates for name, candidates in found.items() if name not in reasons}
    for name, other in exposed(kept, labels).items():
        reasons[name] = f"a router of {other} is not translated, and may protect some of its paths"
    return reasons


def _labels(service: Service) -> Labels:
    return below({key.lower(): value for key, value in (service.labels | service.deploy.labels).items()}, "traefik")


def _middlewares(services: Iterable[Labels], protocol: str) -> dict[str, Labels]:
    """Any service may define one for the others; one with two meanings has no labels."""
    found: dict[str, Labels] = {}
    for labels in services:
        for name, keys in named(labels, f"{protocol}.middlewares").items():
            found[name] = keys if found.get(name, keys) == keys else {}
    return found


def _decline(context: Context, reasons: Mapping[str, str], found: Mapping[str, list[Candidate]]) -> None:
    """Warn of the services that get no routes, or refuse the project if that would take a live site down."""
    remedy = f"define its routes and their access restrictions in {EXTENSION}.route"
    missing = _missing_routes(context, found) if reasons else []
    for name, reason in reasons.items():
        unit = context.units[name]
        problem = f"Traefik labels cannot be translated: {reason}"
        own = [one.route for one in missing if _may_be_meant_for(unit, one)]
        context.declined_routes += own
        if lost := [route for route in own if stored_routes.key_of(route) not in context.source.removed_choices]:
            override = " ".join(f"--no-route {route}" for route in lost)
            unit.text.refuse("labels", f"{problem}, so {lost[0]} would go down; {remedy}, or add '{override}'")
        else:
            unit.text.warn("labels", f"{problem}; {remedy}")


def _missing_routes(context: Context, found: Mapping[str, list[Candidate]]) -> list[ListedRoute]:
    """Return the live routes that neither the file, its labels nor a stored choice gives to the next release."""
    source = context.source
    if source.deployed is None or source.drops_adopted_routes:
        return []
    kept = [one.route.name for candidates in found.values() for one in candidates]
    for unit in context.units.values():
        written = unit.service.extension.route
        kept += [written] if isinstance(written, str) else written
    known = {*(choice.key for choice in source.choices), *map(stored_routes.key_of, kept)}
    live = stored_routes.listed(context.application, source.deployed.texts)
    return [one for one in live if stored_routes.key_of(one.route) not in known]


def _may_be_meant_for(unit: Unit, live: ListedRoute) -> bool:
    """Return whether a service has a live route, or its rules name that route's host."""
    rules = " ".join(value for key, value in _labels(unit.service).items() if key.endswith(".rule"))
    return live.service == unit.stem or host_of(live.route) in re.findall(r"[\w.*-]+", rules.replace("\\", "").lower())


def _adopt(context: Context, unit: Unit, candidate: Candidate) -> None:
    secret = candidate.route.options.password_secret
    users = candidate.passwords.encode()
    if secret and context.secrets.setdefault(secret, users) != users:
        unit.text.refuse("labels", f"two middlewares would share the secret {secret}; rename one")
    unit.has_adopted_routes = True
    unit.label_routes.append(candidate.text)
    unit.text.add_words("labels", "X-Argosy.Route", [candidate.text])
    unit.text.note("labels", f"Traefik labels become the route {candidate.text}", HAS_ROUTES)
