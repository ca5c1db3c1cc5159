"""Plans the stored routes of an application, as a deployment of its live release with other routes.

The routes are changed in the live unit files, because a checkout may have other changes, and a CI job for settings has
none. The step fails if another release has gone live since the plan, because it would undo that release.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.rehearsal import deployment_of
from actors.operator.verbs.settings import Risk
from argosy_core.rules.apps import choices
from argosy_core.rules.apps.choices import Choice
from argosy_core.rules.apps.exposure import stored_routes
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import AppRecord, Change, Contents
from argosy_core.rules.apps.rehearsals.records import Candidate
from argosy_core.rules.compose.kinds import COMPOSE, EITHER, STACK
from argosy_core.rules.compose.network.rerouting import ComposeFileNeeded, reroute
from argosy_core.rules.settings.model import AppSettings
from argosy_core.rules.unitfile.ingress import routes
from kernel.errors import BadRequest, Failed

from ...state.app_records import contents, find_app
from ..app.app_updates import changed_by_hand, running_replicas
from ..deployment.app_contents import read_deployed
from ..deployment.app_drafts import Terms, draft_release
from ..deployment.app_ports import refuse_collisions
from .planner import Planner

#: Stored routes by their names.
Routes = Mapping[str, Choice]


def routes_of(texts: Iterable[str]) -> Routes:
    """Parse the values of ``routes``; raises ``ValueError``."""
    found: dict[str, Choice] = {}
    for choice in map(stored_routes.choice_of, texts):
        if found.setdefault(choice.subject, choice) != choice:
            raise ValueError(f"routes: {choice.subject} is given twice")
    return found


async def refuse_shared_routes(applications: Mapping[str, AppSettings]) -> None:
    """Raise :class:`BadRequest` if two applications have one route, which would show only after the first step."""
    owners: dict[str, str] = {}
    for name, app in applications.items():
        try:
            subjects = routes_of(app.routes or ())
        except ValueError:  # the application's own section reports it
            continue
        for subject in subjects:
            if (owner := owners.setdefault(subject, name)) != name:
                raise BadRequest(f"{owner} and {name} both have the route {subject}; remove one of them")


async def plan_routes(planner: Planner, name: str, current: Routes, wanted: Routes, enables_ingress: bool) -> None:
    """Plan a release with the wanted routes; raises :class:`ComposeFileNeeded` if only the user can deploy it.

    ``enables_ingress``: an earlier step of the plan does that.
    """
    call = planner.call
    record = find_app(planner.call.fleet, name)
    live = contents(call.fleet, name, record.current)
    if not _is_from_compose(record, live):
        raise ComposeFileNeeded("if its project is a folder of unit files, write Route= there; otherwise deploy it")
    # During a release, the units differ anyway.  The draft refuses any release but the one that is in progress.
    if record.deployment is None and (why := changed_by_hand(call.fleet, name, live)):
        raise ComposeFileNeeded(f"{why}, and a new release would undo that")
    rerouted = reroute(name, live.parts, wanted.values())
    passwords = (routes.parse(choice.value).options.password_secret for choice in wanted.values())
    await planner.require_secrets(*(scoped(name, secret) for secret in passwords if secret))
    removed = [choice for subject, choice in current.items() if subject not in wanted]
    candidate = Candidate(
        rerouted.texts,
        running_replicas(call.fleet, name, live),
        record.reading_of(record.current),
        provenance=record.provenance_of(record.current),
    )
    dropped = tuple(choice.key for choice in removed)
    args = replace(deployment_of(name, candidate), dropped_choices=dropped, based_on=record.current)

    files, new = await read_deployed(call, args, is_plan=True)
    draft = await draft_release(call, name, files, new, Terms())
    if not enables_ingress:
        await refuse_collisions(call, draft)
    for unit in (unit for unit, change in draft.changes.items() if change is Change.DESTROY):
        raise Failed(f"a new release would destroy {unit}; put it into the project, and deploy that first")

    changes = [*_changes(current, wanted), *(note.text.partition(": ")[2] for note in rerouted.notes)]
    claimed = [key for key, choice in wanted.items() if key not in current or current[key].service != choice.service]
    effects = [f"a new release restarts {', '.join(sorted(draft.changes))}"]
    if claimed:
        effects.append(f"{name} takes over {', '.join(claimed)}")
    if removed:
        effects.append(f"nothing will serve {', '.join(choice.subject for choice in removed)}")
    risk = Risk.TAKEOVER if claimed or removed else None
    planner.step(changes, app_verbs.DEPLOY.of(args), risk, "; ".join(effects))


def _is_from_compose(record: AppRecord, live: Contents) -> bool:
    """A folder of unit files would lose a stored route.  A backup does not record which kind of project it has."""
    if (reading := record.reading_of(record.current)) is not None:
        return reading.kind in (COMPOSE, STACK, EITHER)
    return bool(choices.read(live.texts())) or any(release.backup for release in record.releases)


def _changes(current: Routes, wanted: Routes) -> Iterator[str]:
    for subject in sorted({*current, *wanted}):
        old = current.get(subject)
        new = wanted.get(subject)
        if old is not None and new is None:
            yield f"remove {_spelled(old)}; the next deployment publishes the ports that it has replaced"
        elif old is None and new is not None:
            yield f"add {_spelled(new)}"
        elif old is not None and new is not None and old != new:
            yield f"{_spelled(old)} -> {_spelled(new)}"


def _spelled(choice: Choice) -> str:
    return f"{choice.service}={choice.value}"
