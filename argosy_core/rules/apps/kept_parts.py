"""The parts that a release takes over from the live one, and neither changes nor starts.  Pure.

They belong to Compose services whose profile is not named.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from .parts import Seen
from .records import Change, Contents
from .service_names import ServiceNames


def missing_requirement(application: str, kept: Contents, new: Contents) -> str:
    """Return why a kept part could not go on running in the new release, or an empty string."""
    names = ServiceNames(application, kept.by_name())
    for name, part in kept.parts.items():
        for needed in part.requires:
            if needed not in new.parts:
                return (
                    f"{names.of(name)} stays as it is, because its profile is off, but it needs "
                    f"{needed}, which this release removes. Update it with --profile, or remove it with --no-profile"
                )
    return ""


def outdated_folder(application: str, kept: Contents, new: Contents) -> str:
    """Return why a kept part would undo the edits of the new release, or an empty string.

    Each start of a container brings its own version of a mounted folder into the volume.
    """
    brought = {pair for name, part in new.parts.items() if name not in kept.parts for pair in part.synced}
    names = ServiceNames(application, kept.by_name())
    for name, part in kept.parts.items():
        own = dict(part.synced)
        for volume, version in sorted(brought):
            if own.get(volume, version) != version:
                return (
                    f"{names.of(name)} stays as it is, because its profile is off, but its next start "
                    f"would undo your edits in the volume {volume}. Update it with --profile, or remove it with "
                    "--no-profile"
                )
    return ""


def without(kept: Collection[str], live: Contents, changes: Mapping[str, Change]) -> dict[str, Change]:
    """Return the changes of the parts that are not kept."""
    untouched = live.parts.keys() & kept
    return {name: change for name, change in changes.items() if name not in untouched}


def at_rest(kept: Collection[str], live: Contents, seen: Mapping[str, Seen]) -> set[str]:
    """Return the kept jobs, and the kept services that do not run. Starting them would run them again."""
    return {name for name in live.parts.keys() & kept if live.parts[name].is_job or not _is_running(seen[name])}


def _is_running(seen: Seen) -> bool:
    return any(run.is_launched and not run.has_ended for run in seen.runs.values())
