"""Prepares a project on the client for ``app plan`` or ``app deploy``.

:func:`load` reads the project and translates it into unit files that the oldest version of Argosy in the cluster
can read. :func:`prepare_release` pins the versions of its images, files and secrets, so that those files alone
define the release, and uploads what the cluster lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from actors.operator.arguments import UnitFile
from actors.operator.verb import Query
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import DeployArguments
from argosy.control.first_versions import why_off
from argosy_core.rules.apps import unset_use
from argosy_core.rules.apps.choices import Changes, Kind
from argosy_core.rules.apps.deployed import FIRST_TRANSLATION
from argosy_core.rules.apps.harms.evidence import Evidence
from argosy_core.rules.apps.notes import digests_of
from argosy_core.rules.apps.project import Note, Project, ProjectError, check_name, scoped
from argosy_core.rules.apps.records import Provenance, Reading
from argosy_core.rules.compose.mounts.local_mounts import MissingFileError
from argosy_core.rules.unitfile.names import FILE_SUFFIXES
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.rules.version import VERSION, Feature, is_older, sort_key
lazy from actors.operator.verbs.traffic import ingress as ingress_verbs
lazy from argosy_core.rules.apps.data.owners import Handover
lazy from argosy_core.rules.unitfile.container.private_values import is_their_secret

from ...files.imports import fill_volumes, imports_of
from ...files.secret_versions import pin_secrets
from ...files.shipping import Shipment
from ...images.docker import Present
from ...images.project import fix_images
from ...images.volumes import keep_volumes
from ...session import FAILED, USAGE, ClientSession, die, warn
from ...units.origins import commit_of
from ..data_checks import expect_check
from ..deployed import deployed_query, lost_isolation, networks_to_join, read_deployed, waiting_query
from ..projects.compose import Translator, compose_file, read_translator
from ..projects.folder import Units, read_folder, units_of
from . import edits
from .consent import Consent
from .data import AdoptOptions, DataPlan, checkout_of, copy_volumes, search_of
lazy from .image_users import image_uids
lazy from .local_files import review
lazy from .mount_owners import set_owners

#: A note that every Compose project gets, about a difference from Docker Compose.
_VARIABLES = Note("", "containers also get INVOCATION_ID and variables named ARGOSY_*")


def load(
    path: Path,
    name: str,
    profiles: Sequence[str] = (),
    files: Sequence[Path] = (),
    env_files: Sequence[Path] = (),
    session: ClientSession | None = None,
    adopt_routes: bool | None = None,
    changes: Changes = Changes(),
    next_queries: Callable[[str], Sequence[Query[Any]]] = lambda application: (),
) -> tuple[Project, Units]:
    """Read the Compose file or folder of unit files at ``path``, and return the project and its units.

    Exit with an error message if it cannot be deployed. With a ``session``, a Compose file is translated into units
    that all machines of that cluster can read. ``changes`` has the routes and omitted services that the command line
    adds to or removes from those stored with the application. ``next_queries`` returns those that the caller is going
    to fetch, which are sent together with this function's own.
    """
    try:
        name = check_name(name) if name else ""
        project = _read_project(path, name, profiles, files, env_files, session, adopt_routes, changes, next_queries)
        if session is not None and changes.removed:
            project = _without_choices(session, project, changes)
        if session is not None and adopt_routes is None and project.offered_routes:
            _keep_adopted_routes(session, project)
        return project, units_of(project)
    except (ProjectError, UnitFileError) as error:
        die(str(error), USAGE)


def _read_project(
    path: Path,
    name: str,
    profiles: Sequence[str],
    files: Sequence[Path],
    env_files: Sequence[Path],
    session: ClientSession | None,
    adopt_routes: bool | None,
    changes: Changes,
    next_queries: Callable[[str], Sequence[Query[Any]]],
) -> Project:
    """Translate the Compose file at ``path``, or read its unit files. Raise :class:`ProjectError` on bad input."""
    if files or compose_file(path) is not None:
        translate = read_translator(path, name, profiles, files, env_files, adopt_routes=adopt_routes, changes=changes)
        project = _first_translation(session, translate)
        if session is not None:
            session.expect(*next_queries(project.name))
            project = _for_cluster(session, translate, project, is_named=bool(name))
            project = msgspec.structs.replace(project, notes=[*project.notes, *lost_isolation(session, project)])
        return msgspec.structs.replace(
            project, notes=[*project.notes, *_warn_of_unit_files(Path(project.directory)), _VARIABLES]
        )
    if profiles or env_files:
        raise ProjectError(
            f"{path}: {'--profile' if profiles else '--env-file'} is for Compose files, and this folder has none"
        )
    if changes.added:
        chosen = f"{changes.added[0].kind} {changes.added[0].subject}"
        raise ProjectError(f"{path}: '{chosen}' can be stored only for a Compose file; edit the unit files instead")
    project = read_folder(path, name)
    if session is not None:
        session.expect(*next_queries(project.name))
        deployed = read_deployed(session, project.name)
        if deployed is not None and deployed.is_restricted and deployed.is_of_first:
            return _note_old_translation(
                msgspec.structs.replace(project, reading=Reading("units", FIRST_TRANSLATION)), FIRST_TRANSLATION
            )
    return project


def _first_translation(session: ClientSession | None, translate: Translator) -> Project:
    """Report errors in the file without contacting the cluster, unless that may have a mounted file that is missing."""
    try:
        return translate()
    except MissingFileError as error:
        if session is None:
            raise
        return translate(deployed=read_deployed(session, error.application))


def _for_cluster(session: ClientSession, translate: Translator, project: Project, is_named: bool) -> Project:
    """Translate a Compose project again, as far as this cluster requires it, and return the result.

    The translation must be readable by the oldest machine, and consistent with the live release. If the caller may
    change the application only in restricted ways, it is translated as the live release was, because a newer
    translation would count as a change of theirs.
    """
    checkout = checkout_of(project)
    session.expect(deployed_query(project.name), waiting_query(project, checkout, is_named))
    version = min([VERSION, *machine_versions(session).values()], key=sort_key)
    deployed = read_deployed(session, project.name)
    joins = [] if deployed is not None and deployed.keeps_rights else networks_to_join(session, project)
    if joins or deployed is not None or version != VERSION:
        project = translate(version=version, deployed=deployed, joins=joins)
    waiting = session.fetch(waiting_query(project, checkout, is_named))
    attempts = (waiting.choices, [choice for choice in waiting.choices if choice.kind != Kind.ROUTE])
    for chosen in filter(None, attempts) if waiting.applies else ():
        with suppress(ProjectError):  # The host adds those of the missing choices that fit, and suspends the others.
            return translate(version=version, deployed=deployed, joins=[*joins, *chosen])
    if deployed is None or not deployed.is_restricted or not is_older(deployed.version, version):
        return project
    is_first = deployed.version == FIRST_TRANSLATION
    try:
        old_translation = translate(is_upgraded=not is_first, version=deployed.version, deployed=deployed)
    except ProjectError:  # The file has changed, and uses a feature that the old translation lacks.
        return project
    return (
        project
        if old_translation.files == project.files and not is_first
        else _note_old_translation(old_translation, deployed.version)
    )


def _note_old_translation(project: Project, version: str) -> Project:
    """Return the project with a warning that it was translated as the earlier Argosy ``version`` did."""
    text = (
        f"the project is translated as Argosy {version} did, because the application has a service that only "
        "administrators may change in other ways; an administrator's next deployment brings it up to date"
    )
    return msgspec.structs.replace(project, notes=[*project.notes, Note("", text, is_warning=True)])


def _without_choices(session: ClientSession, project: Project, changes: Changes) -> Project:
    """Return the project with the stored routes and omissions listed that the user is removing on purpose.

    The cluster refuses a release that loses one silently. Raise :class:`ProjectError` for one that is not stored.
    """
    deployed = read_deployed(session, project.name)
    stored = [choice.key for choice in deployed.choices] if deployed is not None else []
    waiting = session.fetch(waiting_query(project, checkout_of(project)))
    stored += [choice.key for choice in waiting.choices if choice.key not in stored]
    for kind, subject in changes.removed:
        if (kind, subject) not in stored and not (kind == Kind.ROUTE and subject in project.declined_routes):
            known = ", ".join(name for other_kind, name in stored if other_kind == kind) or "none"
            raise ProjectError(f"{project.name} has no stored {kind} {subject[:200]!r}; it has {known}")
    return msgspec.structs.replace(project, dropped_choices=(*project.dropped_choices, *changes.removed))


def _keep_adopted_routes(session: ClientSession, project: Project) -> None:
    """Raise :class:`ProjectError` if deploying would remove a live route that was adopted from Traefik's labels.

    The caller has given neither ``--adopt-routes`` nor ``--no-adopt-routes``, and a forgotten option must not take a
    site down.
    """
    offered = set(project.offered_routes)
    for row in session.fetch(ingress_verbs.LIST.query(endpoints_max=0)).routes:
        if row.route in offered and row.service.partition(".")[2] == project.name:
            raise ProjectError(
                f"{project.name} has the route {row.route}, which only Traefik's labels name: "
                "--adopt-routes keeps it, and --no-adopt-routes removes it"
            )


def _warn_of_unit_files(folder: Path) -> list[Note]:
    """Return a warning if the folder of a Compose file also has unit files, since those are not deployed."""
    names = sorted(file.name for suffix in FILE_SUFFIXES for file in folder.glob(f"*{suffix}") if file.is_file())
    text = (
        f"unit files beside a Compose file are not deployed ({', '.join(names[:5])}); give a service a schedule in "
        "x-argosy, or add them to the folder that 'argosy app convert' writes"
    )
    return [Note("", text, is_warning=True)] if names else []


def prepare_release(
    session: ClientSession,
    project: Project,
    units: Units,
    is_named: bool,
    dry_run: bool,
    pull: bool,
    adopt: AdoptOptions = AdoptOptions(),
    pushes: bool = False,
    consent: Consent | None = None,
) -> tuple[DeployArguments, list[Note]]:
    """Pin the versions of a project's images, files and secrets, and return the release and notes for its plan.

    Existing data is copied, and secrets are set, only after a trial plan has passed the cluster's checks. Files and
    secrets are uploaded last, because builds and imports may take longer than the cluster keeps what no unit refers to.

    A ``dry_run`` stores nothing, except that it pushes the images if ``pushes`` is set. ``is_named`` says that the user
    has chosen the application's name. ``consent`` decides on the harms of the trial plan; by default, they end the
    command.
    """
    consent = consent or Consent()
    commit = None if dry_run else commit_of(Path(project.directory))  # The tree may change during a build.
    shipment = Shipment(project.name)
    local_changes, local_notes = review(session, project, shipment) if project.local_mounts else ((), [])
    files, handovers, uids, data_notes = _with_images(
        session, project, shipment.read(units.files), dry_run=dry_run and not pushes, pull=pull
    )
    imports = imports_of(project, files)
    # The notes about edits are left out of this, because they are news even if they read as before.
    lasting = [*project.notes, *data_notes, *(Note("", "", topic=volume) for volume in imports)]
    synced = edits.by_volume(files, shipment.synced)
    data_notes += local_notes
    data_notes += edits.notes(session, project.name, synced)
    data_notes += edits.written_notes(session, project.name, files)
    secret_values = {scoped(project.name, name): value for name, value in project.secrets.items()}
    private_values = {name: value for name, value in secret_values.items() if is_their_secret(name)}
    checkout = checkout_of(project)
    search = msgspec.structs.replace(search_of(project, imports, adopt), is_preview=dry_run)

    def release(is_plan: bool) -> DeployArguments:
        """Return the arguments of the release. Unless it is only for a plan, upload its files and secrets first."""
        if not is_plan:
            shipment.send(session)
        pinned = pin_secrets(session, files, project.name, is_plan, secret_values)
        return DeployArguments(
            files=pinned,
            name=project.name,
            replicas=units.replicas,
            is_named=is_named,
            search=search,
            checkout=checkout,
            reading=project.reading,
            dropped_choices=project.dropped_choices,
            provenance=Provenance(
                commit, digests_of(lasting), project.invocation, unset=unset_use.to_record(project.unset)
            ),
            evidence=Evidence(
                local_changes=local_changes,
                unset=project.unset,
                image_uids=uids,
                private_values=private_values if is_plan else {},
            ),
            accepted=tuple(consent.accepted),
            kept=project.kept,
            ended=project.ended,
        )

    # Without secrets, data to copy or something to decide, nothing has to wait for a trial plan.
    if not (dry_run or consent.asks or local_changes or secret_values or imports or search.project or search.paths):
        return release(is_plan=False), data_notes
    planned = release(is_plan=True)
    if dry_run or not (secret_values or imports or shipment.has_archives or planned.files != files):
        expect_check(session, planned)  # Nothing has to be uploaded before it.
    data = DataPlan() if dry_run else session.fetch(app_verbs.PLAN.query_of(planned))
    consent.settle(data.harms)
    if adopt.project and not dry_run and not data.copies:
        warn("--adopt-project copies nothing: it fills only volumes that do not exist yet")
    copy_volumes(session, planned.files, data.copies)
    imported = fill_volumes(session, planned.files, imports, dry_run, data.homes, synced, handovers)
    arguments = planned if dry_run else release(is_plan=False)
    return arguments, data_notes + imported


class _WithImages(NamedTuple):
    """Unit files with pinned images, and what follows from those images."""

    files: list[UnitFile]
    handovers: dict[str, Handover]
    uids: dict[str, int]
    notes: list[Note]


def _with_images(
    session: ClientSession, project: Project, files: list[UnitFile], dry_run: bool, pull: bool
) -> _WithImages:
    """Build and pin the images, and examine their volumes and users while the built ones are still held."""
    sources: dict[str, Present] = {}
    with ExitStack() as built_images:
        files = fix_images(
            session,
            files,
            project.name,
            dry_run,
            refresh=pull,
            secrets=project.secrets,
            sources=sources,
            build_variables=project.build_variables,
            build_caches=project.build_caches,
            held=built_images,
        )
        is_first = project.reading is not None and project.reading.version == FIRST_TRANSLATION
        data_notes: list[Note] = []
        if not is_first:
            files, data_notes = keep_volumes(session, files, project.name, sources)
        handovers: dict[str, Handover] = {}
        if project.writable_paths:
            files, handovers, owner_notes = set_owners(session, project, files, sources)
            data_notes += owner_notes
        has_empty_user = any(use.key == unset_use.USER for use in project.unset)
        uids = image_uids(session, project, files, sources) if has_empty_user else {}
    return _WithImages(files, handovers, uids, data_notes)


def notes(project: Project) -> list[str]:
    """Return the notes and warnings of a project's translation, as lines for its plan."""
    return [note.line for note in project.notes]


def machine_versions(session: ClientSession) -> dict[str, str]:
    """By name of machine."""
    return {machine.name: machine.argosy for machine in session.machines()}


def require(session: ClientSession, feature: Feature) -> None:
    """Exit while a feature is off.  An argument of a verb needs no such call, because it declares ``Since``."""
    if reason := why_off([feature], session.machines()):
        die(reason, FAILED)
