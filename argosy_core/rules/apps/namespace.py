"""Pure rewriting of a project's unit files into the namespace of its application, so that names do not collide.

Units are renamed to ``APP-NAME``; volumes, networks, secrets and containers to ``APP.NAME``. Every line keeps its
number, so that error messages point to the right place in the author's files. The renaming is not a security boundary:
hosts check what operators deploy.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

from ..unitfile import names, syntax
from ..unitfile.container import companions
from ..unitfile.directives.keys import OLD_RELATIONS
from ..unitfile.spec import RELATIONS, SERVICE_RELATIONS
from ..unitfile.syntax import Setting
from .project import ProjectError, scoped

#: The network that a container joins if it names none.
DEFAULT_NETWORK = "default.network"
#: The keys whose values name other units, by section.
_UNIT_KEYS = {
    "Unit": (*RELATIONS, *OLD_RELATIONS),
    "X-Argosy": SERVICE_RELATIONS,
    "Timer": ("Unit",),
    "Install": ("Alias",),
    "X-Fleet": ("MachineOf", "X-ConditionMachineOf", "Conflicts", "X-Conflicts", "Replaces"),
}
#: A word without the quotes around it.
_WORD = re.compile(r"""[^\s"']+""")
#: A word together with its quotes and escapes.
_QUOTED = re.compile(r"""(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|[^\s"'\\])+""")
#: An option in ``PodmanArgs=`` that names something. The groups are the option, the separator and the value.
_OPTION = re.compile(r"""(?<!\S)(--volume|-v|--secret|--mount|--name)([= ]+["']?)([^\s"']+)""")
#: The option in ``PodmanArgs=`` that selects a network.
_NETWORK_OPTION = re.compile(r"(?<!\S)--net(work)?[= ]")


