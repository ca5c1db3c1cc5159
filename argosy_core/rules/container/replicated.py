"""Gives a container the folders of replicated volumes, as bind mounts.  Pure.

The engine never owns such a folder, so it can neither delete the data nor substitute an empty volume.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from ..volumes.usage import folder_of
from .arguments import ContainerRun, MountedFolder


def _part_of(folder: str, mount: dict[str, Any]) -> dict[str, Any]:
    """A mount with a subpath, through a volume of the engine that only binds the folder.

    A bind mount of the subpath would follow a symbolic link, which a container could point at the machine's files.
    """
    driver = {"Name": "local", "Options": {"type": "none", "o": "bind", "device": folder}}
    name = f"argosy-subpath-{hashlib.sha256(folder.encode()).hexdigest()[:16]}"
    return mount | {"Source": name, "VolumeOptions": mount["VolumeOptions"] | {"DriverConfig": driver}}


def with_folders(run: ContainerRun, folders: Mapping[str, str]) -> ContainerRun:
    """The same container with these folders in place of named volumes and state directories."""
    options = dict(run.create["HostConfig"])
    before = run.preparation
    owners = {volume.name: (volume.uid, volume.gid) for volume in before.owned_volumes}
    binds = []
    mounts = []
    found = []

    def take(source: str, target: str, copies: bool) -> str:
        if folder := folder_of(source, folders):
            is_filled = copies and not source.startswith("/")
            owner = owners.get(source, (-1, -1))
            found.append(MountedFolder(folder, target, is_filled, owner, target in before.chowned))
        return folder

    for bind in options.get("Binds", ()):
        source, target, *rest = bind.split(":")
        flags = rest[0].split(",") if rest else []
        if folder := take(source, target, "nocopy" not in flags):
            bind = f"{folder}:{target}:{','.join(flag for flag in flags if flag != 'nocopy') or 'rw'}"
        binds.append(bind)
    for mount in options.get("Mounts", ()):
        if "Subpath" in mount.get("VolumeOptions", ()) and mount["Source"] in folders:
            mount = _part_of(folders[mount["Source"]], mount)
        elif folder := take(mount.get("Source", ""), mount["Target"], not mount.get("VolumeOptions", {}).get("NoCopy")):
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
