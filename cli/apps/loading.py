"""Prepares a project for a plan or a deployment: reads it, and fixes in its unit files what a release depends on."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec

from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import ingress as ingress_verbs
from actors.operator.verbs.app import DeployArguments
from fleet.apps.choices import Changes
from fleet.apps.deployed import FIRST_TRANSLATION, SECOND_TRANSLATION
from fleet.apps.project import Note, Project, ProjectError, check_name, scoped
from fleet.apps.records import Reading
from fleet.unitfile.names import FILE_SUFFIXES
from fleet.unitfile.syntax import UnitFileError
from fleet.version import CONVERTS_PATHS, GUARDS_DATA, STORES_CHOICES, VERSION, is_older, refusal

from ..files.imports import import_folders, imports_of
from ..files.secret_versions import pin_secrets
from ..files.shipping import Shipment
from ..images.project import fix_images
from ..images.volumes import keep_volumes
from ..machine_versions import machine_versions, machines_lacking
from ..session import FAILED, USAGE, ClientSession, die, warn
from . import edits
from .compose import Translator, compose_file, read_translator
from .data import AdoptOptions, DataPlan, checkout_of, copy_volumes, search_of
from .deployed import networks_to_join, read_deployed
from .folder import Units, read_folder, units_of

_NEW_CONTAINERS = Note("", "unlike with Compose, each restart loses what a container has written outside its volumes")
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
) -> tuple[Project, Units]:
    """The project at a path, and its units; exits if it cannot be deployed.

    With a session, a Compose file becomes units that all machines of that cluster can read.
    """
    try:
        name = check_name(name) if name else ""
        project = _project(path, name, profiles, files, env_files, session, adopt_routes, changes)
        if session is not None and changes.added and (older := machines_lacking(session, STORES_CHOICES)):
            die(refusal(STORES_CHOICES, older), FAILED)
        if session is not None and changes.removed:
            project = _without_choices(session, project, changes)
        if session is not None and adopt_routes is None and project.offered_routes:
            _keep_adopted_routes(session, project)
        return project, units_of(project)
    except (ProjectError, UnitFileError) as error:
        die(str(error), USAGE)


def _project(
    path: Path,
    name: str,
    profiles: Sequence[str],
    files: Sequence[Path],
    env_files: Sequence[Path],
    session: ClientSession | None,
    adopt_routes: bool | None,
    changes: Changes,
) -> Project:
    if files or compose_file(path) is not None:
        translate = read_translator(path, name, profiles, files, env_files, adopt_routes=adopt_routes, changes=changes)
        project = translate()  # its errors need no cluster
        if session is not None:
            project = _for_cluster(session, translate, project)
        return msgspec.structs.replace(
            project, notes=[*project.notes, *_about_unit_files(Path(project.directory)), _VARIABLES, _NEW_CONTAINERS]
        )
    if profiles or env_files:
        raise ProjectError(
            f"{path}: {'--profile' if profiles else '--env-file'} is for Compose files, and this folder has none"
        )
    if changes.added:
        chosen = f"{changes.added[0].kind} {changes.added[0].subject}"
        raise ProjectError(f"{path}: '{chosen}' can be stored only for a Compose file; edit the unit files instead")
    project = read_folder(path, name)
    if session is not None and not machines_lacking(session, app_verbs.DEPLOYED_SINCE):
        deployed = read_deployed(session, project.name)
        if deployed is not None and deployed.is_restricted and deployed.is_of_first:
            return _as_before(
                msgspec.structs.replace(project, reading=Reading("units", FIRST_TRANSLATION)), FIRST_TRANSLATION
            )
    return project


def _for_cluster(session: ClientSession, translate: Translator, project: Project) -> Project:
    """A translation that all machines can read, that keeps the live release's kind, and that the caller may deploy."""
    versions = machine_versions(session)
    if older := [name for name, version in versions.items() if is_older(version, GUARDS_DATA)]:
        warn(
            f"not all machines have Argosy {GUARDS_DATA} ({', '.join(older[:5])}), so a restart loses the "
            "volumes that only an image declares, and restarts the services that wait for its health; "
            "deploy again after the upgrade. Those machines are not searched for existing data"
        )
    version = VERSION
    for own in versions.values():  # ``is_upgraded`` stands for what is older still
        version = SECOND_TRANSLATION if older else own if is_older(own, version) else version
    deployed = read_deployed(session, project.name)
    may_join = not is_older(version, STORES_CHOICES) and not (deployed is not None and deployed.keeps_rights)
    joins = networks_to_join(session, project) if may_join else []
    if older or joins or deployed is not None or version != VERSION:
        project = translate(is_upgraded=not older, version=version, deployed=deployed, joins=joins)
    if deployed is None or not deployed.is_restricted or not is_older(deployed.version, version):
        return project
    is_first = deployed.version == FIRST_TRANSLATION
    try:
        kept = translate(is_upgraded=not older and not is_first, version=deployed.version, deployed=deployed)
    except ProjectError:  # the file has changed, and uses something new
        return project
    return project if kept.files == project.files and not is_first else _as_before(kept, deployed.version)


def _as_before(project: Project, version: str) -> Project:
    text = (
        f"the project is translated as Argosy {version} did, because the application has a service that only "
        "administrators may change in other ways; an administrator's next deployment brings it up to date"
    )
    return msgspec.structs.replace(project, notes=[*project.notes, Note("", text, is_warning=True)])


