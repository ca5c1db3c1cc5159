"""The commands that configure and list the previews of an application."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_network
from itertools import chain

from msgspec.structs import replace

from actors.operator.verbs.apps import preview as verbs
from actors.operator.verbs.apps.app import AppArguments
from argosy_core.rules.apps.clones import isolation, preview_routes
from argosy_core.rules.apps.clones.preview_routes import Template
from argosy_core.rules.apps.clones.records import (
    PREVIEW_TTL_S_MAX,
    PREVIEWS,
    PREVIEWS_MAX,
    TTL_S_MIN,
    ClonePhase,
    PreviewSettings,
)
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile.ingress import passwords
from argosy_core.rules.unitfile.ingress.routes import TCP, host_of
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...clone_guard import all_clones
from ...state.app_records import catch_up, contents, find_app
from ...state.clones import refuse_clone
from ...state.route_claims import claims_of_others
from ...state.secrets import readable_value
from ..app import apps
from ..app.app_sites import public_ports
from ..deployment.sealing import live_services
from . import preview_plans as plans
from .preview_logins import login_problem
from .previews import url_of


async def configure(call: Call, args: verbs.SettingsArguments) -> verbs.Previews:
    """Change the settings of an application's previews.  The leader removes those that have another route."""
    await catch_up(call, args.name)
    key = key_of(PREVIEWS, args.name)
    item = await call.read(lambda store: store.live.get(key))
    if args.route == "":
        step = commands.delete(key)
    else:
        settings = await checked(call, args, PreviewSettings.load(item.value) if item is not None else None)
        step = commands.put(key, settings.dump())
    if not await call.transaction([commands.modified_at(key, item.mod if item is not None else 0)], [step]):
        raise Failed(f"somebody else has just changed the previews of {args.name}; try again")
    return await show(call, args)


async def checked(call: Call, args: verbs.SettingsArguments, current: PreviewSettings | None) -> PreviewSettings:
    """Return the settings after a change, or raise the error that prevents it."""
    refuse_clone(call.fleet, args.name, "previewed")
    if current is None and args.route is None:
        raise BadRequest(f"{args.name} has no previews yet; turn them on with --route")
    given = {"route": args.route, "limit": args.limit, "ttl": args.ttl}
    changes = {field: value for field, value in given.items() if value is not None}
    settings = replace(current or PreviewSettings(""), **changes)
    if not 1 <= settings.limit <= PREVIEWS_MAX:
        raise BadRequest(f"--limit: an application has from 1 to {PREVIEWS_MAX} previews")
    if not TTL_S_MIN <= settings.ttl <= PREVIEW_TTL_S_MAX:
        raise BadRequest(
            f"--ttl: the lifetime must be from {TTL_S_MIN:g} seconds to {PREVIEW_TTL_S_MAX / 86400:g} days"
        )
    try:
        template = preview_routes.template_of(args.name, settings.route)
        preview_routes.derive(template, await live_services(call, args.name))
    except ValueError as error:
        raise BadRequest(f"--route: {error}") from None
    if problem := await login_problem(call, args.name, template):
        raise Failed(f"--route: {problem}")
    return settings


async def show(call: Call, args: AppArguments) -> verbs.Previews:
    """Return the previews of an application, their settings, and what an administrator should know about those."""
    await catch_up(call, args.name)
    settings = await plans.settings_of(call, args.name)
    ports = await public_ports(call)
    rows = []
    for name, clone in sorted(all_clones(call.fleet).items()):
        if clone.source == args.name and clone.preview is not None and clone.phase is not ClonePhase.ENDED:
            url = url_of(clone.preview, ports)
            rows.append(
                verbs.PreviewRow(clone.preview.name, name, url, _state_of(call, name), clone.who, clone.expires)
            )
    if settings is None and not isinstance(args, verbs.SettingsArguments):
        find_app(call.fleet, args.name)
    warnings = (
        await _warnings(call, args.name, preview_routes.template_of(args.name, settings.route)) if settings else []
    )
    return verbs.Previews(settings, rows, warnings)


