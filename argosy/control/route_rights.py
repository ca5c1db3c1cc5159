"""Keeps an operator from opening a protected route.

An operator writes no route.  But when it removes one, the requests go to a shorter route, which may belong to any unit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.records import APPS, AppRecord, owner_of
from argosy_core.rules.ingress.claims import MARK, Claim, claims_of, family, unprotected
from argosy_core.rules.unitfile.ingress.routes import parse

from .access import Forbidden
from .call import Call
from .clone_guard import granted_routes
from .state.app_records import returning_files
from .state.route_claims import Reservation, routed_units


async def check_protections(
    call: Call, texts: Mapping[str, str | None], replaced: Collection[str] = ()
) -> Reservation | None:
    """Raise :class:`Forbidden` if a change opens a route; the result keeps other changes of routes from overtaking it.

    ``texts``: the new files, None for units that are destroyed; a template's also goes to its instances.
    ``replaced``: the applications whose other units are destroyed.
    """
    fleet = call.fleet
    pace = Pace(call.actor)
    if not replaced and not any(MARK in record.content for unit in texts if (record := fleet.unit(unit)) is not None):
        return None
    reservation, records = await routed_units(call)
    owners = {owner_of(record) for record in records.values()} - {""}
    changing = {name for name in owners if (app := fleet.find(AppRecord, APPS, name)) and app.deployment}
    before = list[Claim]()
    after = list[Claim]()
    families = set(map(family, texts))
    for unit, record in records.items():
        claims, template = claims_of(unit, record.content), records.get(family(unit), record)
        owner = owner_of(template)
        if unit in texts or texts.get(family(unit)) is not None or owner in replaced:
            before += _without_branch_paths(call, owner, claims)
            after += claims_of(unit, texts.get(unit, texts.get(family(unit))) or "")
        elif owner in changing and family(unit) not in families:  # its release may be about to destroy it
            after += (claim.without_protections() for claim in claims)
        else:
            after += claims
        await pace.spend(2 * len(record.content))
    after += (claim for unit, text in texts.items() if unit not in records for claim in claims_of(unit, text or ""))
    protected = {claim.route for claim in before if claim.options.protections}
    returning = await _returning(call, set(call.applications).difference(replaced)) if protected else []
    possible = [claim for claim in returning if claim.route not in protected or not claim.options.protections]
    if lost := unprotected(before, after) or unprotected(before, [*after, *map(_unreliable, possible)]):
        raise Forbidden(f"{lost.unit}: only administrators can change or remove the protection of Route={lost.route}")
    return reservation if protected else None


def _without_branch_paths(call: Call, owner: str, claims: Iterable[Claim]) -> list[Claim]:
    """Leave out the paths that a branch has added to its preview. The path above each has the same protections."""
    recorded = {parse(text).name for text in granted_routes(call.fleet.find(CloneRecord, CLONES, owner))}
    return [claim for claim in claims if not recorded or claim.route in recorded]


async def _returning(call: Call, applications: Collection[str]) -> list[Claim]:
    """The claims that are back when a release of these applications fails, even if their units were destroyed."""
    found = list[Claim]()
    pace = Pace(call.actor)
    for unit, text in returning_files(call.fleet, applications):
        found += claims_of(unit, text)
        await pace.spend(len(text))
    return found


def _unreliable(claim: Claim) -> Claim:
    return claim.without_protections()._replace(unit="")