def _without_choices(session: ClientSession, project: Project, changes: Changes) -> Project:
    """Tell the cluster which choices are removed on purpose; raises :class:`ProjectError` for one that it lacks."""
    deployed = read_deployed(session, project.name)
    stored = [choice.key for choice in deployed.choices] if deployed is not None else []
    for kind, subject in changes.removed:
        if (kind, subject) not in stored:
            known = ", ".join(name for other_kind, name in stored if other_kind == kind) or "none"
            raise ProjectError(f"{project.name} has no stored {kind} {subject[:200]!r}; it has {known}")
    return msgspec.structs.replace(project, dropped_choices=(*project.dropped_choices, *changes.removed))


def _keep_adopted_routes(session: ClientSession, project: Project) -> None:
    """A forgotten option must not take a site down."""
    offered = set(project.offered_routes)
    for row in session.call(ingress_verbs.LIST())["routes"]:
        if row["route"] in offered and row["service"].partition(".")[2] == project.name:
            raise ProjectError(
                f"{project.name} has the route {row['route']}, which only Traefik's labels name: "
                "--adopt-routes keeps it, and --no-adopt-routes removes it"
            )


def _about_unit_files(folder: Path) -> list[Note]:
    found = sorted(one.name for suffix in FILE_SUFFIXES for one in folder.glob(f"*{suffix}") if one.is_file())
    text = (
        f"unit files beside a Compose file are not deployed ({', '.join(found[:5])}); give a service a schedule in "
        "x-argosy, or add them to the folder that 'argosy app convert' writes"
    )
    return [Note("", text, is_warning=True)] if found else []


def older_machines(session: ClientSession) -> list[str]:
    """The machines that are older than 0.4.0; all of them if the host that answers is, because it does not say."""
    return machines_lacking(session, GUARDS_DATA)


def prepare(
    session: ClientSession,
    project: Project,
    units: Units,
    is_named: bool,
    dry_run: bool,
    pull: bool,
    adopt: AdoptOptions = AdoptOptions(),
    pushes: bool = False,
) -> tuple[DeployArguments, list[str]]:
    """The release with the versions of its shipped files, images and secrets, and notes about data for its plan.

    Data is copied, and secrets set, only when the release has passed all checks.  Files and secrets are sent
    last: builds and imports may take longer than the cluster keeps what no unit names.  A dry run stores nothing,
    except for the images if it ``pushes``.
    """
    if (adopt.machines or adopt.project) and (older := older_machines(session)):  # an older host would ignore them
        die(f"--adopt-from and --adopt-project need Argosy {GUARDS_DATA}; upgrade {', '.join(older[:5])}", FAILED)
    if adopt.paths and (older := machines_lacking(session, CONVERTS_PATHS)):
        die(f"--adopt-path needs Argosy {CONVERTS_PATHS}; upgrade {', '.join(older[:5])}", FAILED)
    shipment, sources = Shipment(project.name), dict[str, str]()
    files = fix_images(
        session,
        shipment.read(units.files),
        project.name,
        dry_run and not pushes,
        refresh=pull,
        secrets=project.secrets,
        sources=sources,
        build_variables=project.build_variables,
    )
    is_first = project.reading is not None and project.reading.version == FIRST_TRANSLATION
    files, kept = (
        (files, []) if is_first or older_machines(session) else keep_volumes(session, files, project.name, sources)
    )
    kept += [Note("", text, is_warning=True) for text in shipment.exposures(session)]
    synced = edits.by_volume(files, shipment.synced)
    kept += edits.notes(session, project.name, synced)
    kept += edits.written_notes(session, project.name, files)
    values = {scoped(project.name, name): value for name, value in project.secrets.items()}
    imports, checkout = imports_of(project, files), checkout_of(project)
    search = msgspec.structs.replace(search_of(project, imports, adopt), is_preview=dry_run)

    def release(is_plan: bool) -> DeployArguments:
        if not is_plan:
            shipment.send(session)
        pinned = pin_secrets(session, files, project.name, is_plan, values)
        return DeployArguments(
            pinned,
            project.name,
            units.replicas,
            is_named,
            search,
            checkout,
            reading=project.reading,
            dropped_choices=project.dropped_choices,
        )

    if not dry_run and not values and not imports and not search.project and not search.paths:
        return release(is_plan=False), _lines(kept)
    planned = release(is_plan=True)
    data = DataPlan() if dry_run else msgspec.convert(session.call(app_verbs.PLAN.of(planned)), DataPlan)
    if adopt.project and not dry_run and not data.copies:
        warn("--adopt-project copies nothing: it fills only volumes that do not exist yet")
    copy_volumes(session, planned.files, data.copies)
    imported = import_folders(session, planned.files, imports, dry_run, data.homes, synced)
    return planned if dry_run else release(is_plan=False), _lines(kept) + [f"note: {note}" for note in imported]


def notes(project: Project) -> list[str]:
    """The explanations of a project, as lines of its plan."""
    return _lines(project.notes)


def merged_notes(project: Project) -> list[str]:
    """The same explanations, with one line for all the services that have the same note."""
    subjects: dict[Note, list[str]] = {}
    for note in project.notes:
        shared = Note("", note.text) if note.subject and not note.is_warning else note
        subjects.setdefault(shared, []).append(note.subject)
    return _lines(
        [
            Note(", ".join(filter(None, dict.fromkeys(names))), note.text, note.is_warning)
            for note, names in subjects.items()
        ]
    )


def _lines(notes: list[Note]) -> list[str]:
    return [
        ": ".join(filter(None, ("warning" if note.is_warning else "note", note.subject, note.text))) for note in notes
    ]
