"""Refuses a branch that cannot run in a preview, before any data is copied for it."""

from __future__ import annotations

from collections.abc import Mapping

from actors.operator.verbs.apps.preview import Branch
from argosy_core.rules.apps import choices
from argosy_core.rules.apps.choices import Choice, Kind
from argosy_core.rules.apps.clones import branch_routes, isolation, preview_routes
from argosy_core.rules.apps.clones.records import PreviewSettings
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.service_names import name_in_spec
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.errors import Failed

from ...call import Call
from ...state import path_volumes
from ...state.app_records import contents, find_app
from ..deployment import sealing


async def check(call: Call, source: str, settings: PreviewSettings, branch: Branch) -> None:
    """Raise :class:`Failed` with a remedy if the deployment that follows the copy would be refused.

    The branch's files lack the choices that are stored with production, such as its routes and omitted services.
    """
    fleet = call.fleet
    texts = contents(fleet, source, find_app(fleet, source).current).texts()
    stored = choices.read(map(choices.without_suspended, texts))
    stored = [choice for choice in stored if choice.subject not in branch.changed_choices]
    files = await path_volumes.with_volumes(call, source, branch.files, path_volumes.converted_paths(fleet, source))
    services = await sealing.services_in(call, source, files)
    for choice in stored:
        if choice.kind == Kind.OMISSION:
            services.pop(preview_routes.key_among(choice.subject, services), None)
    _check_routes(stored, services)
    production = await sealing.live_services(call, source)
    template = preview_routes.template_of(source, settings.route)
    try:
        branch_routes.follow(template, preview_routes.derive(template, production), production, services)
    except ValueError as error:
        raise Failed(str(error)) from None
    for name, spec in services.items():
        if name not in production and (why := isolation.obstacle(spec)):
            raise Failed(f"the service {name_in_spec(spec)} cannot be sealed: {why}")
    known = {*branch.secrets, *(secret for spec in production.values() for secret in parser.used_secrets(spec))}
    for secret in sorted({secret for spec in services.values() for secret in parser.used_secrets(spec)} - known):
        short = secret.removeprefix(scoped(source, ""))
        sources = {secret, preview_routes.shared_secret(source, short)}  # A new preview gets a copy of the first.
        sources.discard(template.route.options.password_secret)
        if short != secret and not any(key_of(SECRETS, name) in fleet.items(SECRETS) for name in sources):
            raise Failed(preview_routes.lacks_secret(source, short))


def _check_routes(stored: list[Choice], services: Mapping[str, UnitSpec]) -> None:
    for choice in stored:
        if choice.kind == Kind.ROUTE and preview_routes.key_among(choice.service, services) not in services:
            raise Failed(
                f"the stored route {choice.subject} leads to the service {choice.service}, and this project has none; "
                f"add '--route SERVICE={choice.subject}' or '--no-route {choice.subject}', as production will need"
            )
