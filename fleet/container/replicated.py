"""Gives a container the folders of replicated volumes, as bind mounts.  Pure.

The engine never owns such a folder, so it can neither delete the data nor substitute an empty volume.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from ..volumes.usage import folder_of
from .arguments import ContainerRun, MountedFolder


def with_folders(run: ContainerRun, folders: Mapping[str, str]) -> ContainerRun:
    """The same container with these folders in place of named volumes and state directories."""
    options, before = dict(run.create["HostConfig"]), run.preparation
    owners = {volume.name: (volume.uid, volume.gid) for volume in before.owned_volumes}
    binds, mounts, found = [], [], []

    def take(source: str, target: str, copies: bool) -> str:
        if folder := folder_of(source, folders):
            is_filled, owner = copies and not source.startswith("/"), owners.get(source, (-1, -1))
            found.append(MountedFolder(folder, target, is_filled, owner, target in before.chowned))
        return folder

    for bind in options.get("Binds", ()):
        source, target, *rest = bind.split(":")
        flags = rest[0].split(",") if rest else []
        if folder := take(source, target, "nocopy" not in flags):
            bind = f"{folder}:{target}:{','.join(flag for flag in flags if flag != 'nocopy') or 'rw'}"
        binds.append(bind)
    for mount in options.get("Mounts", ()):
        if folder := take(mount.get("Source", ""), mount["Target"], not mount.get("VolumeOptions", {}).get("NoCopy")):
            mount = {key: value for key, value in mount.items() if key != "VolumeOptions"}
            mount |= {"Type": "bind", "Source": folder}
        mounts.append(mount)
    targets = {one.target for one in found}
    preparation = replace(
        before,
        owned_volumes=tuple(volume for volume in before.owned_volumes if volume.name not in folders),
        chowned=tuple(target for target in before.chowned if target not in targets),
        folders=tuple(found),
    )
    options |= {"Binds": binds, "Mounts": mounts}
    return replace(run, create=run.create | {"HostConfig": options}, preparation=preparation)
