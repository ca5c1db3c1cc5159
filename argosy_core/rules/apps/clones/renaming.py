"""Rewrites the unit files of a release for a clone: gives them the clone's names, and seals them.  Pure.

Rewriting the result again changes nothing.  This module does not enforce anything: ``isolation.py`` checks what the
parser makes of the result.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from ...images.names import pushed_digest
from ...images.usage import images_in
from ...unitfile import instances, syntax
from ...unitfile.container import companions
from ...unitfile.dialect import unmarked
from ...unitfile.syntax import Setting
from ..choices import without_suspended
from ..confinement import YIELDING
from ..namespace import Namespace
from ..project import scoped

_Line = tuple[str, str, str]  # section, key and value

#: The keys that a clone's units lose, by section, each with the words for it in the command's output.
_OF_CONTAINER = {"PublishPort": "published ports", "Sealed": ""}
_DROPPED = {
    **dict.fromkeys(companions.SECTIONS, _OF_CONTAINER),
    "Service": {"OOMScoreAdjust": "", "CPUWeight": ""},
    "X-Argosy": {
        "Route": "routes",
        "Announce": "Announce=",
        "Keys": "Keys=",
        "HealthCheck": "HealthCheck=",
        **dict.fromkeys("HealthInterval HealthTimeout HealthRetries HealthStartPeriod WithdrawDelay".split(), ""),
        **dict.fromkeys("DumpCommand DumpOf External SharedVolumes Priority".split(), ""),
    },
}


def name_in_clone(source: str, clone: str, name: str) -> str:
    """The clone's name for a volume, network or secret of its source, or for one that the source shares with others."""
    scope, dot, rest = name.partition(".")
    if dot and scope in (source, clone):
        return scoped(clone, rest)
    if dot and scope in (f"{source}_device", f"{clone}_device"):
        return scoped(clone, f"_device.{rest}")
    return scoped(clone, f"_external.{name}")


def file_in_clone(clone: str, version: str) -> str:
    """The clone's version of a shipped file.  With the source's version, the two would share writable files."""
    return f"{clone}/{version.partition('/')[2]}"


def _without_application(image: str) -> str:
    """The name of a pushed image without the first part of its path; any other name stays as it is."""
    return re.sub(r"/[^/]+/", "//", image, count=1) if pushed_digest(image) else image


class Renaming(Namespace):
    """Rewrites the files of one release.  ``origin``: whose names they have, the source's or the clone's.

    ``live`` has the files that the clone runs.  A pushed image keeps the name that it has there, because a build for
    the clone gives the same image another name, which would restart its service.
    """

    def __init__(
        self, source: str, clone: str, origin: str, texts: Mapping[str, str], live: Iterable[str] = ()
    ) -> None:
        super().__init__(clone, texts.items())
        self._source = source
        self._origin = origin
        self._live_images = {_without_application(image): image for text in live for image in images_in(text)}
        self._timers = {unit for unit in texts if unit.endswith(".timer")}
        #: what the files have lost so far, in words
        self.dropped = {"timers"} if self._timers else set[str]()

    def file_name(self, name: str) -> str:
        """The clone's name for a unit."""
        return super().file_name(name.removeprefix(f"{self._origin}-"))

    def rewrite(self, text: str, routes: Sequence[str] = ()) -> str:
        """A file with all its drop-ins, as the clone has it.  ``routes``: the values of ``Route=`` in a preview."""
        # A clone publishes no ports that a suspended choice would have to keep closed.
        text = without_suspended(unmarked(text))
        own = (instances.section(name, self._text(one, routes)) for name, one in instances.own_texts(text).items())
        return self._text(text, routes) + "".join(own)

    def _text(self, text: str, routes: Sequence[str]) -> str:
        settings = [one for one in syntax.read("", text).settings if instances.line_of(one) is None]
        # A service with a route is reached only once it is healthy.
        lines = [line for line in self._lines(settings) if not routes or line[:2] != ("X-Argosy", "Reachable")]
        if section := next((one.section for one in settings if one.section in companions.SECTIONS), ""):
            lines += [(section, "Sealed", "yes"), *YIELDING, *(("X-Argosy", "Route", value) for value in routes)]
        sections = groupby(lines, lambda line: line[0])
        return "".join(f"[{name}]\n" + "".join(f"{key}={value}\n" for _, key, value in own) for name, own in sections)

    def _lines(self, settings: list[Setting]) -> Iterator[_Line]:
        for setting in settings:
            kind, _, file = setting.section.partition(" ")
            if (what := _DROPPED.get(kind, {}).get(setting.key)) is not None:
                self.dropped.update([what] if what else [])
            elif (value := setting.value and self._rewrite_value(setting).strip()) or not setting.value:
                yield f"{kind} {self.file_name(file)}" if file.endswith(".pod") else setting.section, setting.key, value

    def _rewrite_value(self, setting: Setting) -> str:
        match setting.section.partition(" ")[0], setting.key:
            case "Container", "Image":
                return self._live_images.get(_without_application(setting.value), setting.value)
            case "X-Argosy", "Application":
                return self._application
            case "X-Argosy", "Port":  # the unit keeps its variable, and reserves no fixed port
                return re.sub(r":\d+", "", setting.value)
            case "X-Argosy", "FileVersion":
                source, _, version = setting.value.rpartition(" ")
                return f"{source} {file_in_clone(self._application, version)}"
            case ("X-Argosy", "SecretVersion") | ("Volume", "VolumeName") | ("Network", "NetworkName"):
                return self._scoped(setting.value.strip('"'))
        return super()._rewrite_value(setting)

    def _scoped(self, name: str) -> str:
        return name_in_clone(self._source, self._application, name)

    def _rewrite_unit(self, word: str) -> str:
        """A relation to any other unit is dropped, because it could start or stop that unit."""
        if word not in self._timers and self._is_own(word):
            return self.file_name(word)
        if word.endswith(".service"):
            self.dropped.add(f"the reference to {word}")
        return ""
