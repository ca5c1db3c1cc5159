"""Decides which volumes of an image a unit of an application keeps, and explains that for the plan.  Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from ...unitfile.container.section import mounted_at
from ...unitfile.spec import UnitSpec
from ...unitfile.volumes import movable_mounts
from ..project import Note, scoped
from .storage import mounts
lazy from ...volumes import loss, of_images


def unmounted(spec: UnitSpec, declared: Iterable[str]) -> list[str]:
    """Those of an image's volumes that may hold data, and at which the file of a container mounts nothing."""
    assert spec.container is not None
    taken = {*mounted_at(spec.container), *(file.target for file in spec.files)}
    return sorted(
        path for path in set(map(_normal, declared)) - set(map(_normal, taken)) if not of_images.is_scratch(path)
    )


def keep(spec: UnitSpec, declared: Iterable[str], why_unknown: str = "") -> tuple[str, list[Note]]:
    """The drop-in for a container whose image declares these volumes, and notes.

    ``why_unknown``: the image could not be examined, and the volumes are those that the unit has had so far.
    """
    container = spec.container
    service = spec.name.prefix.removeprefix(f"{spec.application}-")
    assert container is not None
    paths = unmounted(spec, declared)
    if spec.type == "oneshot":
        return "", [Note(service, f"it is a job, so each run gets a new volume at {_shown(paths)}")] if paths else []
    knows_mounts = container.late_keys.isdisjoint(("Volume", "Mount", "Tmpfs"))
    kept = [path for path in paths if knows_mounts and of_images.can_name(path)][: of_images.PATHS_MAX]
    notes = []
    only_here = "only while the service stays on its machine"
    if why_unknown:
        text = f"its image could not be examined ({why_unknown}); a new VOLUME in it is kept {only_here}"
        notes.append(Note(service, text, is_warning=True))
    if others := [path for path in paths if path not in kept]:
        text = f"its image's volume at {_shown(others)} is kept {only_here}; mount a named volume there"
        notes.append(Note(service, text, is_warning=True))
    if not paths and not why_unknown and knows_mounts and _loses_database(spec):
        text = (
            "the database has no volume for its data, and its image declares none, so each update loses the data; "
            "mount a named volume, or a tmpfs if it is only a cache"
        )
        notes.append(Note(service, text, is_warning=True))
    if not kept:
        return "", notes
    stem = re.sub(r"[^\w.-]", "-", service)
    replica = "%i" if "@" in spec.name.full else "1"
    volumes = {path: scoped(spec.application, of_images.name_of(stem, replica, path)) for path in kept}
    waits = of_images.is_database(container.image, [*kept, *movable_mounts(spec)])
    lines = [
        "[Container]",
        *(f"Volume={volume}:{path}" for path, volume in volumes.items()),
        "[X-Argosy]",
        f"MovableVolumes={' '.join(volumes.values())}",
    ]
    if not spec.on_volume_loss or waits:
        lines.append(f"OnVolumeLoss={'wait' if waits else 'start-empty'}")
    names = ", ".join(f"{path} as {volume.replace('%i', 'N')}" for path, volume in volumes.items())
    each = ", one for each replica" if replica == "%i" else ""
    fate = _fate(spec, waits or spec.on_volume_loss == "wait")
    notes.append(Note(service, f"its image's VOLUME is kept ({names}){each}; {fate}"))
    return "\n".join([*lines, ""]), notes


def _loses_database(spec: UnitSpec) -> bool:
    """Return whether a database has no mount for its data, which it can be configured to keep almost anywhere."""
    container = spec.container
    assert container is not None
    writable = [use.target for use in mounts(spec) if use.writes]
    writable += [*container.tmpfs, *container.anonymous_volumes]
    keeps_data = any(map(of_images.may_hold_database, writable))
    return of_images.needs_volume(container.image, container.exec) and not keeps_data


def _fate(spec: UnitSpec, waits: bool) -> str:
    if spec.is_global:
        return "each machine has its own"
    if set(spec.volumes).difference(spec.movable_volumes):
        return "it stays with the service's other volumes"
    return of_images.fate(waits, loss.is_cache(spec))


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _shown(paths: list[str]) -> str:
    """Paths from an image, which may have any characters."""
    return ", ".join(path if of_images.can_name(path) else ascii(path[:100]) for path in paths[: of_images.PATHS_MAX])
