"""Gives the units of an application a volume in place of a directory of their machine.  Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping

from kernel.ports.findings import Finding

from ...unitfile import syntax
from ...unitfile.container.mounts import PATH_VOLUME, PROPAGATION
from ...unitfile.spec import UnitSpec
from ...volumes import host_paths
from ..namespace import replace_line, split_lines
from ..project import scoped, slug

#: The options of ``Volume=`` that only a path can have.
_OF_PATHS = ("create", "rbind", *PROPAGATION)
#: The options that a part of a volume can have.
_OF_PARTS = ("ro", "rw")
#: Characters that the option ``subpath`` cannot take as they are.
_NOT_IN_SUBPATH = frozenset(",%$")


def pin_of(application: str, path: str) -> str:
    """The volume without data that keeps a Compose service on the machine whose path it mounts."""
    return scoped(application, f"{PATH_VOLUME}{slug(path)}")


def may_be_pin(volume: str) -> bool:
    """Return whether a volume's name has the form that :func:`pin_of` gives it."""
    return not volume.startswith("/") and volume.partition(".")[2].startswith(PATH_VOLUME)


def paths_of(application: str, volumes: Iterable[str]) -> set[str]:
    """The paths that some of these volumes stand for in an application."""
    own = (volume for volume in volumes if volume.startswith(scoped(application, "")))
    return set(filter(None, map(host_paths.path_of, own)))


def _source_of(setting: syntax.Setting) -> str:
    """The path that an assignment mounts; empty if it mounts none."""
    source, colon, _ = setting.value.partition(":")
    if (setting.section, setting.key) != ("Container", "Volume") or not colon or not source.startswith("/"):
        return ""
    return host_paths.normalized(source.replace("%%", "%").replace("$$", "$"))


class PathRewriter:
    """Replaces paths with their volumes in the files of one release.  Rewriting a result again changes nothing.

    A path inside one of them becomes a subpath of its volume, so that both mounts still show the same files.
    """

    def __init__(self, application: str, paths: Collection[str], texts: Iterable[str]) -> None:
        mounted = {_source_of(setting) for text in texts for setting in syntax.read("", text).settings} - {""}
        #: the volume for each of the paths that the files mount
        self.volumes: dict[str, str] = {}
        self._subpaths: dict[str, str] = {}
        for path in sorted(mounted):
            holder = host_paths.holder_of(path, paths)
            subpath = path.removeprefix(holder).lstrip("/")
            if holder and _NOT_IN_SUBPATH.isdisjoint(subpath):
                self.volumes[path] = host_paths.volume_of(application, holder)
                self._subpaths[path] = subpath
        self._successors: dict[str, list[str]] = {}  # by pin
        for path in sorted(mounted):  # several paths can have the same pin
            pin = pin_of(application, path)
            self._successors.setdefault(pin, []).append(self.volumes.get(path, pin))

    def rewrite(self, text: str) -> str:
        """A file or drop-in with the volumes.  Its lines keep their numbers."""
        lines = split_lines(text)
        is_changed = False
        for setting in syntax.read("", text).settings:
            if (value := self._value(setting)) != setting.value:
                replace_line(lines, setting.line, f"{setting.key}={value}")
                is_changed = True
        return "\n".join(lines) if is_changed else text

    def _value(self, setting: syntax.Setting) -> str:
        if (setting.section, setting.key) == ("X-Argosy", "WithVolumes"):
            words = setting.value.split()
            new = [successor for word in words for successor in self._successors.get(word, [word])]
            return setting.value if new == words else " ".join(dict.fromkeys(new))
        if (volume := self.volumes.get(_source_of(setting))) is None:
            return setting.value
        _, target, options, *_ = f"{setting.value}:".split(":")
        kept = [option for option in options.split(",") if option and option not in _OF_PATHS]
        if subpath := self._subpaths[_source_of(setting)]:
            kept = [*(option for option in kept if option in _OF_PARTS), f"subpath={subpath}"]
        # Unlike an empty directory, an empty volume would be filled with the files of the image.
        return f"{volume}:{target}:{','.join([*kept, 'nocopy'])}"


def inner_paths(specs: Iterable[UnitSpec], volume: str) -> list[str]:
    """Return the former host paths that these units mount as parts of a path's volume."""
    mounts = (mount for spec in specs if spec.container is not None for mount in spec.container.mounts)
    subpaths = {mount.get("VolumeOptions", {}).get("Subpath") for mount in mounts if mount.get("Source") == volume}
    return sorted(f"{host_paths.path_of(volume)}/{subpath}" for subpath in subpaths if subpath)


def nesting_obstacle(path: str, inner: Iterable[str], found: Mapping[str, Finding]) -> str:
    """Return why a copy of a directory would lack one of the paths inside it, or an empty string."""
    root = found[path].real_path if path in found else ""
    for one in inner:
        if one not in found:
            return f"{one} is mounted too, and does not exist; create it first"
        if root and found[one].real_path != root + one.removeprefix(path):
            return f"{one} leads through a symbolic link; mount {found[one].real_path} instead"
    return ""


def stale_parts(inner: Mapping[str, Finding], volumes: Iterable[str]) -> Iterator[str]:
    """Yield a refusal for each inner path whose later writes are in one of these existing volumes."""
    for volume in sorted(volumes):
        if (path := host_paths.path_of(volume)) in inner and inner[path].was_copied:
            yield (
                f"{path} was copied into {volume} earlier, and lacks what was written to that; "
                "--adopt-again copies the older data all the same"
            )


def new_parts(specs: Collection[UnitSpec], live: Collection[UnitSpec]) -> Iterator[str]:
    """Yield a warning for each inner path that is first mounted after its directory has become a volume."""
    for volume in sorted({volume for spec in live for volume in spec.volumes if host_paths.path_of(volume)}):
        for path in sorted(set(inner_paths(specs, volume)).difference(inner_paths(live, volume))):
            yield (
                f"{path} is mounted from the volume {volume}, not from the machine; its service cannot start unless "
                "it exists in that volume, where 'argosy app exec' can create it"
            )


def stale_mounts(specs: Iterable[UnitSpec], paths: Collection[str]) -> Iterator[str]:
    """Why units must not be deployed while these paths are volumes: each would see the original directory."""
    for spec in specs if paths else ():
        for mounted in host_paths.mounted_by(spec):
            for path in sorted(path for path in paths if host_paths.overlap(mounted, path)):
                volume = host_paths.volume_of(spec.application, path)
                if mounted == path:
                    remedy = f"write the mount as Volume={path}:TARGET"
                else:
                    remedy = f"mount {path} itself, or a directory outside it"
                if path.startswith(f"{mounted}/") and not host_paths.is_of_system(mounted):
                    remedy += f". If neither is a volume yet, name {mounted} instead, which takes both"
                yield (
                    f"{spec.name.full} mounts {mounted}, and would not see the data of {path} in the volume {volume}; "
                    f"{remedy}"
                )


def uses_path(spec: UnitSpec, text: str, path: str) -> bool:
    """Whether a unit uses a directory.  For a process, a mention in its file is all that can be known."""
    if any(host_paths.overlap(path, other) for other in (*host_paths.mounted_by(spec), *spec.volumes)):
        return True
    return spec.container is None and re.search(rf"(?<![\w./-])-?{re.escape(path)}(?![\w.-])", text) is not None