class Namespace:
    """Translates the names in a project's unit files into the cluster-wide names of one application."""

    def __init__(self, application: str, files: Iterable[tuple[str, str]]) -> None:
        """Collect the project's unit names from ``files``: each unit file's name, and its text with all drop-ins."""
        self._application = application
        self._units: set[str] = set()
        for name, text in files:
            self._units.add(names.parse(name).full)
            for setting in syntax.read("", text).settings:
                if (setting.section, setting.key) in (("Install", "Alias"), ("Container", "ServiceName")):
                    self._units.update(_WORD.findall(setting.value))
        self._prefixes = {_prefix(unit) for unit in self._units}

    def file_name(self, name: str) -> str:
        """Return the cluster-wide name of one of the project's unit files, such as ``shop-web@.service``."""
        return f"{self._application}-{name}"

    def rewrite(self, text: str) -> str:
        """Return the text of a unit file or drop-in with all names translated, and with the same line numbers.

        ``Replicas=`` is replaced with a comment, so that scaling does not change the file and restart its instances.
        """
        lines = split_lines(text)
        for setting in syntax.read("", text).settings:
            if (setting.section, setting.key) == ("X-Argosy", "Replicas"):
                replace_line(lines, setting.line, "# the release has the number of replicas")
            elif setting.value:
                value = self._rewrite_value(setting)
                if value != setting.value:
                    replace_line(lines, setting.line, f"{setting.key}={value}")
        return re.sub(r"(?m)^\[(\S+) (\S+\.pod)\]$", rf"[\1 {self._application}-\2]", "\n".join(lines))

    def additions(self, name: str, text: str, default_network: str) -> str:
        """Return a drop-in with the settings that a unit gets as a part of the application.

        It names the application, connects a container to the default network if it has none, adds network aliases for
        its short names, and gives its volumes and networks their cluster-wide names.

        ``text`` is the author's file with all drop-ins and companions, which are the ``.volume`` and ``.network`` files
        that it uses. ``default_network`` is the text of ``default.network``, or empty if the project has no such file.
        """
        unit = names.parse(name)
        if unit.suffix == ".timer":
            return ""
        added = f"[X-Argosy]\nApplication={self._application}\n"
        settings = syntax.read("", text).settings
        container_settings = [setting for setting in settings if setting.section in companions.SECTIONS]
        if not container_settings:
            return added
        files = {companions.file_of(setting.section) for setting in settings} | set(companions.needs(settings)[0])
        last_values = {setting.key: setting.value for setting in container_settings}
        options = " ".join(setting.value for setting in container_settings if setting.key == "PodmanArgs")
        lines = []
        if not last_values.get("Network") and not last_values.get("Pod") and not _NETWORK_OPTION.search(options):
            lines.append(f"Network={DEFAULT_NETWORK}")
            if default_network:
                added += companions.embedded(DEFAULT_NETWORK, default_network).lstrip("\n")
            settings += syntax.read("", added).settings
            files.add(DEFAULT_NETWORK)
        if not last_values.get("Pod") and any(file.endswith(".network") for file in files):
            aliases = (
                unit.prefix.removesuffix("-pod") if name.endswith(".pod") else unit.prefix,
                last_values.get("ContainerName"),
            )
            lines += [f"NetworkAlias={alias}" for alias in aliases if alias and re.fullmatch(r"[\w.%-]+", alias)]
        if lines:
            added += f"[{container_settings[0].section}]\n" + "".join(f"{line}\n" for line in lines)
        return added + "".join(self._companion_section(file, settings) for file in sorted(files))

    def _companion_section(self, file: str, settings: list[Setting]) -> str:
        """Return the section that gives a ``.volume`` or ``.network`` file its cluster-wide name.

        An external volume or network keeps its name. The result is empty for other kinds of file.
        """
        stem, _, suffix = file.rpartition(".")
        if suffix not in ("volume", "network"):
            return ""
        kind = suffix.capitalize()
        values = {
            (setting.section.partition(" ")[0], setting.key): setting.value
            for setting in settings
            if companions.file_of(setting.section) == file
        }
        default_name = f"{stem[:-1]}-%i" if stem.endswith("@") else stem
        name = values.get((kind, f"{kind}Name"), "").strip('"') or default_name
        is_external = values.get(("X-Argosy", "External"), "no").lower() not in syntax.FALSE
        # The engine remembers a volume's device, so such a volume gets a prefix that operators may not use.
        has_device = values.get(("Volume", "Device")) or values.get(("Volume", "Driver"), "") not in ("", "local")
        owner = f"{self._application}_device" if has_device else self._application
        return f"[{kind} {file}]\n{kind}Name={name if is_external else scoped(owner, name)}\n"

    def volume(self, source: str) -> str:
        """Return the cluster-wide name of a volume.

        Host paths and references to ``.volume`` files are left unchanged.
        """
        is_name = re.match(r"[A-Za-z0-9]|%[iIjJpPnNH]", source) and "/" not in source
        return self._scoped(source) if is_name and not source.endswith(".volume") else source

    def _rewrite_value(self, setting: Setting) -> str:
        """Return the value of a setting with the names in it translated, according to the syntax of its key."""
        section = setting.section.partition(" ")[0]
        key = setting.key
        value = setting.value
        if key in _UNIT_KEYS.get(setting.section, ()):
            return _WORD.sub(lambda word: self._rewrite_unit(word[0]), value)
        if section == "X-Argosy" and key in ("WithVolumes", "SharedVolumes", "MovableVolumes"):
            return _WORD.sub(lambda word: self.volume(word[0]), value)
        if section == "X-Argosy" and key == "VolumeStorage":
            return _WORD.sub(lambda word: self.volume(word[0]), value, count=1)
        if section == "X-Argosy" and key == "Secret":
            return self._rewrite_secret(value)
        if section == "X-Argosy" and key == "Route":
            return re.sub(r""",password-secret=["']?""", lambda match: match[0] + self._scoped(""), value)
        if section not in companions.SECTIONS:
            return value
        if key in ("Secret", "Mount"):
            change = self._rewrite_secret if key == "Secret" else self._rewrite_mount
            return _QUOTED.sub(lambda word: _inside_quotes(word[0], change), value)
        if key in ("Pod", "ServiceName"):
            return _inside_quotes(value, self.file_name)
        if key in ("ContainerName", "PodName"):
            return _inside_quotes(value, self._scoped)
        if key == "PodmanArgs":
            return _OPTION.sub(self._rewrite_option, value)
        return self._rewrite_bind(value) if key == "Volume" else value

    def _rewrite_option(self, match: re.Match[str]) -> str:
        """Translate the name in one option of ``PodmanArgs=``, such as ``--volume data:/data``."""
        option, separator, value = match.groups()
        rewriters = {"--secret": self._rewrite_secret, "--mount": self._rewrite_mount, "--name": self._scoped}
        rewrite = rewriters.get(option, self._rewrite_bind)
        return option + separator + rewrite(value)

    def _scoped(self, name: str) -> str:
        """Return ``APP.NAME``, the cluster-wide form of the name of a volume, network, secret or container."""
        return scoped(self._application, name)

    def _rewrite_unit(self, word: str) -> str:
        """Translate a unit name or pattern.

        One that matches no unit of the project refers to the cluster, and is kept.
        """
        return self.file_name(word) if self._is_own(word) else word

    def _is_own(self, word: str) -> bool:
        """Return whether a unit name or glob pattern refers to a unit of this project."""
        is_own_name = _prefix(word) in self._prefixes and not word.endswith(tuple({*names.FOREIGN} - {".pod"}))
        is_own_pattern = not word.startswith(("*", "?", "[")) and any(fnmatchcase(unit, word) for unit in self._units)
        return is_own_name or is_own_pattern

    def _rewrite_secret(self, value: str) -> str:
        """Translate ``NAME[,OPTIONS]``. The short name becomes the default target, so the container sees no change."""
        name, *options = value.split(",")
        target = [] if any(option.startswith("target=") for option in options) else [f"target={name}"]
        return ",".join([self._scoped(name), *options, *target])

    def _rewrite_bind(self, value: str) -> str:
        """Translate the source in ``SOURCE:TARGET[:OPTIONS]``. A value without a colon has no source to translate."""
        source, colon, rest = value.partition(":")
        return f"{self.volume(source)}:{rest}" if colon else value

    def _rewrite_mount(self, value: str) -> str:
        """Translate the source in a mount such as ``type=volume,source=data,target=/data``, if it mounts a volume."""
        if re.search(r"(^|,)type=(?!volume(,|$))", value):
            return value
        return re.sub(r"(^|,)(src=|source=)([^,]+)", lambda match: match[1] + match[2] + self.volume(match[3]), value)


