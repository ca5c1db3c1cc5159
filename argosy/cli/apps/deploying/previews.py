"""Prepares the clone that ``app deploy --preview`` deploys onto."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple
from urllib.parse import urlsplit

import click
from msgspec.structs import replace

from actors.operator.verbs.apps import preview as verbs
from actors.operator.verbs.apps.clone import Clone
from argosy_core.rules.apps.choices import Kind
from argosy_core.rules.apps.clones.records import ClonePhase
from argosy_core.rules.apps.project import Project, scoped

from ...following import deadline_of
from ...output import show
from ...session import TIMED_OUT, USAGE, ClientSession, die, warn
from .. import cluster_name, progress
from ..options import DeployOptions
from ..own_project import OwnProject, look_up
from ..projects.compose import Heading
from ..projects.folder import Units
from . import loading
from .data import checkout_of
lazy from ...commands.apps.clone import await_copy, require_data

#: The variables that the Compose file of a preview can interpolate.
URL_VARIABLE = "ARGOSY_PREVIEW_URL"
HOST_VARIABLE = "ARGOSY_PREVIEW_HOST"
#: Their value while the file is read for the application's name, on which the real one depends.
_UNKNOWN_URL = "https://preview.invalid"
#: Seconds that the cluster has to check and record a clone.
_OPEN_S = 120.0
#: Seconds for which the host holds back its answer while the preview waits for another operation.
_HOLD_S = 10.0
#: Seconds for which a preview waits for other operations in all, unless ``--timeout`` is given.
WAIT_S = 1800.0


class Preview(NamedTuple):
    """A preview's clone, and its URL."""

    clone: Clone
    url: str

    @property
    def host(self) -> str:
        """The host name in its URL."""
        return urlsplit(self.url).hostname or ""


def open_preview(session: ClientSession, options: DeployOptions) -> tuple[DeployOptions, Preview]:
    """Create or renew a preview, wait until it takes a deployment, and return the options for that.

    The preview's variables stay set until the command ends.
    """
    assert options.preview is not None
    changes = options.changes()
    stores_more = any(choice.kind != Kind.ROUTE for choice in changes.added)
    if options.clone is not None or options.rehearse or options.backup or stores_more:
        die("--preview excludes --clone, --rehearse, --backup, --omit, --heal, --keep-live and --close-port", USAGE)
    project, units = _load(options, options.name)
    cluster = cluster_name.require_intended(session, project.cluster, options.cluster)
    if not options.name and (source := _source_of(session, project)) != project.name:
        warn(show.cell(f"application: {source}" + (f"; cluster: {cluster}" if cluster else "")))
        project, units = _load(options, source)
    branch = verbs.Branch(
        units.files,
        secrets=[scoped(project.name, name) for name in project.secrets],
        changed_choices=[*(choice.subject for choice in changes.added), *(subject for _, subject in changes.removed)],
    )
    preview = _await_preview(session, project.name, options.preview, branch, options.as_json)
    click.get_current_context().with_resource(_variables(preview.url))
    return replace(options, name="", clone=preview.clone.name), preview


def _load(options: DeployOptions, name: str) -> tuple[Project, Units]:
    with _variables(_UNKNOWN_URL):
        return loading.load(
            options.path,
            name,
            options.profiles,
            options.files,
            options.env_files,
            adopt_routes=options.adopt_routes,
            changes=options.changes(),
        )


def _source_of(session: ClientSession, project: Project) -> str:
    """Return the application that the other commands find, unless that might overrule the project's stated name."""
    heading = Heading(project.name, project.cluster, checkout_of(project))
    own = OwnProject(session, heading, look_up(session, project.name, heading.checkout), for_preview=True)
    names = [candidate.name for candidate in own.candidates]
    if not names or own.is_doubtful:
        return project.name
    if len(names) > 1 and not own.found.exists:
        die(f"this project runs as {', '.join(names[:10])}; choose one with --name", USAGE)
    return own.application


def _await_preview(session: ClientSession, source: str, name: str, branch: verbs.Branch, is_quiet: bool) -> Preview:
    """Ask for a preview until it exists.  It waits for a release of production, even one that spoils its copy."""
    deadline = deadline_of(session)
    if math.isinf(deadline):
        deadline = time.monotonic() + WAIT_S
    awaited = ""
    while True:
        within = max(0.0, min(_HOLD_S, deadline - time.monotonic())) if awaited else 0.0
        opened = session.fetch(verbs.OPEN.query(source, name, within, branch), _OPEN_S)
        if opened.record is None:
            if time.monotonic() >= deadline:
                die(show.cell(f"the preview {name} was not made, because {opened.awaited} has not ended"), TIMED_OUT)
            if opened.awaited != awaited:
                warn(show.cell(f"waiting for the end of {opened.awaited}"))
            awaited = opened.awaited
            continue
        clone = Clone(opened.app, opened.record)
        if opened.is_new or clone.record.phase is ClonePhase.COPYING:
            clone = await_copy(session, clone)
            if clone.record.was_overtaken and time.monotonic() < deadline:
                warn(f"{source} has changed during the copy, so that will be repeated")
                continue
            _await_start(session, require_data(clone), is_quiet)
        return Preview(clone, opened.url)


def _await_start(session: ClientSession, clone: Clone, is_quiet: bool) -> None:
    warn(f"starting the live release of {clone.record.source} on the copy, before the branch is deployed")
    reason = progress.await_release(session, clone.name, 1, is_quiet, is_new_clone=True).reason
    if reason:  # The branch may be the repair.
        warn(show.cell(f"warning: the live release of {clone.record.source} does not start inside the seal: {reason}"))


@contextmanager
def _variables(url: str) -> Iterator[None]:
    """Set the preview's variables for Docker Compose, which inherits this process's environment."""
    values = {URL_VARIABLE: url, HOST_VARIABLE: urlsplit(url).hostname or ""}
    before = {name: os.environ[name] for name in values if name in os.environ}
    os.environ.update(values)
    try:
        yield
    finally:
        for name in values:
            del os.environ[name]
        os.environ.update(before)
