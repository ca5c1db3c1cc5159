"""Prepares the clone that ``app deploy --preview`` deploys onto."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

import click
from msgspec.structs import replace

from actors.operator.verbs import _app_preview as verbs
from actors.operator.verbs.app_clone import Clone
from fleet.apps.clones.records import ClonePhase
from fleet.version import HAS_PREVIEWS

from ..machine_versions import require
from ..output import show
from ..session import FAILED, USAGE, ClientSession, die, warn
from . import _cluster_name, loading, progress
from .options import DeployOptions

#: The variables that the Compose file of a preview can interpolate.
URL_VARIABLE = "ARGOSY_PREVIEW_URL"
HOST_VARIABLE = "ARGOSY_PREVIEW_HOST"
#: Their value while the file is read for the application's name, on which the real one depends.
_UNKNOWN_URL = "https://preview.invalid"
#: Seconds that the cluster has to check and record a clone.
_OPEN_S = 120.0


def open_preview(session: ClientSession, options: DeployOptions) -> tuple[DeployOptions, verbs.Opened]:
    """Create or renew a preview, wait until it takes a deployment, and return the options for that.

    The preview's variables stay set until the command ends.
    """
    assert options.preview is not None
    if options.clone is not None or options.rehearse or options.backup or options.changes().added:
        die("--preview excludes --clone, --rehearse, --backup, and the options that are stored, such as --route", USAGE)
    with _variables(_UNKNOWN_URL):
        project, _ = loading.load(options.path, options.name, options.profiles, options.files, options.env_files)
    _cluster_name.require_intended(session, project.cluster, options.cluster)
    require(session, HAS_PREVIEWS)
    opened = _open(session, project.name, options.preview)
    if opened.is_new or opened.record.phase is ClonePhase.COPYING:
        _await_start(session, opened, options.as_json)
    click.get_current_context().with_resource(_variables(opened.url))
    return replace(options, name="", clone=opened.app), opened


def _open(session: ClientSession, source: str, preview: str) -> verbs.Opened:
    """Ask for a preview until an earlier one with its name is gone.  The host holds back each answer meanwhile."""
    deadline = time.monotonic() + session.timeout
    while not (opened := session.fetch(verbs.OPEN.query(source, preview), _OPEN_S)).record.is_live:
        if opened.record.problem or time.monotonic() >= deadline:
            die(show.cell(opened.record.unavailable(opened.app)), FAILED)
    return opened


def _await_start(session: ClientSession, opened: verbs.Opened, is_quiet: bool) -> None:
    from ..commands.app_clone import await_data

    await_data(session, Clone(opened.app, opened.record))
    reason = progress.await_release(session, opened.app, 1, is_quiet, is_new_clone=True).reason
    if reason:  # The branch may be the repair.
        warn(show.cell(f"warning: the live release of {opened.record.source} does not start inside the seal: {reason}"))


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
