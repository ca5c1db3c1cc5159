"""The command that rebuilds a lost cluster from its backups."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import BinaryIO

import click
import msgspec

from actors.operator.verbs.backups import rebuild as verbs
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.rebuild.records import CONFIRMATION, RebuildStage
from argosy_core.rules.rebuild.settings import with_repositories
from argosy_core.rules.settings.spelling import masked
from kernel.util.text import decode

from ...output import show
from ...output.show import Answer
from ...session import FAILED, USAGE, ClientSession, die
from ..options import answers, pass_session
from ..settings import read_settings_file
from .app import REPOSITORY_S
lazy from ...rebuild import report
lazy from ...rebuild.lost_cluster import LostCluster
lazy from ...rebuild.report import MissingPart
lazy from ...rebuild.steps import Rebuilder
lazy from ...settings import file

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command("rebuild")
@click.argument("repository")
@click.option("--recovery-key", type=_FILE, required=True, help="The output of `argosy secret recovery-key`.")
@click.option("--password-file", type=_FILE, help="The repository's password; default: the secret restic-password.")
@click.option("--s3-access-key-id", help="For an S3 repository; default: the secret of that name.")
@click.option("--s3-secret-file", type=_FILE, help="The S3 secret key; default: the secret s3-secret-access-key.")
@click.option("--snapshot", default="latest", show_default=True, help="The ID of the cluster's backup.")
@click.option(
    CONFIRMATION,
    "is_confirmed",
    is_flag=True,
    help="Confirm that the old cluster no longer runs. Then everything starts here, and takes over its addresses.",
)
@click.option("--verify", is_flag=True, help="Start each application's backup in a temporary, sealed clone.")
@click.option("--skip", "skipped", multiple=True, metavar="APP", help="Do not restore this application. Repeatable.")
@click.option("--show-settings", is_flag=True, help="Print the saved settings, and change nothing.")
@click.option(
    "--settings", "settings_file", type=click.File("rb"), help="Apply this file instead of the saved settings."
)
@answers
@pass_session
def cluster_rebuild(
    session: ClientSession,
    repository: str,
    recovery_key: Path,
    password_file: Path | None,
    s3_access_key_id: str | None,
    s3_secret_file: Path | None,
    snapshot: str,
    is_confirmed: bool,
    verify: bool,
    skipped: tuple[str, ...],
    show_settings: bool,
    settings_file: BinaryIO | None,
) -> Answer:
    """Rebuild a lost cluster in this new one, from the backups in REPOSITORY.

    Without --old-machines-are-off this is a rehearsal, which is safe while the old cluster runs: it prepares the
    network and the storage, only reads the repository, and starts nothing except the sealed clones of --verify. You can
    interrupt the command, and repeat it.
    """
    if verify and is_confirmed:
        die(f"--verify is for a rehearsal, and cannot be combined with {CONFIRMATION}", USAGE)
    keyring = _read_keyring(recovery_key)
    own_settings = read_settings_file(settings_file) if settings_file is not None else None
    session.waits_for_quorum = True
    target = session.fetch(verbs.EXAMINE.query(), REPOSITORY_S)
    stage = target.rebuild.stage if target.rebuild is not None else RebuildStage.HELD
    if target.rebuild is not None and stage is not RebuildStage.HELD:
        if verify or not (snapshot == "latest" or target.rebuild.backup.startswith(snapshot)):
            die(
                f"the rebuild from backup {target.rebuild.backup[:8]} is confirmed; leave out --verify and --snapshot",
                USAGE,
            )
        snapshot = target.rebuild.backup
        is_confirmed = True
    lost = LostCluster(
        session, repository, _credentials(password_file, s3_access_key_id, s3_secret_file), keyring, snapshot
    )
    if show_settings:
        shown = with_repositories(lost.settings, masked)
        return Answer(msgspec.to_builtins(shown), *file.dump(shown).splitlines())
    if unknown := sorted(set(skipped).difference(lost.state.applications)):
        die(show.cell(f"--skip {unknown[0]}: the lost cluster had no such application"), USAGE)
    found = msgspec.to_builtins(report.found(lost))
    if not click.get_current_context().params["as_json"]:
        show.table(found, report.COLUMNS)
        sys.stdout.flush()
    rebuilder = Rebuilder(session, target, lost, own_settings, skipped)
    verified: list[str] = []
    if stage is not RebuildStage.FINISHED:
        rebuilder.check()
        rebuilder.prepare()
        if is_confirmed:
            rebuilder.take_over()
        elif verify:
            verified = rebuilder.verify()
    target = session.fetch(verbs.EXAMINE.query(), REPOSITORY_S)
    restored = [name for name in lost.state.applications if name in target.applications]
    missing = [*report.missing(lost, target, skipped), *report.closed(session, restored), *rebuilder.pending]
    data = {"found": found, "verified": verified, "failed": rebuilder.failures, "held": not is_confirmed}
    lines = [f"the backup of {name} starts in a sealed clone" for name in verified]
    lines += _about_missing(missing, is_confirmed)
    data["missing"] = msgspec.to_builtins(missing)
    if rebuilder.failures:
        error = (
            f"these steps have failed; fix the errors above, and repeat the command: {'; '.join(rebuilder.failures)}"
        )
        return Answer(data, *lines, error=error, status=FAILED)
    held = f"this copy is on hold, and has not touched the old cluster; to replace that, add {CONFIRMATION}"
    return Answer(data, *lines, "the cluster is rebuilt" if is_confirmed else held)


def _read_keyring(path: Path) -> Keyring:
    try:
        keyring = Keyring(decode(path.read_bytes()))
    except ValueError as error:
        die(f"--recovery-key {path}: {error}", USAGE)
    if not keyring.keys:
        die(f"--recovery-key {path}: the file has no key", USAGE)
    return keyring


def _credentials(password_file: Path | None, key_id: str | None, secret_file: Path | None) -> dict[str, bytes]:
    """Return those that were given, by the names of their secrets."""
    given = {
        backups.PASSWORD: password_file.read_bytes() if password_file is not None else None,
        "s3-access-key-id": key_id.encode() if key_id is not None else None,
        "s3-secret-access-key": secret_file.read_bytes() if secret_file is not None else None,
    }
    return {name: value for name, value in given.items() if value is not None}


def _about_missing(missing: list[MissingPart], is_confirmed: bool) -> list[str]:
    lines = ["still missing:" if is_confirmed else "after a rebuild, this would still be missing:"] if missing else []
    for part in missing:
        lines += [f"  {show.cell(part.what)}", f"    {show.cell(part.command)}"]
    return lines