def _state_of(call: Call, name: str) -> str:
    """Return the state of a preview.  Production's release, with which it begins, has no routes."""
    state = apps.state_of(call, name)
    record = call.fleet.find(AppRecord, APPS, name)
    if state != "running" or record is None:
        return state
    has_routes = any(claims_of(*file) for file in contents(call.fleet, name, record.current).by_name().items())
    return state if has_routes else "failed" if record.releases[-1].failure else "not deployed"


async def _about_closed_paths(call: Call, template: Template, services: Mapping[str, UnitSpec]) -> list[str]:
    """Warn of the paths at which the protections of production and of the previews have no visitor in common."""
    try:
        derived = preview_routes.derive(template, services)
    except ValueError:
        return []
    found = []
    for route in chain(*derived.values()):
        path = route.path or "/"
        names = passwords.secrets_in(route.options.password_secret)
        if route.options.allow == preview_routes.NOBODY:
            found.append(f"{path} admits nobody in a preview, because production redirects it or admits other visitors")
        elif len(names) > 1:
            stored = call.fleet.items(SECRETS)
            read = {name: await readable_value(call, name, stored.get(key_of(SECRETS, name))) for name in names}
            values = {name: value for name, value in read.items() if value is not None}
            if passwords.users_or_problem(route.options.password_secret, values) == ():
                remedy = "copy a reviewer's line from one into the other"
                found.append(
                    f"{path} admits nobody in a preview, because {' and '.join(names)} share no line; {remedy}"
                )
    return found


async def _warnings(call: Call, source: str, template: Template) -> list[str]:
    found = [
        f"a branch's code can read all data and secrets of {source}, so never give a fork's pull request a preview",
        *await _about_other_routes(call, source, template),
    ]
    if problem := await login_problem(call, source, template):
        found.append(f"no preview can be made, because {problem}")
    options = template.route.options
    if not options.asks_for_login and any(ip_network(allowed).prefixlen == 0 for allowed in options.allow):
        found.append("allow= admits every address, so production's data is public")
    if options.password_secret and key_of(SECRETS, options.password_secret) not in call.fleet.items(SECRETS):
        found.append(
            f"previews answer 503 until you run 'htpasswd -nB USER | argosy secret set {options.password_secret}'"
        )
    certificates = await call.read(lambda store: plans.Certificates(store, template), linearizable=False)
    if not certificates.has_ingress:
        found.append("previews are not served until you run 'argosy ingress enable'")
    if certificates.orders_each:
        found.append(
            f"there is no wildcard certificate, so each preview orders its own, up to {plans.ORDERS_MAX} a week; get "
            f"one for {template.route.host} with 'argosy ingress enable --acme-dns', or 'argosy certificate add'"
        )
    services = await live_services(call, source) if key_of(APPS, source) in call.fleet.items(APPS) else {}
    found += await _about_closed_paths(call, template, services)
    for service, spec in services.items():
        if why := isolation.obstacle(spec):
            found.append(f"no preview can be made while the service {service} cannot be sealed: {why}")
        elif foreign := next(isolation.foreign_data(source, spec), ""):
            found.append(f"only administrators can make a preview, because {foreign} does not belong to {source}")
    return list(dict.fromkeys(found))


async def _about_other_routes(call: Call, source: str, template: Template) -> list[str]:
    site = preview_routes.site_of(template.domain)
    own = {clone.preview.host for clone in all_clones(call.fleet).values() if clone.preview and clone.source == source}
    hosts = {host_of(claim.route) for claim in await claims_of_others(call, "") if not claim.route.startswith(TCP)}
    sharing = sorted(host for host in hosts - own if preview_routes.site_of(host) == site)
    if not sharing:
        return []
    return [
        f"previews share the cookies of {site} with {some(sharing)}, so a branch's code could read or replace "
        "visitors' sessions there; use a domain of their own"
    ]
