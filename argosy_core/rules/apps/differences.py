"""Describes how two versions of a unit file differ, in the terms of the file that its author has written.  Pure.

Values are shown only for keys that cannot hold a password, because the result ends up in the logs of CI jobs.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from ..images import names as image_names
from ..unitfile import quoting, syntax
from ..unitfile.directives.files import FILE_VERSION_KEY, SECRET_VERSION_KEY
from ..unitfile.spec import RELATIONS, SERVICE_RELATIONS
from ..wording import first_of
lazy from ..unitfile.container import private_values
lazy from .service_names import ServiceNames

#: The unit keys that each key of a Compose service is translated into.
_TRANSLATIONS = {
    "annotations": "Annotation",
    "cap_add": "AddCapability",
    "cap_drop": "DropCapability",
    "command": "Exec",
    "configs": "CopySecret",
    "cpu_shares": "CPUWeight",
    "cpus": "CPUQuota",
    "cpuset": "CpuSet",
    "depends_on": " ".join([*RELATIONS, *SERVICE_RELATIONS]),
    "deploy.mode": "Global",
    "deploy.placement": "MachineID MachineMetadata MaxPerMachine Spread",
    "deploy.resources": "Cpu",
    "deploy.update_config": "Update",
    "device_cgroup_rules": "DeviceRule",
    "devices": "AddDevice DeviceRequest",
    "dns": "DNS",
    "dns_opt": "DNSOption",
    "dns_search": "DNSSearch",
    "domainname": "DomainName",
    "entrypoint": "Entrypoint",
    "environment": "Environment",
    "expose": "ExposeHostPort",
    "extra_hosts": "AddHost",
    "group_add": "GroupAdd",
    "healing": "HealthOnFailure",
    "healthcheck": "HealthCmd HealthInterval HealthTimeout HealthRetries HealthStartPeriod HealthStartInterval",
    "hostname": "HostName",
    "init": "RunInit",
    "labels": "Label",
    "logging": "LogDriver LogOpt",
    "mem_limit": "Memory",
    "mem_reservation": "X-Argosy.Memory",
    "memswap_limit": "MemorySwapMax",
    "mounted files": "File",
    "network_mode": "Pod",
    "networks": "Network NetworkAlias",
    "oom_score_adj": "OOMScoreAdjust",
    "pid, ipc or uts": "HostNamespace",
    "pids_limit": "PidsLimit",
    "ports": "PublishPort",
    "post_start": "PostStart",
    "pre_stop": "PreStop",
    "private keys": "PrivateKey",
    "privileged": "Privileged",
    "pull_policy": "Pull",
    "read_only": "ReadOnly ReadOnlyTmpfs",
    "restart": "Restart RestartSec RestartSteps RestartMaxDelaySec StartLimitIntervalSec StartLimitBurst",
    "route": "Route",
    "runtime": "Runtime",
    "security_opt": "NoNewPrivileges AppArmor SeccompProfile Unmask SecurityLabelDisable SecurityLabelType "
    "SecurityLabelLevel SecurityLabelFileType",
    "shm_size": "ShmSize",
    "stdin_open": "OpenStdin",
    "stop_grace_period": "StopTimeout",
    "stop_signal": "StopSignal",
    "sysctls": "Sysctl",
    "tmpfs": "Tmpfs",
    "tty": "Tty",
    "ulimits": "Ulimit",
    "user": "User",
    "userns_mode": "UserNS",
    "volumes": "Volume Mount VolumeStorage MovableVolumes",
    "working_dir": "WorkingDir",
    "x-argosy.dump": "DumpCommand DumpOf",
    "x-argosy.keys": "Keys",
    "x-argosy.prefer_site": "PreferSite",
    "x-argosy.lost_after": "LostAfter",
    "x-argosy.max_unavailable": "MaxUnavailable",
    "x-argosy.schedule": "OnCalendar Persistent",
}
_COMPOSE_KEYS = {key: compose_key for compose_key, keys in _TRANSLATIONS.items() for key in keys.split()}
#: The Compose key behind each kind of file that is embedded in a container's, by its suffix.
_COMPANIONS = {"volume": "volumes", "network": "networks", "build": "build", "image": "platform", "pod": "network_mode"}
#: Keys that mostly follow from others, and are named only if nothing else has changed.
_DERIVED = {
    **dict.fromkeys(("Notify", "Reachable", "RemainAfterExit", "Type"), "how other services wait for it"),
    "Choice": "stored options",
    "OnPartition": "x-argosy.on_partition",
    "OnVolumeLoss": "x-argosy.on_volume_loss",
    "TimeoutStartSec": "start timeout",
    "WithVolumes": "shared storage",
}
#: Keys whose values are shown.
_PUBLIC = frozenset({"PublishPort", "AddCapability", "DropCapability", "User", "HostName", "StopSignal"})
#: Keys whose values are words like ``NAME=VALUE``, of which the names are shown.
_ASSIGNMENTS = frozenset({"Environment", "Label", "Annotation", "Sysctl"})
#: The comment with which ``restart_with.py`` makes a unit restart together with another.
_RESTARTS_WITH = re.compile(r"^# restarts with (\S+) (\w+)$", re.MULTILINE)
#: The most names in one phrase.
_NAMES_MAX = 5


class Version:
    """One version of a unit file, by the keys of its author.

    ``has_private_values`` tells that the text shows a change of each private value, so that their secret adds nothing.
    """

    def __init__(self, application: str, text: str, is_compose: bool, has_private_values: bool = False) -> None:
        self._has_private_values = has_private_values
        self._application = application
        self._is_compose = is_compose
        #: The image as it was written, and as the release has pinned it.
        self.image = ""
        self.pinned_image = ""
        self.routes: list[str] = []
        self.restarts_with = dict(_RESTARTS_WITH.findall(text))
        #: By key, and then by the name that may be shown, the values that may not.  The name may be empty.
        self.entries: dict[str, dict[str, list[str]]] = {}
        settings = syntax.read("", text).settings
        versions = (setting.value for setting in settings if setting.key == SECRET_VERSION_KEY)
        self._secret_versions = {version.partition("@")[0]: version for version in versions}
        self._unclaimed = dict(self._secret_versions)
        for setting in settings:
            self._read(setting)
        for secret, version in self._unclaimed.items():
            self._add("secret", self._own_name(secret), version)

    def _read(self, setting: syntax.Setting) -> None:
        key = setting.key
        value = setting.value
        label = self._label(setting)
        if key == "Image":
            self.pinned_image = value
            if not self.image or self.image.endswith(".image") or "@" not in value:
                self.image = value
        elif key == FILE_VERSION_KEY:
            self._add("file", value.rpartition(" ")[0], value)
        elif key == "Secret" and setting.section == "Container":
            self._read_secret(value)
        elif key == "Route":
            self.routes.append(value)
            self._add(label, value.partition(",")[0].strip('"'), value)
        elif key == "Volume":
            self._add(label, value.split(":")[:2][-1], value)
        elif key == "Update" and self._is_compose:
            for part in value.split(", "):  # The deadline follows from the health check.
                self._add(_DERIVED["TimeoutStartSec"] if part.startswith("deadline ") else label, "", part)
        elif (key, value) == ("Spread", "machine") and self._is_compose:  # Every service with replicas has it.
            return
        elif key in _ASSIGNMENTS:
            for word in quoting.split(value, lenient=True):
                name, equals, _ = word.partition("=")
                self._add(label, name if equals else "", word)
        elif key not in (SECRET_VERSION_KEY, "Replicas") and setting.section != "Quadlet":
            self._add(label, value if key in _PUBLIC else "", f"{key}={value}")

    def _read_secret(self, value: str) -> None:
        """Record a secret.  One that holds a password from a Compose file's ``environment`` counts as its variable."""
        secret, *options = value.strip('"').split(",")
        self._unclaimed.pop(secret, None)
        if self._has_private_values and private_values.is_their_secret(secret):
            return
        content = f"{value} {self._secret_versions.get(secret)}"
        if self._is_compose and "type=env" in options:
            self._add("environment", options[-1].removeprefix("target="), content)
        else:
            self._add("secret", self._own_name(secret), content)

    def _label(self, setting: syntax.Setting) -> str:
        """Return the key that the author has written for a setting."""
        if not self._is_compose:
            return setting.key
        return (
            _COMPANIONS.get(setting.section.rpartition(".")[2])
            or _COMPOSE_KEYS.get(f"{setting.section}.{setting.key}")
            or _COMPOSE_KEYS.get(setting.key)
            or _DERIVED.get(setting.key, setting.key)
        )

    def _own_name(self, secret: str) -> str:
        return secret.removeprefix(f"{self._application}.")

    def _add(self, label: str, name: str, value: str) -> None:
        self.entries.setdefault(label, {}).setdefault(name, []).append(value)


