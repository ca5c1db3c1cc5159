"""``python -m argosy.cli.apps.backups --base=DATA_DIR backup|restore|clone APP``.

Restic's variables name the repository.
"""

from __future__ import annotations

import argparse
import logging
import os
import sys

from actors.operator.verbs.backups import volume_backup as verbs
from argosy.drivers.backup import repository
from argosy_core.rules.apps.data_jobs import PROGRAM
from argosy_core.rules.backups.jobs import FREQUENT_VARIABLE
from argosy_core.rules.backups.policy import VARIABLE, Policy
from argosy_core.rules.backups.tasks import RELEASE_VARIABLE, BackupTask
from argosy_core.rules.url_passwords import without_password
from kernel.errors import ArgosyError, Failed
from transport.local import SOCKET_NAME

from ...session import FAILED
from .backup import back_up
from .clone import supply_clone
from .cluster import back_up_cluster
from .restore import restore
from .session import PatientSession

logger = logging.getLogger("argosy.backup")


def main() -> int:
    """Run the action that the command line names, and return the service's exit status."""
    parser = argparse.ArgumentParser(PROGRAM)
    parser.add_argument("--base", required=True)
    parser.add_argument("action", choices=("backup", "restore", "clone"))
    parser.add_argument("application")
    parser.add_argument("--keep", type=int)
    parser.add_argument("--max-pause", type=float)
    args = parser.parse_args()
    logging.basicConfig(format="%(message)s", level=logging.INFO)
    session = PatientSession(endpoint=f"unix://{args.base}/{SOCKET_NAME}")
    address = os.environ["RESTIC_REPOSITORY"]
    try:
        if args.action == "backup":
            policy_text = os.environ.get(VARIABLE)
            policy = Policy.parse(policy_text) if policy_text else None
            task = BackupTask(
                application=args.application,
                repository=address,
                keep=args.keep,
                max_pause=args.max_pause,
                policy=policy,
                is_frequent=FREQUENT_VARIABLE in os.environ,
                before_release=int(os.environ.get(RELEASE_VARIABLE, "0")),
            )
            _report_repository(session, address)
            if task.is_of_cluster:
                return back_up_cluster(session, task)
            return back_up(session, task, os.environ["ARGOSY_UNIT"])
        if args.action == "clone":
            supply_clone(session, args.application, address)
        else:
            restore(session, args.application, address)
    except (ArgosyError, ValueError, KeyboardInterrupt) as error:
        print(f"error: {without_password(str(error)) or 'interrupted'}", file=sys.stderr)
        return FAILED
    return 0


def _report_repository(session: PatientSession, address: str) -> None:
    """Open the repository, and have the cluster compare it with the last one and remember it."""
    repository_id = repository.require()
    try:
        warning = session.fetch(verbs.NOTE_REPOSITORY.query(address, repository_id))
    except Failed as error:  # A cluster whose store takes no writes needs its backup all the more.
        warning = f"the cluster could not record which repository this is: {error}"
    if warning:
        logger.warning("warning: %s", warning)


if __name__ == "__main__":
    sys.exit(main())
