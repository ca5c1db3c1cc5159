"""Reads the container of a unit as Quadlet, systemd and Podman do, one after the other."""

from __future__ import annotations

import re
from collections.abc import Iterable

from .. import legacy, names, syntax
from .. import variables as command_variables
from ..draft import Draft
from ..spec import UnitSpec
from ..syntax import Setting
from . import (
    assembly,
    build_file,
    companion_keys,
    companions,
    keys,
    mounts,
    networks,
    podman_args,
    pods,
    section,
    service,
    variables,
    words,
)
from .section import ContainerSpec
from .values import VOLUME_NAME
from .words import Findings, Word

_KNOWN = frozenset((*keys.KEYS, *keys.IGNORED, *keys.TRANSLATED))
_KNOWN_OF_POD = frozenset((*pods.KEYS, *pods.IGNORED, *pods.REFUSED))
#: Paths whose files are no data: devices, sockets and the like.
_TRANSIENT = re.compile(r"/(dev|proc|sys|run|var/run|tmp)(/.*)?|/etc/localtime")
_OUTSIDE = "they are for ${NAME} in [Container], whose own key sets variables inside"


def is_own(setting: Setting) -> bool:
    """Whether an assignment is for :func:`read`, not for the handlers of services."""
    is_directory = (setting.section, setting.key) == ("Quadlet", companions.DIRECTORY_KEY)
    return setting.section in companions.SECTIONS or is_directory or bool(companions.file_of(setting.section))


def read(draft: Draft[UnitSpec], settings: list[Setting]) -> Findings:
    """Fill the container of a unit whose other sections have been read.  ``settings``: those of all sections."""
    reader = _Reader(draft, settings)
    reader.read()
    draft.spec.container = reader.inner
    return reader.findings