def replicas(name: str, text: str) -> int | None:
    """Return the value of ``Replicas=`` in a unit file with its drop-ins, or None if it is not set.

    Raise :class:`ProjectError` if the value is not a number, or the file is not a template.
    """
    values = [
        setting.value
        for setting in syntax.read("", text).settings
        if (setting.section, setting.key) == ("X-Argosy", "Replicas")
    ]
    if not values or not values[-1]:
        return None
    if not re.fullmatch(r"[0-9]{1,5}", values[-1]) or not names.parse(name).is_template:
        raise ProjectError(
            f"{name}: Replicas={values[-1][:20]}: expected a number, and only in a template (NAME@.service)"
        )
    return int(values[-1])


def _prefix(unit: str) -> str:
    """Return the part of a unit's name before the ``@`` or the suffix. For ``NAME.pod`` that is ``NAME-pod``."""
    if unit.endswith(".pod"):
        return f"{unit.removesuffix('.pod').partition('@')[0]}-pod"
    return re.sub(r"@.*|\.(service|timer|container)$", "", unit)


def _inside_quotes(word: str, change: Callable[[str], str]) -> str:
    """Apply ``change`` to a word, keeping any quotes that enclose it."""
    if len(word) > 1 and word[0] == word[-1] and word[0] in "\"'":
        return word[0] + change(word[1:-1]) + word[0]
    return change(word)


def split_lines(text: str) -> list[str]:
    """Split a unit file into lines exactly as the parser does, so that the line numbers agree."""
    return re.split(r"\r\n|\n\r(?!\n)|[\r\n]", text)


def replace_line(lines: list[str], number: int, line: str) -> None:
    """Replace the assignment that begins in line ``number``, counted from 1, in place.

    Its continuation lines are emptied rather than removed, so that the following lines keep their numbers.
    """
    index = number
    is_continued = lines[number - 1].rstrip().endswith("\\")
    lines[number - 1] = line
    while is_continued and index < len(lines):
        if not lines[index].lstrip().startswith(("#", ";")):
            is_continued = lines[index].rstrip().endswith("\\")
            lines[index] = ""
        index += 1
