"""Rewrites a project's unit files for the namespace of its application.  Pure.

Units become ``APP-NAME``; volumes, networks, secrets and containers become ``APP.NAME``.  Lines keep their numbers, so
that errors point into the author's files.  This is no protection: hosts check what operators deploy.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

from ..container import companions
from ..scheduling.dependencies import RELATIONS, SERVICE_RELATIONS
from ..unitfile import names, syntax
from ..unitfile.keys import OLD_RELATIONS
from ..unitfile.syntax import Setting
from .project import ProjectError, scoped

#: The network of the containers that name none.
DEFAULT_NETWORK = "default.network"
#: The keys whose words name units, by section.
_UNIT_KEYS = {
    "Unit": (*RELATIONS, *OLD_RELATIONS),
    "X-Argosy": SERVICE_RELATIONS,
    "Timer": ("Unit",),
    "Install": ("Alias",),
    "X-Fleet": ("MachineOf", "X-ConditionMachineOf", "Conflicts", "X-Conflicts", "Replaces"),
}
_WORD = re.compile(r"""[^\s"']+""")
_QUOTED = re.compile(r"""(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|[^\s"'\\])+""")
_OPTION = re.compile(r"""(?<!\S)(--volume|-v|--secret|--mount|--name)([= ]+["']?)([^\s"']+)""")
_NETWORK_OPTION = re.compile(r"(?<!\S)--net(work)?[= ]")


class Namespace:
    """The names of one application."""

    def __init__(self, application: str, files: Iterable[tuple[str, str]]) -> None:
        """``files``: the name of each unit file, and its text with all drop-ins."""
        self._application = application
        self._units: set[str] = set()
        for name, text in files:
            self._units.add(names.parse(name).full)
            for setting in syntax.read("", text).settings:
                if (setting.section, setting.key) in (("Install", "Alias"), ("Container", "ServiceName")):
                    self._units.update(_WORD.findall(setting.value))
        self._prefixes = {_prefix(unit) for unit in self._units}

    def file_name(self, name: str) -> str:
        """The name of a unit's file."""
        return f"{self._application}-{name}"

    def rewrite(self, text: str) -> str:
        """A file or drop-in with the application's names."""
        lines = split_lines(text)
        for setting in syntax.read("", text).settings:
            if (setting.section, setting.key) == ("X-Argosy", "Replicas"):
                replace_line(lines, setting.line, "# the release has the number of replicas")
            elif setting.value and (value := self._value(setting)) != setting.value:
                replace_line(lines, setting.line, f"{setting.key}={value}")
        return re.sub(r"(?m)^\[(\S+) (\S+\.pod)\]$", rf"[\1 {self._application}-\2]", "\n".join(lines))

    def additions(self, name: str, text: str, default_network: str) -> str:
        """The drop-in that completes a unit.  ``text``: the author's, with all drop-ins and companions.

        ``default_network``: the text of ``default.network``, which is empty if there is no such file.
        """
        unit = names.parse(name)
        if unit.suffix == ".timer":
            return ""
        added = f"[X-Argosy]\nApplication={self._application}\n"
        settings = syntax.read("", text).settings
        own = [setting for setting in settings if setting.section in companions.SECTIONS]
        if not own:
            return added
        files = {companions.file_of(setting.section) for setting in settings} | set(companions.needs(settings)[0])
        last = {setting.key: setting.value for setting in own}
        options = " ".join(setting.value for setting in own if setting.key == "PodmanArgs")
        lines = []
        if not last.get("Network") and not last.get("Pod") and not _NETWORK_OPTION.search(options):
            lines.append(f"Network={DEFAULT_NETWORK}")
            added += companions.embedded(DEFAULT_NETWORK, default_network).lstrip("\n") if default_network else ""
            settings += syntax.read("", added).settings
            files.add(DEFAULT_NETWORK)
        if not last.get("Pod") and any(file.endswith(".network") for file in files):
            aliases = (
                unit.prefix.removesuffix("-pod") if name.endswith(".pod") else unit.prefix,
                last.get("ContainerName"),
            )
            lines += [f"NetworkAlias={alias}" for alias in aliases if alias and re.fullmatch(r"[\w.%-]+", alias)]
        if lines:
            added += f"[{own[0].section}]\n" + "".join(f"{line}\n" for line in lines)
        return added + "".join(self._companion(file, settings) for file in sorted(files))

    def _companion(self, file: str, settings: list[Setting]) -> str:
        """The lines that give a volume or a network its name."""
        stem, _, suffix = file.rpartition(".")
        if suffix not in ("volume", "network"):
            return ""
        kind = suffix.capitalize()
        own = {(s.section.partition(" ")[0], s.key): s.value for s in settings if companions.file_of(s.section) == file}
        name = own.get((kind, f"{kind}Name"), "").strip('"') or (f"{stem[:-1]}-%i" if stem.endswith("@") else stem)
        is_external = own.get(("X-Argosy", "External"), "no").lower() not in syntax.FALSE
        # the engine remembers a volume's device, so operators must not be able to name such a volume
        has_device = own.get(("Volume", "Device")) or own.get(("Volume", "Driver"), "") not in ("", "local")
        owner = f"{self._application}_device" if has_device else self._application
        return f"[{kind} {file}]\n{kind}Name={name if is_external else scoped(owner, name)}\n"

    def volume(self, source: str) -> str:
        """The name of a volume; paths and the names of files stay as they are."""
        is_name = re.match(r"[A-Za-z0-9]|%[iIjJpPnNH]", source) and "/" not in source
        return self._name(source) if is_name and not source.endswith(".volume") else source

    def _value(self, setting: Setting) -> str:
        section, key, value = setting.section.partition(" ")[0], setting.key, setting.value
        if key in _UNIT_KEYS.get(setting.section, ()):
            return _WORD.sub(lambda word: self._unit(word[0]), value)
        if section == "X-Argosy" and key in ("WithVolumes", "SharedVolumes", "MovableVolumes"):
            return _WORD.sub(lambda word: self.volume(word[0]), value)
        if section == "X-Argosy" and key == "VolumeStorage":
            return _WORD.sub(lambda word: self.volume(word[0]), value, count=1)
        if section == "X-Argosy" and key == "Secret":
            return self._secret(value)
        if section == "X-Argosy" and key == "Route":
            return re.sub(r""",password-secret=["']?""", lambda found: found[0] + self._name(""), value)
        if section not in companions.SECTIONS:
            return value
        if key in ("Secret", "Mount"):
            change = self._secret if key == "Secret" else self._mount
            return _QUOTED.sub(lambda word: _inside_quotes(word[0], change), value)
        if key in ("Pod", "ServiceName"):
            return _inside_quotes(value, self.file_name)
        if key in ("ContainerName", "PodName"):
            return _inside_quotes(value, self._name)
        if key == "PodmanArgs":
            changes = {"--secret": self._secret, "--mount": self._mount, "--name": self._name}
            return _OPTION.sub(lambda found: found[1] + found[2] + changes.get(found[1], self._bind)(found[3]), value)
        return self._bind(value) if key == "Volume" else value

    def _name(self, name: str) -> str:
        return scoped(self._application, name)

    def _unit(self, word: str) -> str:
        """A name or pattern; one that means no unit of the project means a unit of the cluster."""
        return self.file_name(word) if self._is_own(word) else word

    def _is_own(self, word: str) -> bool:
        is_own = _prefix(word) in self._prefixes and not word.endswith(tuple({*names.FOREIGN} - {".pod"}))
        is_pattern = not word.startswith(("*", "?", "[")) and any(fnmatchcase(unit, word) for unit in self._units)
        return is_own or is_pattern

    def _secret(self, value: str) -> str:
        name, *options = value.split(",")
        target = [] if any(option.startswith("target=") for option in options) else [f"target={name}"]
        return ",".join([self._name(name), *options, *target])

    def _bind(self, value: str) -> str:
        source, colon, rest = value.partition(":")
        return f"{self.volume(source)}:{rest}" if colon else value

    def _mount(self, value: str) -> str:
        if re.search(r"(^|,)type=(?!volume(,|$))", value):
            return value
        return re.sub(r"(^|,)(src=|source=)([^,]+)", lambda found: found[1] + found[2] + self.volume(found[3]), value)


