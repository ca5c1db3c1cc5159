"""Turns the options of ``app plan`` or ``app deploy`` into the arguments of a release, and submits those."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import AppPlan, DeployArguments
from argosy_core.rules.apps.choices import Choice
from argosy_core.rules.apps.project import Note, Project

from ...session import ClientSession
from .. import cluster_name, progress, sites
from ..options import DeployOptions, PlanOptions, ReleaseOptions
from ..own_project import can_ask
from ..projects.folder import Units
from . import first_deployment, loading
from .consent import Consent, NewChoices
from .target import Target
lazy from ..rehearsals import require_live


def for_plan(session: ClientSession, options: PlanOptions) -> tuple[DeployArguments, list[Note]]:
    """Return a release and its notes without storing anything, except for the images with ``--push``."""
    target, project, units = _load(session, options)
    about_name = first_deployment.check(session, project, units, bool(target.name), is_plan=True)
    release, notes = loading.prepare_release(
        session,
        project,
        units,
        bool(target.name),
        dry_run=True,
        pull=options.pull,
        adopt=options.adoption(),
        pushes=options.push,
        consent=Consent(accepted=list(options.accepted)),
    )
    return replace(release, is_clone=target.is_clone), [*project.notes, *notes, *about_name]


def for_deployment(session: ClientSession, options: DeployOptions) -> tuple[DeployArguments, list[Note]]:
    """Return a release and its notes, and send the cluster the images, files, secrets and data that it needs."""
    target, project, units = _load(session, options)
    if options.rehearse:
        require_live(session, project.name)
    about_name = first_deployment.check(session, project, units, bool(target.name), is_plan=False)
    consent = Consent(asks=can_ask(), accepted=list(options.accepted))
    while True:
        try:
            release, notes = loading.prepare_release(
                session,
                project,
                units,
                bool(target.name),
                dry_run=False,
                pull=options.pull,
                adopt=options.adoption(),
                consent=consent,
            )
            break
        except NewChoices:
            target, project, units = _load(session, options, consent.choices)
    release = replace(
        release,
        no_snapshot=options.no_snapshot,
        no_backup=options.no_backup,
        is_clone=target.is_clone,
        maintenance=options.maintenance,
        ignore_obstacles=options.ignore_obstacles,
    )
    return release, [*project.notes, *notes, *about_name]


def submit(session: ClientSession, release: DeployArguments) -> AppPlan:
    """Begin a release, and return its plan.  If it changes nothing, the application's status has come with that."""
    session.expect(sites.query(release.name), progress.status_query(release.name), timeout=sites.ANSWER_S)
    plan = session.fetch(app_verbs.DEPLOY.query_of(release))
    if plan.changes:
        session.drop_answers()
    return plan


def _load(
    session: ClientSession, options: ReleaseOptions, answers: Sequence[Choice] = ()
) -> tuple[Target, Project, Units]:
    """Read the project, with the choices of the options and those that the user's ``answers`` have made."""
    changes = options.changes()
    options.adoption()  # Contradictory options end the command before the cluster is asked.
    target = Target.of_options(options.name, options.clone)
    project, units = target.load(
        session,
        options.path,
        profiles=options.profiles,
        files=options.files,
        env_files=options.env_files,
        adopt_routes=options.adopt_routes,
        changes=replace(changes, added=(*changes.added, *answers)),
    )
    cluster_name.confirm(session, project.cluster, options.cluster, options.as_json)
    return target, project, units
