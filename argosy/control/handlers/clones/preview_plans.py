"""Decides what a new preview gets, and whether an existing one is still protected well enough."""

from __future__ import annotations

from itertools import chain

from msgspec.structs import replace

from argosy_core.rules.apps.clones import preview_routes
from argosy_core.rules.apps.clones.preview_routes import Template
from argosy_core.rules.apps.clones.records import PREVIEWS, CloneRecord, Preview, PreviewSettings
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.ingress.certificates.records import CERTIFICATES, ORDERS, CertificateRecord, Source, names_for
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.records import key_of, name_in
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.ingress.routes import TLS, Route, Tls, host_of
from argosy_core.store.store import Store, prefix_end
from kernel.errors import Failed

from ...call import Call
from ...state.app_records import contents
from ...state.route_claims import claims_of_others
from ..deployment.sealing import live_services
from .preview_logins import login_problem

#: The most certificates that previews order for one domain in a week.  Let's Encrypt allows twice as many.
ORDERS_MAX = 25


async def settings_of(call: Call, source: str) -> PreviewSettings | None:
    """Return the settings of an application's previews, or None if those are off."""
    item = await call.read(lambda store: store.live.get(key_of(PREVIEWS, source)), linearizable=False)
    return PreviewSettings.load(item.value) if item is not None else None


async def plan(call: Call, source: str, name: str, settings: PreviewSettings) -> tuple[Preview, tuple[str, ...]]:
    """Return a new preview and the notes about it; raises :class:`Failed` if it can have no routes."""
    template = preview_routes.template_of(source, settings.route)
    if problem := await login_problem(call, source, template):
        raise Failed(problem)
    host = f"{name}.{template.domain}"
    for claim in await claims_of_others(call, preview_routes.clone_name(source, name)):
        if host_of(claim.route.removeprefix(TLS)) in names_for(host):
            raise Failed(f"{host} is served by the route {claim.route} of {claim.unit}; choose another name")
    route = template.route._replace(host=host)
    notes: tuple[str, ...] = ()
    certificates = await call.read(lambda store: Certificates(store, template), linearizable=False)
    if certificates.orders_wildcard:
        route = route._replace(options=replace(route.options, has_wildcard_certificate=True))
    elif certificates.orders_each and host not in certificates.ordered and len(certificates.ordered) >= ORDERS_MAX:
        route = route._replace(tls=Tls.INTERNAL)
        notes = (
            f"warning: {ORDERS_MAX} certificates were ordered for {template.domain} within a week, so the cluster "
            f"signs this one itself, and browsers will warn; see 'argosy app previews {source}'",
        )
    production = await live_services(call, source)
    try:
        by_service = preview_routes.derive(Template(template.service, route), production)
    except ValueError as error:
        raise Failed(f"the route of the previews of {source} no longer fits: {error}") from None
    texts = {service: tuple(map(preview_routes.text_of, own)) for service, own in by_service.items()}
    return Preview(name, host, preview_routes.key_among(template.service, production), settings.route, texts), notes


class Certificates:
    """Where the certificates of an application's previews come from.  It may be made on the store's actor."""

    def __init__(self, store: Store, template: Template) -> None:
        item = store.live.get(CONFIG)
        config = IngressConfig.load(item.value) if item is not None else IngressConfig()
        added = map(CertificateRecord.load, _below(store, key_of(CERTIFICATES, Source.OPERATOR, "")).values())
        is_added = any(template.route.host in record.hosts and not record.expired for record in added)
        uses_acme = bool(config.acme) and template.route.tls in (Tls.DEFAULT, Tls.ACME) and not is_added
        self.has_ingress = item is not None
        self.orders_wildcard = uses_acme and bool(config.acme_dns)
        self.orders_each = uses_acme and not config.acme_dns
        #: The host names in the domain that have a certificate or an order.  An unused one is kept for a week.
        self.ordered = {
            host
            for prefix in (key_of(CERTIFICATES, Source.ACME, ""), ORDERS)
            for host in _below(store, prefix)
            if host.partition(".")[2] == template.domain
        }


def _below(store: Store, prefix: bytes) -> dict[str, bytes]:
    return {name_in(prefix, key): item.value for key, item in store.range(prefix, prefix_end(prefix))}


async def why_outdated(call: Call, name: str, clone: CloneRecord) -> str:
    """Return why a clone's routes must not stay as they are, or an empty string."""
    fleet = call.fleet
    source = clone.source
    preview = clone.preview
    if preview is None:  # A record that 0.8.0 has rewritten lacks the field, although its units have routes.
        app = fleet.find(AppRecord, APPS, name)
        files = contents(fleet, name, app.current if app is not None else 0).by_name().items()
        return "an earlier version of Argosy has changed this preview" if any(claims_of(*one) for one in files) else ""
    settings = await settings_of(call, source)
    if settings is None or settings.route != preview.setting:
        return "an administrator has changed the route of the previews"
    if key_of(APPS, source) not in fleet.items(APPS):
        return f"{source} was removed"
    template = preview_routes.template_of(source, settings.route)
    try:
        wanted = preview_routes.derive(template, await live_services(call, source))
    except ValueError:
        return f"the route of the previews no longer fits {source}"
    if preview_routes.lacks_protection(routes_of(preview), chain(*wanted.values())):
        return f"the protections of the routes of {source} have changed"
    return await login_problem(call, source, template)


def routes_of(preview: Preview) -> list[Route]:
    """Return all routes of a preview."""
    return [routes.parse(text) for text in preview.texts]