def service_of(application: str, unit: str) -> str:
    """Return the name that a unit has in its project: ``web`` for ``shop-web@.service``."""
    return unit.removeprefix(f"{application}-").removesuffix(".service").removesuffix("@")


def other_form(unit: str) -> str:
    """Return the unit of the same Compose service with replicas if it has none, and without them if it has."""
    return unit.replace("@.", ".") if "@." in unit else "@.".join(unit.rsplit(".", 1))


def describe(names: ServiceNames, old: Version, new: Version) -> list[str]:
    """Return a phrase for each difference, such as ``environment DEBUG added``.  There is always at least one."""
    derived = list(_about_keys(old, new, are_derived=True))
    followed = [unit for unit, version in new.restarts_with.items() if old.restarts_with.get(unit) != version]
    if followed:
        derived.append(f"restarts with {_listed(map(names.of, followed))}")
    return written_changes(old, new) or derived or ["its unit file changed"]


def written_changes(old: Version, new: Version) -> list[str]:
    """Return the phrases for the differences that do not merely follow from others."""
    return [*_about_image(old, new), *_about_keys(old, new, are_derived=False)]


def _about_keys(old: Version, new: Version, are_derived: bool) -> Iterator[str]:
    for label in sorted({*old.entries, *new.entries}):
        if (label in _DERIVED.values()) == are_derived:
            yield from _about_key(label, old.entries.get(label, {}), new.entries.get(label, {}))


def _about_image(old: Version, new: Version) -> Iterator[str]:
    if old.image != new.image:
        yield image_names.shortened(f"image {_image(old)} -> {_image(new)}")
    elif old.pinned_image != new.pinned_image:
        yield "image rebuilt" if new.image.endswith(".build") else f"image {new.image} has a new digest"


def _image(version: Version) -> str:
    return "build" if version.image.endswith(".build") else version.image or "none"


def _about_key(label: str, old: dict[str, list[str]], new: dict[str, list[str]]) -> Iterator[str]:
    names_by_verb = {
        "changed": [name for name in new if name and name in old and old[name] != new[name]],
        "added": [name for name in new if name and name not in old],
        "removed": [name for name in old if name and name not in new],
    }
    parts = [f"{_listed(names)} {verb}" for verb, names in names_by_verb.items() if names]
    if parts:
        yield f"{label} {', '.join(parts)}"
    elif old and new and old != new:
        yield f"{label} changed"
    elif old != new:
        yield f"{label} {'added' if new else 'removed'}"


def _listed(names: Iterable[str]) -> str:
    """Return the first few names, and how many more there are."""
    return first_of(sorted(names), _NAMES_MAX)
