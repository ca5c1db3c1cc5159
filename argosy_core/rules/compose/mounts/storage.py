"""The mounts of services, and the volumes behind them.

A path on the author's disk does not exist on the machines.  What containers only read is shipped with each release.
A folder that one of them writes to becomes a volume, which starts with the folder's content and gets its edits.
"""

from __future__ import annotations

import posixpath
import re
from collections import Counter
from dataclasses import dataclass, field

from msgspec.structs import replace

from ...apps.data_search import Search
from ...apps.project import Import, scoped, slug
from ...files.sync import is_database_file
from ...unitfile.container.devices import SUBPATH_SINCE
from ...unitfile.directives.files import WRITABLE
from ...volumes import of_images
from ..context import Context, Unit
from ..model import EXTENSION, BindOptions, Mount, Volume, VolumeExtension
from ..passwords import Passwords
from ..private_variables import PrivateVariables
from ..source import Kind
from .local_mounts import LocalMounts
lazy from ...unitfile.directives.volume_storage import KINDS
lazy from ...volumes.machine_paths import is_engine_socket, is_of_every_machine, is_within, looks_like_file
lazy from . import contents, folders, private_keys, writable_paths

_ORIGIN = "volumes"
#: A path of the author's disk; Compose calls it ``bind``, like a path of the machine.
_LOCAL = "local"
_DRIVER_OPTIONS = {"device": "Device", "type": "Type", "o": "Options"}


@dataclass(slots=True)
class Needs:
    """The storage that ties a service to a machine."""

    volumes: set[str] = field(default_factory=set)
    #: those among them that are not the application's own
    external: set[str] = field(default_factory=set)
    paths: set[str] = field(default_factory=set)
    #: whether it writes to a volume that every machine can mount; that ties it to none
    writes_remotely: bool = False


