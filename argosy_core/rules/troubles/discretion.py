"""Says why something has failed without quoting the application, whose output must not leave the cluster."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ..causes import Cause

#: How a backup logs restic's error: on one line, without credentials, and perhaps after a machine and a volume.
_RESTIC_ERROR = re.compile(r"(?:\S+: ){1,3}(restic: .+)")
_OF_CAUSE: dict[Cause | None, str] = {
    Cause.APPLICATION: "{unit} has failed, or has not become healthy",
    Cause.REGISTRY: "the image of {unit} could not be pulled",
    Cause.IMAGE_DELETED: "the registry no longer has the image of {unit}",
    Cause.PLACEMENT: "no machine can take {unit}",
    Cause.MACHINE: "the machine of {unit} could not run it",
    Cause.NETWORK: "the private network was not ready for {unit}",
    Cause.STORAGE: "a volume, a snapshot or a restore was not available",
    Cause.CANCELED: "somebody has canceled the update of {unit}",
    Cause.COMMAND: "another command has stopped or changed {unit}",
}


def failure_in_words(cause: Cause | None, culprit: str) -> str:
    """Describe a failure by its cause.  Its stored reason may end with the output of a health check."""
    return _OF_CAUSE.get(cause, "{unit} could not be deployed").format(unit=culprit or "a service")


def restic_error(log: Iterable[str]) -> str:
    """Return restic's first error in the log of a backup.  Other lines may quote an application's dump command."""
    return next((found[1] for line in log if (found := _RESTIC_ERROR.match(line))), "")
