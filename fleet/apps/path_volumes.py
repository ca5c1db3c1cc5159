"""Gives the units of an application a volume in place of a directory of their machine.  Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator

from ..compose.context import slug
from ..container.mounts import PATH_VOLUME, PROPAGATION
from ..unitfile import syntax
from ..unitfile.spec import UnitSpec
from ..volumes import host_paths
from .namespace import replace_line, split_lines
from .project import scoped

#: The options of ``Volume=`` that only a path can have.
_OF_PATHS = ("create", "rbind", *PROPAGATION)


def pin_of(application: str, path: str) -> str:
    """The volume without data that keeps a Compose service on the machine whose path it mounts."""
    return scoped(application, f"{PATH_VOLUME}{slug(path)}")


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
    """Replaces paths with their volumes in the files of one release.  Rewriting a result again changes nothing."""

    def __init__(self, application: str, paths: Collection[str], texts: Iterable[str]) -> None:
        mounted = {_source_of(setting) for text in texts for setting in syntax.read("", text).settings} - {""}
        #: the volume for each of the paths that the files mount
        self.volumes = {path: host_paths.volume_of(application, path) for path in sorted(mounted.intersection(paths))}
        self._successors: dict[str, list[str]] = {}  # by pin
        for path in sorted(mounted):  # several paths can have the same pin
            pin = pin_of(application, path)
            self._successors.setdefault(pin, []).append(self.volumes.get(path, pin))

    def rewrite(self, text: str) -> str:
        """A file or drop-in with the volumes.  Its lines keep their numbers."""
        lines, is_changed = split_lines(text), False
        for setting in syntax.read("", text).settings:
            if (value := self._value(setting)) != setting.value:
                replace_line(lines, setting.line, f"{setting.key}={value}")
                is_changed = True
        return "\n".join(lines) if is_changed else text

    def _value(self, setting: syntax.Setting) -> str:
        if (setting.section, setting.key) == ("X-Argosy", "WithVolumes"):
            return re.sub(r"\S+", self._with_successors, setting.value)
        if (volume := self.volumes.get(_source_of(setting))) is None:
            return setting.value
        _, target, options, *_ = f"{setting.value}:".split(":")
        kept = [option for option in options.split(",") if option and option not in _OF_PATHS]
        # Unlike an empty directory, an empty volume would be filled with the files of the image.
        return f"{volume}:{target}:{','.join([*kept, 'nocopy'])}"

    def _with_successors(self, word: re.Match[str]) -> str:
        return " ".join(dict.fromkeys(self._successors.get(word[0], [word[0]])))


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
                yield (
                    f"{spec.name.full} mounts {mounted}, and would not see the data of {path} in the volume {volume}; "
                    f"{remedy}"
                )


def uses_path(spec: UnitSpec, text: str, path: str) -> bool:
    """Whether a unit uses a directory.  For a process, a mention in its file is all that can be known."""
    if any(host_paths.overlap(path, other) for other in (*host_paths.mounted_by(spec), *spec.volumes)):
        return True
    return spec.container is None and re.search(rf"(?<![\w./-])-?{re.escape(path)}(?![\w.-])", text) is not None