class Storage:
    """Translates the mounts of all services; the fate of a folder depends on all that mount it."""

    def __init__(self, context: Context, passwords: Passwords, private: PrivateVariables) -> None:
        self._context = context
        self._private = private
        self._passwords = passwords
        self.local_mounts = LocalMounts(context)
        self._named: dict[str, str] = {}  # by volume, what it was made for
        self._spelling: dict[str, str] = {}  # of local paths, the same on every computer
        self.needs = {name: Needs() for name in context.units}
        self._lent = {line.split(":")[0] for unit in context.units.values() for line in unit.service.volumes_from}
        self._resolved: dict[str, list[Mount]] = {}
        self._users: dict[str, set[str]] = {}  # by local path
        self._data: set[str] = set()  # the local paths that become volumes
        self._databases: set[str] = set()  # those of them that a database server has
        self._writers = Counter[str]()  # by path of the machine
        #: by the key of a volume, or by local path
        self._extensions = {key: one.extension for key, one in context.model.volumes.items() if one.extension}
        for name in context.units:
            for mount in self._mounts(name):
                if mount.extension and self._extensions.setdefault(mount.source, mount.extension) != mount.extension:
                    context.units[name].text.refuse(
                        _ORIGIN, f"{mount.target}: this volume has different {EXTENSION} settings elsewhere"
                    )
            self._writers.update({one.source for one in self._mounts(name) if one.type == "bind" and not one.read_only})
            for mount in (mount for mount in self._mounts(name) if mount.type == _LOCAL):
                self._users.setdefault(mount.source, set()).add(name)
                if self._is_data(name, mount):
                    self._data.add(mount.source)
                if folders.is_of_database(context.units[name].service.image, mount.target):
                    self._databases.add(mount.source)

    def search(self) -> Search:
        """Where Compose keeps the data of the services that were translated."""
        model = self._context.model
        application = self._context.application
        declared = {name: (key, model.volumes[key]) for name, key in self._named.items() if key in model.volumes}
        return Search(
            model.name,
            keys={
                scoped(application, name): pair[0] for name, pair in declared.items() if not model.has_own_name(*pair)
            },
            services={name: f"{application}-{unit.stem}" for name, unit in self._context.units.items()},
            required=tuple(volume.name or key for key, volume in declared.values() if volume.external),
        )

    def _is_data(self, name: str, mount: Mount) -> bool:
        place = ("services", name, _ORIGIN)
        kind = self._context.kind(mount.source, place)
        if self.local_mounts.is_absent_file(mount.source, kind):
            return False
        if kind is not Kind.FOLDER:
            return kind is not Kind.FILE and not mount.read_only
        is_only_read = mount.read_only or folders.is_only_read(mount.target, self._mounts(name))
        return not is_only_read or not self._context.can_ship(mount.source, place)

    def _name(self, unit: Unit, thing: str, wish: str) -> str:
        """The name of a volume.  It depends on nothing else, so no change of the project hands its data to another."""
        name = slug(wish if len(slug(wish)) > 1 else f"{wish}-data")  # the engine needs two letters
        if (other := self._named.setdefault(name, thing)) != thing:
            unit.text.refuse(_ORIGIN, f"{thing} and {other} would both become the volume {name}; rename one of them")
        return name

    def _mounts(self, name: str) -> list[Mount]:
        """The mounts of a service, with those of ``volumes_from``."""
        if name not in self._resolved:
            self._resolved[name] = []  # Compose refuses cycles
            service = self._context.model.services[name]
            found: dict[str, Mount] = {}
            for other, _, access in (line.partition(":") for line in service.volumes_from):
                for mount in self._mounts(other) if other in self._context.model.services else ():
                    if mount.type != "tmpfs":
                        found[mount.target] = replace(mount, read_only=mount.read_only or access == "ro")
            found |= {mount.target: self._classified(name, mount) for mount in service.volumes}
            self._resolved[name] = list(found.values())
        return self._resolved[name]

    def _classified(self, name: str, mount: Mount) -> Mount:
        source = self._context.source
        mount = replace(mount, target=posixpath.normpath(mount.target))
        volume = self._context.model.volumes.get(mount.source) if mount.type == "volume" else None
        if volume is not None and {"bind", "rbind"} & {*volume.driver_opts.get("o", "").split(",")}:
            if "ro" in volume.driver_opts["o"].split(",") and source.is_since("0.12.0"):
                mount = replace(mount, read_only=True)
            self._warn_of_lost_options(name, mount, volume)
            mount = replace(mount, type="bind", source=volume.driver_opts.get("device", ""))
        if mount.type == "volume" and not mount.source and self._is_kept(name, mount):
            return replace(mount, source=f"{name}/{mount.target}")
        if mount.type != "bind":
            return mount
        path = posixpath.normpath(posixpath.join(source.directory, mount.source))
        is_inside = source.directory != "/" and is_within(path, source.directory)
        spelling = self._context.shown(path) if is_inside else source.relative_mounts.get((name, mount.target))
        if spelling:
            self._spelling.setdefault(path, spelling)
        return replace(mount, type=_LOCAL if spelling else "bind", source=path)

    def _warn_of_lost_options(self, name: str, mount: Mount, volume: Volume) -> None:
        """A volume with ``o: bind`` becomes a mount of its path, which lacks the volume's other options."""
        place = ("services", name, _ORIGIN)
        for option in volume.driver_opts["o"].split(","):
            problem = f"the option {option} of the volume {mount.source} has no effect"
            if option == "ro" and not mount.read_only:
                self._context.report.warn(place, f"{problem}, so the service can write to it; mount it with :ro")
            elif option in ("noexec", "nosuid", "nodev"):
                self._context.report.warn(place, f"{problem}; mount the machine's file system with it")

    def _is_kept(self, name: str, mount: Mount) -> bool:
        """Whether a volume without a name gets one: Compose hands it to the next container, and a unit does not."""
        unit = self._context.units.get(name)
        if name in self._lent or unit is None:
            return True
        if unit.service.extension.on_volume_loss == "start-empty":
            return False  # It becomes a movable volume, which can be given up.
        return (
            not unit.is_job and (unit.replicas or 1) == 1 and not folders.is_scratch(mount.target, unit.service.volumes)
        )

    def _declared_on_loss(self, unit: Unit) -> str:
        """Return a service's own rule for the loss of its volumes, if it has one.

        A private variable that asks a known cache to keep its data counts as one, because the cluster cannot see it.
        """
        service = unit.service
        values = (value for name, value in service.environment.items() if value and self._private.has(unit.name, name))
        keeps_data = of_images.is_lasting_store(service.image, values)
        return service.extension.on_volume_loss or ("wait" if keeps_data else "")

    def translate(self, unit: Unit) -> None:
        """Add the mounts of a service."""
        text = unit.text
        # A declaration precedes all movable volumes; see ``argosy_core/rules/volumes/loss.py``.
        text.add(f"{EXTENSION}.on_volume_loss", "X-Argosy.OnVolumeLoss", self._declared_on_loss(unit))
        is_database = folders.is_database(unit.service.image) and not unit.is_job
        if is_database and not self._context.source.is_upgraded and not self._may_keep_data(unit):
            text.warn(
                _ORIGIN,
                "the database has no volume for its data, which is therefore lost at each restart; add a named volume",
            )
        for line in unit.service.volumes_from:
            if line.partition(":")[0] in self._context.model.services:
                text.note("volumes_from", f"it gets the mounts of {line}, but not volumes that only an image declares")
            else:
                text.refuse("volumes_from", f"{line} is not supported: name a service of this project")
        for target, _, options in (line.partition(":") for line in unit.service.tmpfs):
            _add_tmpfs(unit, "tmpfs", target, options.split(","))
        for mount in self._mounts(unit.name):
            if ":" in mount.target or (mount.type == "bind" and ":" in mount.source):
                text.refuse(_ORIGIN, f"{mount.source}:{mount.target}: a mount path cannot contain a colon")
            elif mount.volume.subpath and not (mount.type == "volume" and mount.source in self._context.model.volumes):
                text.refuse(_ORIGIN, f"{mount.target}: subpath is for named volumes; mount the folder itself")
            elif mount.extension and not self._takes_extension(mount):
                text.refuse(_ORIGIN, f"{mount.target}: {EXTENSION} is for named volumes, and folders that become one")
            elif mount.type == _LOCAL:
                self._add_local(unit, mount)
            elif mount.type == "bind":
                self._add_path(unit, mount)
            elif mount.type == "volume":
                self._add_volume(unit, mount)
            elif mount.type == "tmpfs":
                limits = {"size": mount.tmpfs.size, "mode": contents.octal(mount.tmpfs.mode)}
                given = [f"{key}={value}" for key, value in limits.items() if value]
                if mount.read_only:
                    given.append("ro")
                _add_tmpfs(unit, _ORIGIN, mount.target, given)
            else:
                text.refuse(_ORIGIN, f"the type {mount.type} is not supported: use volume, bind or tmpfs")

    def _takes_extension(self, mount: Mount) -> bool:
        """A shipped file or folder takes only ``edits: true``."""
        if mount.type == _LOCAL and mount.extension == VolumeExtension(edits=True):
            return True
        return mount.source in self._data or (mount.type == "volume" and bool(mount.source))

    def _may_keep_data(self, unit: Unit) -> bool:
        mounts = (one for one in self._mounts(unit.name) if not one.read_only)
        return bool(unit.service.tmpfs) or any(one.type != _LOCAL or one.source in self._data for one in mounts)

    def _add_local(self, unit: Unit, mount: Mount) -> None:
        context = self._context
        text = unit.text
        path = mount.source
        kind = context.kind(path, (*text.place, _ORIGIN))
        shown = context.shown(path)
        is_data = path in self._data
        if kind is Kind.SPECIAL:
            text.refuse(_ORIGIN, f"{shown} is a socket or a device of this computer, which the machines cannot reach")
        elif self.local_mounts.is_absent_file(path, kind):
            self._add_absent_file(unit, mount)
        elif kind is Kind.MISSING and looks_like_file(path, mount.target):
            self.local_mounts.lacks_file |= not mount.read_only
            text.refuse(_ORIGIN, f"the file {shown} is missing; create it, or a folder of that name if it is one")
        elif kind is Kind.MISSING and not (is_data and mount.bind and mount.bind.create_host_path):
            self.local_mounts.lacks_file |= not mount.read_only or is_data
            text.refuse(_ORIGIN, f"{shown} is missing; create the file or the folder")
        elif is_data:
            self._check_nesting(unit, path)
            self._add_data(unit, mount, kind)
        elif kind is Kind.FILE and self._is_data_file(unit, mount):
            remedy = "mount a folder that contains it, or add :ro"
            text.refuse(_ORIGIN, f"{shown} holds data, and a single file is neither backed up nor moved; {remedy}")
        else:
            self._check_nesting(unit, path)
            is_writable = kind is Kind.FILE and self._may_write_to_copy(unit, mount)
            contents.ship(context, unit, _ORIGIN, path, mount.target, mount=WRITABLE if is_writable else "")
            if is_writable:
                writable_paths.add_file(context, unit, mount)
                self._add_local_mount(unit, path)
            if mount.read_only:
                text.note(_ORIGIN, f"{shown} is shipped with each release")
            elif is_writable:
                kept = "writes to it stay on one machine and are not backed up; if it holds data, mount its folder"
                text.warn(_ORIGIN, f"{shown} is shipped with each release, and {kept}")
                if len(self._users[path]) > 1 or (unit.replicas or 1) > 1:
                    text.warn(
                        _ORIGIN,
                        f"writes to {shown} are visible only to containers on the same machine that mount it without "
                        ":ro",
                    )
            else:
                text.warn(_ORIGIN, f"{shown} is shipped with each release, and the container cannot write to it")

    def _add_absent_file(self, unit: Unit, mount: Mount) -> None:
        """A fresh clone lacks the files that Git ignores. The client checks that this is one of them."""
        if not self.local_mounts.repeat_live_file(unit, _ORIGIN, mount.source, mount.target, mount.read_only):
            unit.text.refuse(_ORIGIN, f"the file {self._context.shown(mount.source)} is missing; create it")
        elif not mount.read_only:
            self._add_local_mount(unit, mount.source)

    def _add_local_mount(self, unit: Unit, path: str, volume: str = "") -> None:
        is_declared = bool(self._extensions.get(path, VolumeExtension()).edits)
        self.local_mounts.add(unit, path, self._spelling[path], volume, is_declared)

    def _is_written(self, path: str) -> bool:
        """Whether a service may write to a folder. One that is only read becomes a volume too if it is large."""
        mounts = ((name, mount) for name in self._users[path] for mount in self._mounts(name) if mount.source == path)
        return any(not (one.read_only or folders.is_only_read(one.target, self._mounts(name))) for name, one in mounts)

    def _may_write_to_copy(self, unit: Unit, mount: Mount) -> bool:
        """A database had better fail than accept what a failover leaves behind."""
        if mount.read_only or not self._context.source.is_upgraded:
            return False
        start = self._context.start_of(mount.source, (*unit.text.place, _ORIGIN))
        return not is_database_file(posixpath.basename(mount.target).encode(), start)

    def _is_data_file(self, unit: Unit, mount: Mount) -> bool:
        place = (*unit.text.place, _ORIGIN)
        return not mount.read_only and folders.is_data_file(mount.target, self._context.start_of(mount.source, place))

    def _check_nesting(self, unit: Unit, outer: str) -> None:
        """Report data below a folder that is mounted too: as volumes, the two no longer overlap."""
        shown = self._context.shown
        for inner in sorted(self._users):
            if inner == outer or not is_within(inner, outer) or self._data.isdisjoint((inner, outer)):
                continue
            if inner not in self._data and self._context.kind(inner, unit.text.place) is Kind.FILE:
                continue
            problem = (
                f"{shown(inner)} is mounted separately from {shown(outer)}, so neither sees what is written to the "
                "other"
            )
            if self._users[inner] <= self._users[outer] or outer == self._context.source.directory:
                unit.text.warn(_ORIGIN, problem)
            else:
                others = ", ".join(sorted(self._users[inner] - self._users[outer]))
                unit.text.refuse(_ORIGIN, f"{problem}; mount the same folder here and in {others}, or separate ones")

    def _add_data(self, unit: Unit, mount: Mount, kind: Kind) -> None:
        context = self._context
        path = mount.source
        name = self._name(unit, context.shown(path), f"{self._spelling[path]}-dir")
        if f"{name}.volume" not in context.companions:
            text = context.add_companion(f"{name}.volume", "Volume", unit.text.place)
            text.add("", "VolumeName", name)
            if kind is Kind.FOLDER:
                context.imports.append(Import(f"{name}.volume", path))
            elif kind is Kind.EMPTY_FOLDER:
                for key, number in zip(("User", "Group"), self._owner(path), strict=True):
                    text.add(_ORIGIN, key, number)
        self._keep_in(unit, name, path)
        _add_mount(unit, f"{name}.volume", mount, [])
        writes = not mount.read_only and not folders.is_only_read(mount.target, self._mounts(unit.name))
        writable_paths.add_folder(context, unit, mount, f"{name}.volume", writes)
        if kind is Kind.FOLDER and path not in self._databases:
            private_keys.check_imported(context, unit, _ORIGIN, path)
        became = f"{context.shown(path)} becomes the volume {name}"
        wants_edits = path not in self._databases and self._extensions.get(path, VolumeExtension()).edits is not False
        if self._leaves_edits_to_others(unit, path):
            unit.text.note(_ORIGIN, became)
        elif wants_edits and contents.sync(context, unit, _ORIGIN, path, mount.target):
            unit.text.note(_ORIGIN, f"{became}; each release uploads your edits, except for permissions")
            if self._is_written(path):
                self._add_local_mount(unit, path, name)
        elif kind is not Kind.FOLDER:
            unit.text.note(_ORIGIN, became)
        elif not wants_edits:
            unit.text.note(_ORIGIN, f"{became}, which is filled from the folder only once")
        elif not context.can_ship(path, (*unit.text.place, _ORIGIN)):
            unit.text.warn(
                _ORIGIN,
                f"{became}, which is filled from the folder only once: it is too large to ship with each release",
            )
        else:
            remedy = "if all services mount it with :ro, each release ships it"
            unit.text.warn(_ORIGIN, f"{became}, which is filled from the folder only once; {remedy}")

    def _leaves_edits_to_others(self, unit: Unit, path: str) -> bool:
        """A timer may start the old job during a deployment, which would take the new files from a running service."""
        users = (self._context.units[name] for name in self._users[path])
        return bool(unit.service.extension.schedule) and any(not one.is_job and one.replicas != 0 for one in users)

    def _owner(self, path: str) -> tuple[int, int]:
        """The user and group for whom an empty folder was made; 0 leaves the choice to the image."""
        context = self._context
        for name in sorted(self._users[path]):
            if found := re.fullmatch(r"([1-9][0-9]{0,9})(?::([0-9]{1,10})|:.*)?", context.model.services[name].user):
                return int(found[1]), int(found[2] or 0)
        own, project = map(context.source.disk.access, (path, context.source.directory))
        return (0, 0) if own.uid == project.uid else (own.uid, own.gid)

    def _add_path(self, unit: Unit, mount: Mount) -> None:
        path = mount.source
        options = mount.bind or BindOptions(create_host_path=False)
        creates = options.create_host_path and not path.endswith(".sock")
        _add_mount(unit, path, mount, [options.selinux, options.propagation, "create" if creates else ""])
        if is_engine_socket(path):
            unit.text.warn(
                _ORIGIN, f"{path} shows only the containers of one machine, and gives root access to that machine"
            )
        elif self._writers[path] > 1 and folders.is_meeting_place(path) and not unit.is_global:
            self.needs[unit.name].paths.add(path)
        elif is_of_every_machine(path) or unit.is_global:
            unit.text.note(_ORIGIN, f"{path} is mounted from whichever machine runs the service")
        else:
            self.needs[unit.name].paths.add(path)

    def _add_volume(self, unit: Unit, mount: Mount) -> None:
        if not mount.source:
            self._add_unnamed(unit, mount)
            return
        model = self._context.model
        key = mount.source
        volume = model.volumes.get(key, Volume())
        name = self._name(unit, key, key)
        if f"{name}.volume" not in self._context.companions:
            self._write_volume(key, name, volume)
        if key in self._extensions and (model.has_own_name(key, volume) or volume.driver_opts):
            why = "has a name or a driver of its own; 'argosy volume replicate' converts an existing volume"
            unit.text.refuse(_ORIGIN, f"{EXTENSION} is for the project's own volumes, and {key} {why}")
        if "/" in key:
            unit.text.note(_ORIGIN, f"the volume at {mount.target} is named {name}, so that it keeps its data")
        if volume.driver in ("", "local") and volume.driver_opts.get("type") not in ("nfs", "nfs4", "cifs"):
            self._keep_in(unit, name, key)
            self.needs[unit.name].external.update([name] if model.has_own_name(key, volume) else ())
        elif not mount.read_only:
            self.needs[unit.name].writes_remotely = True
        _add_mount(unit, f"{name}.volume", mount, ["nocopy" if mount.volume.nocopy else "", self._subpath(unit, mount)])

    def _subpath(self, unit: Unit, mount: Mount) -> str:
        """The option of Volume= that mounts only a part of a volume; empty for the whole."""
        subpath = mount.volume.subpath
        if not subpath or not self._context.requires("0.6.0", unit, _ORIGIN):
            return ""
        if {":", ","} & {*subpath}:
            unit.text.refuse(_ORIGIN, f"{mount.target}: a subpath cannot contain a colon or a comma")
        unit.text.note(
            _ORIGIN, f"subpath needs Docker Engine {SUBPATH_SINCE} or later, and {subpath} must exist in the volume"
        )
        return f"subpath={subpath}"

    def _keep_in(self, unit: Unit, name: str, source: str) -> None:
        """Note that a service has data in a volume, and translate its ``x-argosy``."""
        extension = self._extensions.get(source, VolumeExtension())
        origin = f"{_ORIGIN}.{name}.{EXTENSION}"
        kind = extension.storage or "block"
        if kind != "shared":
            self.needs[unit.name].volumes.add(name)
        elif not unit.is_global:  # if it is ever local, no replica starts a copy of its own
            unit.text.add(_ORIGIN, "X-Argosy.WithVolumes", name)
        if extension == VolumeExtension(edits=extension.edits):
            return
        if kind not in KINDS:
            unit.text.refuse(origin, f"storage: {kind[:80]!r} is not one of {', '.join(KINDS)}")
        elif self._context.source.is_upgraded:
            options = [f"size={str(extension.size).upper().removesuffix('B')}"] if extension.size != "" else []
            if extension.sync is not None:
                options.append("sync=yes" if extension.sync else "sync=no")
            unit.text.add_words(origin, "X-Argosy.VolumeStorage", [name, kind, *options])
        elif kind != "local":
            unit.text.refuse(origin, "needs Argosy 0.4.0 on all machines; finish the upgrade first")

    def _add_unnamed(self, unit: Unit, mount: Mount) -> None:
        """Each replica has its own, which does not tie it to a machine."""
        text = unit.text
        target = mount.target
        can_name = self._context.source.is_upgraded and of_images.can_name(target)
        if not can_name or folders.comes_from_image(target, unit.service.volumes):
            text.add(_ORIGIN, "Volume", target)
            text.note(_ORIGIN, f"the volume at {target} has no name, so each new container gets a new one")
            return
        name = of_images.name_of(unit.stem, "1" if unit.replicas is None else "%i", target)
        waits = of_images.is_database(
            unit.service.image, (one.target for one in self._mounts(unit.name) if not one.source)
        )
        text.add_verbatim(_ORIGIN, "Volume", f"{name}:{target}:nocopy" if mount.volume.nocopy else f"{name}:{target}")
        text.add_verbatim(_ORIGIN, "X-Argosy.MovableVolumes", name)
        declared = self._declared_on_loss(unit)
        if waits or not declared:
            text.add(_ORIGIN, "X-Argosy.OnVolumeLoss", "wait" if waits else "start-empty")
        service = unit.service
        settings = [*(service.entrypoint or ()), *(service.command or ()), *filter(None, service.environment.values())]
        fate = of_images.fate(
            waits or declared == "wait", bool(declared) or of_images.is_cache(service.image, settings)
        )
        text.note(_ORIGIN, f"the volume at {target} is kept as {name.replace('%i', 'N')}; {fate}")

    def _write_volume(self, key: str, name: str, volume: Volume) -> None:
        text = self._context.add_companion(f"{name}.volume", "Volume", ("volumes", key))
        is_shared = self._context.model.has_own_name(key, volume)
        text.add("name", "VolumeName", volume.name or key if is_shared else name)
        text.add_switch("external", "X-Argosy.External", is_shared)
        if is_shared:
            note = f"is the cluster's volume {volume.name or key}; its services run on the machine that has it"
            self._context.report.note(text.place, note, is_void_in_clone=True)
        text.add("driver", "Driver", volume.driver)
        for option, value in volume.driver_opts.items():
            if option not in _DRIVER_OPTIONS:
                text.refuse("driver_opts", f"{option} is not supported: the options are {', '.join(_DRIVER_OPTIONS)}")
            elif self._passwords.spans(value):
                remedy = "mount the share on the machines, and name its path"
                text.refuse(
                    "driver_opts",
                    f"{option} contains a password, which anyone who can read unit files would see; {remedy}",
                )
            else:
                text.add("driver_opts", _DRIVER_OPTIONS[option], value)
        for label, value in volume.labels.items():
            text.add_words("labels", "Label", [f"{label}={value}"])


def _add_mount(unit: Unit, source: str, mount: Mount, options: list[str]) -> None:
    given = ",".join(filter(None, ["ro" if mount.read_only else "", *options]))
    unit.text.add(_ORIGIN, "Volume", f"{source}:{mount.target}:{given}".removesuffix(":"))


def _add_tmpfs(unit: Unit, origin: str, target: str, options: list[str]) -> None:
    """Unlike Quadlet, the engine forbids execution by default."""
    given = [*filter(None, options), *(() if {"exec", "noexec"} & {*options} else ("noexec",))]
    unit.text.add(origin, "Tmpfs", f"{target}:{','.join(given)}")
