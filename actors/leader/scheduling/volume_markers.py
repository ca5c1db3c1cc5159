"""Records each replicated volume among the local ones, as if it were on a machine that does not exist.

The marker of a shared volume lists its users.  So a cluster that is rebuilt lets them wait for their data.
"""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.records import STORAGE_ID, STORAGE_NAME, VOLUMES, VolumeCopy, key_of
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.store import commands

from .decisions import Pass

#: The most users of a shared volume that its marker lists.
USERS_MAX = 5_000


def mark_volumes(turn: Pass) -> None:
    """Mark the volumes that are replicated, and unmark those that no longer are."""
    view = turn.view
    known = turn.view.placements.volumes
    for volume in {**known.markers, **known.replicated}:
        kind = known.kind(volume)
        listed = known.markers.get(volume)
        for machine, copy in list(known.copies(volume).items()):
            if copy.is_home != (kind == "block") and not copy.target:
                view.assume_copy(volume, machine, replace(copy, is_home=kind == "block"))
        users = view.volume_users.by_volume.get(volume, ()) if kind == "shared" else ()
        key = key_of(VOLUMES, STORAGE_ID, volume)
        if kind == "local":
            step = commands.delete(key)
        elif listed is None or not (listed.issuperset(users) or len(users) > len(listed) == USERS_MAX):
            step = commands.put(key, VolumeCopy(STORAGE_NAME, tuple(sorted(users)[:USERS_MAX])).dump())
        else:
            continue
        turn.steps.add([view.unchanged(REPLICATED, volume)], [step])
