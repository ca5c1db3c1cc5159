"""Confined containers: those that an operator of an application may write without an administrator.  Pure.

A confined container has nothing of its machine, and names only what belongs to its application.  Keys are refused
unless they are listed here, so a new one is refused from the start.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from ..container.section import ContainerSpec
from ..scheduling.dependencies import RELATIONS
from ..unitfile import names, parser, syntax
from ..unitfile.dialect import unmarked
from ..unitfile.spec import UnitSpec
from ..unitfile.syntax import Setting
from .project import scoped

_LIMITS = "StartLimitIntervalSec StartLimitInterval StartLimitBurst"
#: The keys that an operator writes, by section.
_OPEN = {
    section: frozenset(keys.split())
    for section, keys in {
        "Unit": f"Description Documentation {_LIMITS} {' '.join(RELATIONS)}",
        "Service": f"""
            Type RemainAfterExit Restart RestartSec RestartSteps RestartMaxDelaySec TimeoutSec TimeoutStartSec
            TimeoutStopSec RuntimeMaxSec SuccessExitStatus RestartPreventExitStatus RestartForceExitStatus MemoryMax
            MemorySwapMax CPUQuota CPUWeight TasksMax {_LIMITS}""",
        "Container": """
            Image Pull Retry RetryDelay Exec Entrypoint Environment User Group GroupAdd WorkingDir HostName DomainName
            ContainerName Label RunInit Tty OpenStdin ReadOnly ReadOnlyTmpfs Tmpfs ShmSize Memory PidsLimit CpuSet
            DropCapability NoNewPrivileges Network NetworkAlias ExposeHostPort PublishPort AddHost Volume Secret
            HealthCmd HealthInterval HealthTimeout HealthRetries HealthStartPeriod HealthOnFailure Notify StopSignal
            StopTimeout ReloadCmd ReloadSignal""",
        "Volume": "VolumeName ServiceName User Group UID GID Copy Label",
        "Network": "NetworkName ServiceName Internal DisableDNS",
        "Install": "WantedBy",
        "Timer": """
            Unit OnCalendar OnActiveSec OnBootSec OnUnitActiveSec OnUnitInactiveSec Persistent RandomizedDelaySec
            AccuracySec""",
        "X-Fleet": "MachineOf",
        "X-Argosy": """
            Application Service Port WithdrawDelay Update Cpu Memory MaxPerMachine MaxUnavailable Spread Placement
            OnPartition LostAfter Reschedule WithVolumes File FileVersion SecretVersion HealthInterval HealthTimeout
            HealthRetries HealthStartPeriod""",
    }.items()
}
#: The keys whose lines may stay as an administrator wrote them; they give a container no power over its machine.
_KEPT = {
    "Container": frozenset(("DNS", "DNSSearch", "DNSOption", "Ulimit", "Timezone", "LogDriver", "LogOpt")),
    "X-Fleet": frozenset(("MachineID", "MachineMetadata", "Conflicts", "Global")),
    "X-Argosy": frozenset(("Route", "HealthCheck", "Announce", "Keys", "Priority", "Affinity", "External")),
}
#: Keys with names that are checked; only the instance may vary in them, so they mean the same on every machine.
_NAMING = frozenset(
    (*RELATIONS, *"Unit MachineOf Volume Secret Network VolumeName NetworkName ContainerName WithVolumes".split())
)
_VARYING = re.compile(r"%[^i]|[$\\]")
#: Instances that have nothing in common.
_SAMPLES = ("0any0", "1any1")


def problem(application: str, unit: str, text: str, stored: str, units: Collection[str]) -> str:
    """Why only an administrator may write a valid file; empty if it is confined.

    ``stored``: the unit's file so far, whose names and ports it may keep.  ``units``: those of the application.
    """
    approved = {(s.section, s.key, s.value) for s in syntax.read("", unmarked(stored)).settings}
    settings = syntax.read("", unmarked(text)).settings
    if not unit.endswith(".timer") and not any(setting.section == "Container" for setting in settings):
        return "it runs on the machine itself, not in a container: an administrator deploys it"
    for setting in settings:
        if not _is_allowed(setting, (setting.section, setting.key, setting.value) in approved):
            return f"only administrators write {setting.key}={setting.value[:80]} in [{setting.section}]"
    is_template = names.parse(unit).is_template
    for name in [unit.replace("@", f"@{sample}") for sample in _SAMPLES] if is_template else [unit]:
        try:
            if not unit.endswith(".timer") and (power := _power(parser.load_shared(name, text).container)):
                return f"only administrators give a container {power} of its machine"
            kept = set(_foreign(application, name, stored, ())) if stored else set()
            found = [one for one in _foreign(application, name, text, units) if one not in kept]
        except ValueError as error:
            return str(error)
        if found:
            return f"{found[0]} does not belong to {application}: an administrator deploys it"
    return ""


def _is_allowed(setting: Setting, is_approved: bool) -> bool:
    section, key = setting.section.partition(" ")[0], setting.key
    if section == "Build" and setting.section.endswith(".build"):
        return True  # the client builds
    if key in _KEPT.get(section, ()):
        return is_approved
    if key == "Image":
        return section == "Container" and (is_approved or not re.search(r"[%$\\]", setting.value))
    return key in _OPEN.get(section, ()) and (is_approved or key not in _NAMING or not _VARYING.search(setting.value))


def _foreign(application: str, unit: str, text: str, units: Collection[str]) -> Iterator[str]:
    """What a unit uses that is not its application's."""
    if unit.endswith(".timer"):
        started = parser.load_timer(unit, text).unit
        yield from [f"the unit {started}"] if started not in units else []
        return
    spec, prefix = parser.load_shared(unit, text), scoped(application, "")
    others = (*(other for others in spec.related.values() for other in others), *spec.machine_of)
    yield from (f"the unit {other}" for other in others if other not in units)
    yield from (f"the port {number}" for _, number in spec.ports if number)
    inner = spec.container or ContainerSpec()
    yield from (f"the port {port.host}" for port in inner.publish if port.host.isdigit())
    yield from (f"{kind} {name}" for kind, name in _named(spec, inner) if not name.startswith(prefix))


def _named(spec: UnitSpec, inner: ContainerSpec) -> Iterator[tuple[str, str]]:
    sources = [bind.partition(":")[0] for bind in inner.binds] + [mount.get("Source", "") for mount in inner.mounts]
    yield from (("the volume", name) for name in (*sources, *spec.with_volumes))
    yield from (("the secret", secret.name) for secret in inner.secrets)
    for network in inner.private_networks:
        yield "the network", network.name
        yield from ((f"the alias {alias} in the network", network.name) for alias in network.aliases)
    yield from [("the container's name", inner.name)] if inner.name else []


def _power(container: ContainerSpec | None) -> str:
    """What a container has of its machine."""
    inner = container or ContainerSpec()
    paths = [mount["Source"] for mount in inner.volumes] + [b.partition(":")[0] for b in inner.binds if b[0] == "/"]
    networks = [network for network in inner.networks if network not in ("none", "bridge")]
    return f"the path {paths[0]}" if paths else f"the network {networks[0]}" if networks else ""
