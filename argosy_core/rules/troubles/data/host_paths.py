"""Advice about directories of machines that applications mount, or have mounted."""

from __future__ import annotations

import shlex

from ..report import Check, Problem
from ..trouble import argosy


def no_backup(pin: str, machine: str, application: str) -> Problem:
    """An application keeps data in a host path.  ``pin``: the name under which ``volume list`` shows that."""
    return Problem(
        check=Check.BACKUPS,
        id=f"no-backup/{pin}",
        app=application,
        machine=machine,
        summary=f"a host path of {application} has no backup",
        reason=f"{pin} stands for a directory on {machine}, and backups contain only volumes",
        remedy="Back the directory up by other means, or copy it into a volume, which the application then mounts",
        fix=argosy("volume", "replicate", pin),
    )


def changed_original(path: str, machine: str, volume: str) -> Problem:
    """Something writes to a directory that a volume has replaced."""
    return Problem(
        check=Check.UNITS,
        id=f"stale-path/{volume}/{machine}",
        machine=machine,
        summary=f"{path} on {machine} has changed since it was copied into a volume",
        reason=f"the application mounts {volume} instead, and does not see these changes",
        remedy="Stop whatever writes there, copy what you need with 'argosy app cp', and set the directory aside",
        fix=shlex.join(["mv", "--no-target-directory", path, f"{path}.old"]),
        fix_on=machine,
    )
