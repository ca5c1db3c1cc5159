"""What Podman does for a container and the Docker Engine does not.  Everything here blocks."""

from __future__ import annotations

import io
import os
import posixpath
import tarfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.container.accounts import ids_of
from argosy_core.rules.container.arguments import ContainerRun, MountedFolder
from argosy_core.rules.container.engine_settings import log_config
from argosy_core.rules.files.layout import MERGED
from argosy_core.rules.files.sync import Report
from argosy_core.rules.unitfile.container import devices
from argosy_core.rules.unitfile.container.section import VolumeSpec
from argosy_core.rules.unitfile.secrets import Secret
from kernel.util import presence

from . import folders
from .engine.client import CHANGE_S_MAX, QUERY_S_MAX, Engine, Missing
from .engine.image_accounts import read_text
from .engine.log import write_note
from .mounts import owners, paths, private_keys
from .mounts.kept_volumes import mount_sources

#: Bytes of an archive that are read to find its second entry.
_HEAD_BYTES = 16 * 1024
#: The files that the engine mounts into every container.
_ENGINE_FILES = ("/etc/hostname", "/etc/hosts", "/etc/resolv.conf")


class Preparer:
    """Prepares one start.  ``labels``: those by which a container that is left over is found and removed."""

    def __init__(self, engine: Engine, wanted: ContainerRun, labels: dict[str, str]) -> None:
        self._engine = engine
        self._run = wanted
        self._wanted = wanted.preparation
        self._labels = labels
        self._new_volumes: list[VolumeSpec] | None = None

    @property
    def sets_owners(self) -> bool:
        """Whether :meth:`set_owners` has anything to do."""
        return bool(self._wanted.owned_volumes or self._wanted.chowned or self._wanted.folders)

    def prepare(self) -> dict[str, Any]:
        """Create the unit's directories; returns the request that creates the container on this machine."""
        if self.sets_owners and not self._engine.base_url.startswith("unix://"):
            raise ValueError(f"the owner of a volume cannot be set: the engine at {self._engine.base_url} is remote")
        for path, mode in self._wanted.directories:
            paths.make_directory(path, mode)
        if self._new_volumes is None:  # the engine fills them when it creates the container
            self._new_volumes = [volume for volume in self._wanted.owned_volumes if self._is_empty(volume.name)]
        create = dict(self._run.create)
        options = create["HostConfig"] = dict(create.get("HostConfig", {}))
        if any("Subpath" in mount.get("VolumeOptions", ()) for mount in options.get("Mounts", ())):
            # An older engine ignores the field, and would mount the whole volume.
            if why := devices.engine_problem(self._engine.version(), has_subpath=True):
                raise ValueError(why)
        if absent := {path for path in self._wanted.optional_devices if not os.path.exists(path)}:
            options["Devices"] = [device for device in options["Devices"] if device["PathOnHost"] not in absent]
        if filled := self._filled(self._wanted.scratch):  # the engine copies files to a volume, but not to a tmpfs
            options["Tmpfs"] = {path: flags for path, flags in options["Tmpfs"].items() if path not in filled}
            create["Volumes"] = {**create.get("Volumes", {}), **{path: {} for path in filled}}
        if self._wanted.log_options is not None:
            options["LogConfig"] = log_config(self._engine.settings(), self._wanted.log_options)
        if self._wanted.health_defaults:
            create["Healthcheck"] = self._with_limits_of_image(create["Healthcheck"])
        return create

    def _with_limits_of_image(self, check: dict[str, Any]) -> dict[str, Any]:
        image = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_image(self._run.create["Image"]))
        if not (image.get("RootFS") or {}).get("Layers"):
            # The containerd store may describe nothing of a pushed image, but a container still inherits its settings.
            with self._probe() as probe:
                image = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_container(probe))
        own = (image.get("Config") or {}).get("Healthcheck") or {}
        return check | {name: max(check[name], own.get(name) or 0) for name in self._wanted.health_defaults}

    def is_copied(self, secret: Secret) -> bool:
        """Whether a secret becomes a file of the container. A mount above it would hide that, or keep it for good."""
        if secret.target not in self._wanted.copied:
            return False
        create = self._run.create
        mounted = ("/dev", *mount_sources(create["HostConfig"]), *create.get("Volumes", ()), *_ENGINE_FILES)
        return not any(Path(secret.target).is_relative_to(path) for path in mounted)

    def copy_secrets(self, container: str) -> None:
        """Write the secrets of CopySecret= into a container that has not started."""
        data = io.BytesIO()
        with tarfile.open(fileobj=data, mode="w") as archive:
            for secret, value in self._run.secrets:
                if self.is_copied(secret):
                    entry = tarfile.TarInfo(secret.target.lstrip("/"))
                    entry.size = len(value)
                    entry.mode = secret.mode
                    entry.uid = secret.uid
                    entry.gid = secret.gid
                    entry.mtime = int(time.time())
                    archive.addfile(entry, io.BytesIO(value))
        self._engine.call(CHANGE_S_MAX, lambda client: client.put_archive(container, "/", data.getvalue()))

    def _is_empty(self, volume: str) -> bool:
        try:
            with os.scandir(self._engine.volume(volume, create=False)) as entries:
                return next(entries, None) is None
        except Missing:
            return True

    def _filled(self, scratch: tuple[str, ...]) -> list[str]:
        """Those of the directories in which the image has files; a container that never starts shows them."""
        if not scratch:
            return []
        with self._probe() as probe:
            return [path for path in scratch if _has_two_entries(self._engine.archive(probe, path, _HEAD_BYTES))]

    @contextmanager
    def _probe(self, *volumes: str) -> Iterator[str]:
        """A container of the image that never starts, with new volumes at these paths."""
        body = {"Image": self._run.create["Image"], "Cmd": ["none"], "Labels": self._labels, "NetworkDisabled": True}
        probe = self._engine.create(body | {"Volumes": {path: {} for path in volumes}}, "", self._run.source.platform)
        try:
            yield probe
        finally:
            self._engine.remove(probe, force=True)

    def _prepare_folder(self, folder: MountedFolder, container: str, check: Callable[[], None]) -> None:
        """The engine fills a volume of its own from the image, and that is copied."""
        if (folder.is_filled or max(folder.owner) >= 0) and folders.is_new(folder.path, check):
            target = posixpath.normpath(f"/{folder.target.lstrip('/')}")
            with self._probe(target) as probe:
                source = self._engine.user_and_mounts(probe)[1][target] if folder.is_filled else ""
                folders.fill(folder.path, source, folder.owner, check)
        if folder.is_chowned:
            user, _ = self._engine.user_and_mounts(container)
            folders.chown_tree(folder.path, *ids_of(user, lambda path: self._text(container, path)), check)

    def set_owners(self, container: str, check: Callable[[], None]) -> None:
        """Set the owners of the volumes of a container that has not started.  ``check`` raises to end this early."""
        for volume in self._new_volumes or ():
            os.chown(self._engine.volume(volume.name, create=False), volume.uid, volume.gid)
        for folder in self._wanted.folders:
            self._prepare_folder(folder, container, check)
        if not self._wanted.chowned:
            return
        user, sources = self._engine.user_and_mounts(container)
        uid, gid = ids_of(user, lambda path: self._text(container, path))
        for target in self._wanted.chowned:
            source = sources.get(posixpath.normpath(f"/{target.lstrip('/')}"))
            if not source:  # the driver of a volume may have no path before it mounts it
                raise OSError(f"option U cannot be applied to {target}: the engine does not say where its files are")
            owners.chown_tree(source, uid, gid, check)

    def protect_keys(self, container: str, log: Path) -> None:
        """Set the owners and modes of the private keys of a container that has not started."""
        security = self._engine.call(QUERY_S_MAX, lambda client: client.info()).get("SecurityOptions") or ()
        if os.geteuid() != 0 or "name=userns" in security or "name=rootless" in security:
            write_note(log, "PrivateKey= has no effect: it needs a host that is root, and an engine that maps no users")
            return
        user, mounted = self._engine.user_and_mounts(container)
        for line in private_keys.protect(self._run, user, mounted, lambda path: self._text(container, path)):
            write_note(log, line)

    def sync(self, container: str, log: Path, check: Callable[[], None]) -> None:
        """Bring the folders with ``mount=sync`` into the volumes of a container that has not started.

        An automatic restart does not: a crashing service would take the next release's files away from its job.
        """
        _, mounted = self._engine.user_and_mounts(container)
        for source, target in self._wanted.synced:
            if presence.exists(done := Path(source + MERGED)):
                continue
            report = msgspec.json.decode(folders.sync("merge", mounted[target], source, check), type=Report)
            done.touch()
            if lines := report.changes() + report.warnings():
                write_note(log, "\n".join(f"{target}: {line}" for line in lines))

    def _text(self, container: str, path: str) -> str:
        """A plain file of a container; empty if it has none."""
        return read_text(self._engine, container, path)


def _has_two_entries(head: bytes) -> bool:
    """Whether the beginning of an archive has more than the directory itself."""
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(head), mode="r:") as archive:
        return archive.next() is not None and archive.next() is not None
    return False