def replicas(name: str, text: str) -> int | None:
    """The value of ``Replicas=`` in a file with its drop-ins; raises :class:`ProjectError`."""
    found = [s.value for s in syntax.read("", text).settings if (s.section, s.key) == ("X-Argosy", "Replicas")]
    if not found or not found[-1]:
        return None
    if not re.fullmatch(r"[0-9]{1,5}", found[-1]) or not names.parse(name).is_template:
        raise ProjectError(
            f"{name}: Replicas={found[-1][:20]}: expected a number, and only in a template (NAME@.service)"
        )
    return int(found[-1])


def _prefix(unit: str) -> str:
    """What precedes the ``@`` or the suffix."""
    if unit.endswith(".pod"):
        return f"{unit.removesuffix('.pod').partition('@')[0]}-pod"
    return re.sub(r"@.*|\.(service|timer|container)$", "", unit)


def _inside_quotes(word: str, change: Callable[[str], str]) -> str:
    if len(word) > 1 and word[0] == word[-1] and word[0] in "\"'":
        return word[0] + change(word[1:-1]) + word[0]
    return change(word)


def split_lines(text: str) -> list[str]:
    """The lines of a unit file, as the parser numbers them."""
    return re.split(r"\r\n|\n\r(?!\n)|[\r\n]", text)


def replace_line(lines: list[str], number: int, line: str) -> None:
    """Replace the assignment that begins in a line; its continuations become empty."""
    at, is_continued = number, lines[number - 1].rstrip().endswith("\\")
    lines[number - 1] = line
    while is_continued and at < len(lines):
        if not lines[at].lstrip().startswith(("#", ";")):
            is_continued, lines[at] = lines[at].rstrip().endswith("\\"), ""
        at += 1