class _Reader:
    """Takes each word through the steps: files and paths, specifiers, variables, and the handler of its key."""

    def __init__(self, draft: Draft[UnitSpec], settings: list[Setting]) -> None:
        self.inner = ContainerSpec()
        self.findings = Findings()
        self._draft = draft
        self._spec = draft.spec
        self._settings = settings
        self._is_pod = any(setting.section == "Pod" for setting in settings)
        self._ignored = pods.IGNORED if self._is_pod else keys.IGNORED
        self._directory = companions.directory_of(settings)
        self._replacer = variables.Replacer(variables.of_file(draft.spec))
        self._is_set_later = variables.set_later(draft.spec)
        self._ports = variables.port_variables(dict(draft.spec.ports))
        self._files: dict[str, list[Setting]] = {}
        for setting in settings:
            if name := companions.file_of(setting.section):
                self._files.setdefault(name, []).append(setting)
        self._volumes: dict[str, str] = {}  # the name of the volume of each file
        self._defaults: list[Word] = []  # from an .image file
        self._servers: list[str] = []  # from .network files
        self._options: list[tuple[str, str]] = []
        self._assignments: dict[str, Setting] = {}  # the last one of each key that counts
        self._used: set[str] = set()  # variables
        self._unset: dict[tuple[Setting, str, str], None] = {}  # with its key, each variable without a known value

    def read(self) -> None:
        """Read all words, and apply the rules between them."""
        given = words.of_section(self._known_settings(), self.findings)
        for word in podman_args.translated(given, self.findings):
            if not self._is_pod:
                self._take(word)
            elif word.key == "PodName":
                self._take(Word("ContainerName", word.text, word.setting))
            elif word.key not in (*_KNOWN_OF_POD, "ContainerName"):
                self.findings.refuse(word.setting, f"a pod has no such option; set {word.key}= in its containers")
            elif word.key != "Volume":  # its containers mount them
                self._take(word)
        for word in self._defaults:
            if word.key not in self._assignments:
                self._take(word)
        self._finish()

    def _known_settings(self) -> Iterable[Setting]:
        own, known = ("Pod", _KNOWN_OF_POD) if self._is_pod else ("Container", _KNOWN)
        for setting in self._settings:
            if setting.section not in companions.SECTIONS or len(self.findings.problems) >= syntax.PROBLEMS_MAX:
                continue
            if setting.section != own:
                self.findings.refuse(setting, "a file has [Container] or [Pod], not both")
            elif setting.key in known:
                yield setting
            else:
                self.findings.refuse(setting, f"unknown key in [{own}]{syntax.nearest(setting.key, {*known})}")

    def _take(self, word: Word) -> None:
        if len(self.findings.problems) >= syntax.PROBLEMS_MAX:
            return
        self._assignments[word.key] = word.setting
        try:
            if word.key in self._ignored:
                self.findings.warn(word.setting, f"accepted, and without effect: {self._ignored[word.key]}")
            elif word.key == "Pod":
                self._take_pod(word)
            elif word.key == "Network" and companions.network_file(word):
                self._take_network(word)
            elif word.key == "ServiceName":
                self._take_service_name(word)
            else:
                text = companions.resolved(word, lambda name: self._of_file(name, word), self._of_path)
                self._take_option(Word(word.key, self._draft.expand(text), word.setting))
        except ValueError as error:
            self.findings.refuse(word.setting, str(error))

    def _take_service_name(self, word: Word) -> None:
        own = self._draft.name
        wanted = names.parse_name(f"{word.text}.service")
        if wanted.full in (own.full, own.template):
            return
        if "@" in own.full + wanted.full:
            self.findings.warn(word.setting, "accepted, and without effect: a template is named after its file")
            return
        self._spec.aliases.append(wanted.full)
        self.findings.warn(word.setting, f"the unit is named after its file, {own.full}; {wanted.full} is an alias")

    # -- files beside the unit's ---------------------------------------------------------------------

    def _of_path(self, path: str) -> str:
        return companions.below(self._directory, path)

    def _of_file(self, name: str, user: Word) -> str:
        """The image or the volume that a file describes."""
        settings = self._file(name, user)
        if name.endswith(".build"):  # a drop-in replaces this name once the image is pushed
            return build_file.read(name, settings, self.findings).tags[0]
        if name.endswith(".image"):
            image = companion_keys.image_file(name, settings, user.setting, self.findings)
            self.inner.platform = image.platform
            self._defaults = image.defaults
            return image.image
        if name not in self._volumes:
            volume = companion_keys.volume_file(name, settings, self._expand_early, self.findings)
            self.inner.volume_files[volume.name], self._volumes[name] = volume, volume.name
        return self._volumes[name]

    def _file(self, name: str, user: Word) -> list[Setting]:
        """The assignments of a file.  A volume and a network need none, so their files may be missing."""
        if name in self._files:
            return self._files[name]
        if not companions.is_file(name) or not name.endswith((".volume", ".network")):
            raise ValueError(f"{name} is missing: the file must be beside this one when it is submitted")
        self.findings.warn(
            user.setting, f"{name} is not beside this file, so it counts as empty: no setting of it applies"
        )
        return []

    def _take_network(self, word: Word) -> None:
        name, _, options = word.text.partition(":")
        network, servers = companion_keys.network_file(name, self._file(name, word), self._expand_early, self.findings)
        self._servers += servers
        if warning := networks.join(self.inner, network, self._expand_early(options)):
            self.findings.warn(word.setting, warning)

    def _take_pod(self, word: Word) -> None:
        if not word.text.endswith(".pod"):
            raise ValueError(f"{word.text!r} is not the name of a .pod file")
        settings = self._file(word.text, word)
        self.inner.pod = names.parse(self._draft.expand(word.text.replace("@.", "@%i."))).full
        pods.bind(self._spec, self.inner.pod)
        self.inner.pod_may_use_host_network = any(
            one.key in ("Network", "PodmanArgs") and re.search(r"(?<![\w.-])host(?![\w.-])|\$", one.value)
            for one in settings
        )
        for volume in companions.volumes_of_pod(word.text, settings):
            self._take(volume)

    def _expand_early(self, text: str) -> str:
        text = self._draft.expand(text)
        self._used.update(variables.names_in(text))
        if any(name not in self._replacer.environment for name in variables.names_in(text)):
            raise ValueError(assembly.NEEDED_EARLY)
        return self._replacer.replace(text)

    # -- variables -----------------------------------------------------------------------------------

    def _take_option(self, word: Word) -> None:
        """Give a word to its handler, unless it has variables that only the machine knows."""
        key = word.key
        text = self._with_port_name(word)
        self._options.append((key, text))
        referred = variables.names_in(text)
        self._used.update(referred)
        late = set(filter(self._is_set_later, referred))
        unknown = [name for name in referred if name not in self._replacer.environment]
        for remark in command_variables.warnings([text]):
            self.findings.warn(word.setting, remark)
        self._unset |= {(word.setting, key, name): None for name in unknown}
        if key in assembly.COMMANDS:
            self._replacer.count(text)
        elif late and key not in keys.REFUSED:
            self.inner.late_keys.add(key)
            if not late.isdisjoint(unknown):
                self._postpone(word)
                return
        if warning := keys.KEYS[key](self.inner, text if key in assembly.COMMANDS else self._replacer.replace(text)):
            self.findings.warn(word.setting, warning)

    def _with_port_name(self, word: Word) -> str:
        """``PublishPort=${PORT}:80`` with the name of that Port=, whose number the scheduler knows."""
        match = re.fullmatch(r"((?:.*:)?)\$\{(\w+)\}(:[^:]*)", word.text) if word.key == "PublishPort" else None
        if match is None or match[2] not in self._ports or match[2] in self._spec.environment:
            return word.text
        return match[1] + self._ports[match[2]] + match[3]

    def _postpone(self, word: Word) -> None:
        if word.key in assembly.KNOWN_EARLY:
            raise ValueError(assembly.NEEDED_EARLY)
        source = word.text.partition(":")[0]
        if word.key == "Volume" and not source.startswith(("/", "$")) and "$" in source:
            raise ValueError(f"the name of a volume {assembly.NEEDED_EARLY}")
        if word.key == "Volume" and VOLUME_NAME.fullmatch(source):
            keys.KEYS["Volume"](self.inner, f"{source}:/{len(self._options)}")  # the scheduler needs only its name
        elif word.key == "Image":
            self._replacer.count(word.text)
            self.inner.image = variables.partly_replaced(word.text, self._replacer.environment)
            if not section.knows_registry(self.inner):
                self.findings.warn(word.setting, "the registry is not known before the start, so no login is used")
        elif word.key == "User":
            self.inner.user = word.text.partition(":")[0]  # Group= needs one
        elif word.key == "PublishPort":
            self.findings.warn(word.setting, "is not known before the start: the scheduler and HealthCheck= ignore it")

    # -- rules between keys --------------------------------------------------------------------------

    def _finish(self) -> None:
        inner = self.inner
        spec = self._spec
        default_name = assembly.default_name(spec, self._is_pod)
        warnings = networks.complete(inner, default_name)
        if self._is_pod:
            pods.hold(inner, default_name)
            if not any((s.section, s.key) == ("Service", "Restart") for s in self._settings):
                spec.restart = "on-failure"  # as in Quadlet
        elif inner.pod:
            self._check_member()
        inner.dns = inner.dns or list(dict.fromkeys(self._servers))
        for key, warning in warnings + assembly.complete(inner, spec):
            self.findings.warn(self._assignments[key], warning)
        inner.stop_timeout = service.stop_timeout(inner, spec, self._settings, "StopTimeout" in self._assignments)
        inner.options = self._options if inner.late_keys else []
        inner.has_own_environment = self._needs_own_environment()
        service.check(inner, spec, self._settings, self.findings)
        self._warn_about_unset_variables()
        self._warn_about_variables()
        self._warn_about_data()

    def _check_member(self) -> None:
        """Refuse what a container in a pod cannot decide for itself."""
        for key in pods.OF_POD:
            if key in self._assignments:
                self.findings.refuse(self._assignments[key], f"the containers of a pod share this; set {key}= in [Pod]")
        if self._spec.is_global or self._spec.machine_id:
            reason = "a container runs where its pod does, so it has no Global=; MachineID= belongs in the pod's file"
            self.findings.refuse(self._assignments["Pod"], reason)

    def _needs_own_environment(self) -> bool:
        inner = self.inner
        spec = self._spec
        if spec.environment or spec.environment_files or spec.pass_environment or spec.directories:
            return True
        if inner.environment_files or inner.passed_variables or inner.late_keys:
            return True
        if any(secret.is_variable and secret.target in section.IMAGES_OWN for secret in inner.secrets):
            return True
        for word in inner.exec:
            of_container = [name for name in variables.names_in(word) if name in inner.environment]
            if any(name in self._replacer.environment or self._is_set_later(name) for name in of_container):
                return True
            if of_container and command_variables.is_split(word):
                return True
        return legacy.expand(inner.exec, {}) != command_variables.expand(inner.exec, {})

    def _warn_about_unset_variables(self) -> None:
        """Say what becomes of variables that the service lacks: in Exec=, the container's own stand in."""
        inner = self.inner
        for setting, key, name in self._unset:
            portable = f"$${{{name}}} leaves it to a shell in the container"
            if self._is_set_later(name):
                if key not in ("Exec", "Environment") and name in inner.environment:
                    self.findings.warn(setting, f"${{{name}}} is the service's, not the container's; {portable}")
            elif key == "Exec" and (name in inner.environment or inner.environment_files):
                text = f"${{{name}}} is the container's variable here, but would be empty with Podman; {portable}"
                self.findings.note(setting, text)
            elif command_variables.NAME.fullmatch(name):
                self.findings.warn(setting, f"${{{name}}} is empty, because [Service] does not set it; {portable}")
        try:
            variables.Replacer(inner.environment).count(*inner.exec)
        except ValueError as error:
            self.findings.refuse(self._assignments["Exec"], str(error))

    def _warn_about_variables(self) -> None:
        """Say so if variables of [Service] seem to be meant for the container."""
        inner = self.inner
        spec = self._spec
        of_service = {s.key: s for s in self._settings if s.section == "Service"}
        for command in service.machine_commands(spec):
            self._used.update(re.findall(r"\$\{?(\w+)", " ".join(command.words)))
        for key, given in (("Environment", spec.environment), ("PassEnvironment", spec.pass_environment)):
            values = dict.fromkeys(given, "")
            inside = variables.of_container(inner, values, {}, dict(spec.ports))
            if unused := [name for name in values if name not in self._used and name not in inside]:
                self.findings.warn(of_service[key], f"the container does not get {', '.join(unused[:5])}: {_OUTSIDE}")
        own_files = {path for path, _ in inner.environment_files}
        if "*" not in inner.passed_variables and any(path not in own_files for path, _ in spec.environment_files):
            text = f"the container does not get these variables unless it names them: {_OUTSIDE}"
            self.findings.warn(of_service["EnvironmentFile"], text)

    def _warn_about_data(self) -> None:
        """Say where files are not where Podman would have them, or not for good."""
        inner = self.inner
        spec = self._spec
        if inner.tmpfs and (setting := self._assignments.get("Tmpfs") or self._assignments.get("Mount")):
            self.findings.note(setting, "a tmpfs starts empty; Podman copies the image's files to it")
        setting = self._assignments.get("Volume") or self._assignments.get("Mount")
        if setting is None or spec.is_global or spec.machine_id:
            return
        if any(volume.rpartition(".")[2].startswith(mounts.PATH_VOLUME) for volume in spec.with_volumes):
            return
        managed = tuple(f"{path}/" for path in (*spec.with_volumes, *(path for path, _ in inner.directories)))
        paths = mounts.writable_paths(inner) + self._late_writable_paths()
        left = [
            path
            for path in dict.fromkeys(paths)
            if not _TRANSIENT.fullmatch(path) and not f"{path}/".startswith(managed)
        ]
        if left:
            self.findings.warn(
                setting,
                f"what is written to {', '.join(left)} stays behind when the unit moves to another machine; "
                "use a named volume or MachineID=, or mount it with :ro",
            )

    def _late_writable_paths(self) -> list[str]:
        parts = [[*text.split(":", 2), ""] for key, text in self.inner.options if key == "Volume" and ":" in text]
        known = self._replacer.environment
        return [
            source
            for source, _, options, *_ in parts
            if any(name not in known for name in variables.names_in(source)) and "ro" not in options.split(",")
        ]
