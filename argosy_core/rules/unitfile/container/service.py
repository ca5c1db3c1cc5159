"""[Service] in the file of a container.

With Podman, the container is in the service's control group and inherits its limits.  Here the engine creates it, so
those keys become settings of the container, and the others apply only to ExecStartPre= and the like, which run on
the machine.
"""

from __future__ import annotations

import math
import re

from .. import execution
from ..directives import native
from ..spec import DIRECTORY_ROOTS, ExecCommand, UnitSpec
from ..syntax import Setting
from .section import PIDS_DEFAULT, ContainerSpec
from .values import MEMORY_BYTES_MIN
from .words import Findings

REFUSED_KEYS = {
    "User": "would make Podman rootless, and the Docker Engine runs as root; User= in [Container] sets the user inside",
    "Group": "would make Podman rootless, and the Docker Engine runs as root; Group= in [Container] sets it inside",
}
_NO_PROCESS = "it is for the processes of a service, and the engine creates the container"
#: Keys that processes have and containers do not, with the reason.
WITHOUT_EFFECT = {
    **dict.fromkeys(("UMask", "Nice", "GuessMainPID", "NotifyAccess", "ExitType"), _NO_PROCESS),
    **dict.fromkeys(("PermissionsStartOnly", "IgnoreSIGPIPE"), _NO_PROCESS),
    "WorkingDirectory": "WorkingDir= in [Container] sets the directory inside",
    "SupplementaryGroups": "GroupAdd= in [Container] sets the groups inside",
    "StandardOutput": "the output of a container goes to the unit's log",
    "StandardError": "the output of a container goes to the unit's log",
    "MemoryHigh": "the Docker Engine has no such limit; MemoryMax= is accepted",
    "RuntimeDirectoryPreserve": "the runtime directory of a container stays until the machine boots",
}
#: The commands that run on the machine, and those of the keys above that apply to them.
COMMANDS = ("ExecCondition", "ExecStartPre", "ExecStartPost", "ExecReload", "ExecStop", "ExecStopPost")
_FOR_COMMANDS = "UMask Nice IgnoreSIGPIPE WorkingDirectory SupplementaryGroups StandardOutput StandardError".split()
_PODMAN = re.compile(r"(^|[\s/;&|(])podman(\s|$)")


def machine_commands(spec: UnitSpec) -> list[ExecCommand]:
    """The commands of a container's unit that run on the machine, as root."""
    reload = [] if spec.container is not None and spec.container.reload_cmd else spec.exec_reload
    before = (*spec.exec_condition, *spec.exec_start_pre)
    commands = (*before, *spec.exec_start_post, *reload, *spec.exec_stop, *spec.exec_stop_post)
    return [command for command in commands if not command.hook]


def check(inner: ContainerSpec, spec: UnitSpec, settings: list[Setting], findings: Findings) -> None:
    """Report the keys of [Service] that do not do what they would do with Podman."""
    for setting in settings:
        if setting.section == "Service" and setting.key in COMMANDS and _PODMAN.search(setting.value):
            findings.warn(setting, "calls Podman, which does not know the Docker Engine's containers and images")
    has_commands = bool(machine_commands(spec))
    for key, setting in _last(settings).items():
        if key in REFUSED_KEYS:
            findings.refuse(setting, REFUSED_KEYS[key])
        elif key in _FOR_COMMANDS and has_commands:
            findings.note(setting, f"applies only to the commands of [Service]: {WITHOUT_EFFECT[key]}")
        elif key in WITHOUT_EFFECT or key in native.KEYS:
            findings.warn(setting, f"accepted, and without effect: {WITHOUT_EFFECT.get(key, _NO_PROCESS)}")
        elif key == "MemorySwapMax" and not inner.memory:
            findings.warn(setting, "accepted, and without effect: the Docker Engine needs MemoryMax= with it")
        elif key in ("MemoryMax", "MemoryLimit") and spec.resources.memory_max < MEMORY_BYTES_MIN:
            findings.refuse(setting, "is too small: the engine takes 6M or more")
        elif key == "RuntimeDirectory":
            findings.note(setting, WITHOUT_EFFECT["RuntimeDirectoryPreserve"])


def _last(settings: list[Setting]) -> dict[str, Setting]:
    """The last assignment of each key of [Service] that is set."""
    found = {setting.key: setting for setting in settings if setting.section == "Service"}
    return {key: setting for key, setting in found.items() if setting.value}


def stop_timeout(inner: ContainerSpec, spec: UnitSpec, settings: list[Setting], has_own: bool) -> int:
    """The seconds before a container is killed: the shorter of StopTimeout= and TimeoutStopSec=, where they are set."""
    if not {"TimeoutStopSec", "TimeoutSec"} & _last(settings).keys():
        return inner.stop_timeout
    seconds = min(spec.timeout_stop_sec, inner.stop_timeout if has_own and inner.stop_timeout >= 0 else math.inf)
    return math.ceil(seconds) if math.isfinite(seconds) else -1


def apply(inner: ContainerSpec, spec: UnitSpec) -> None:
    """Give a container the limits and directories of its service; where both have a limit, the lower one holds."""
    limits = spec.resources
    if math.isfinite(limits.memory_max):
        inner.memory = int(min(limits.memory_max, inner.memory or math.inf))
    if math.isfinite(limits.memory_swap_max) and inner.memory:
        inner.memory_and_swap = inner.memory + int(limits.memory_swap_max)
    if math.isfinite(limits.cpu_quota):
        inner.nano_cpus = int(limits.cpu_quota * 1e9)
    if limits.cpu_weight:
        inner.cpu_shares = limits.cpu_weight * 1024 // 100  # the defaults of the two scales
    if math.isfinite(limits.tasks_max):
        own = math.inf if inner.pids_limit in (-1, PIDS_DEFAULT) else inner.pids_limit
        inner.pids_limit = int(min(limits.tasks_max, own))
    inner.ulimits = {name.lower(): pair for name, pair in limits.limits.items()} | inner.ulimits
    inner.oom_score_adjust = spec.oom_score_adjust
    inner.no_new_privileges = inner.no_new_privileges or spec.no_new_privileges
    inner.directories = [
        (f"{root}/{name}", spec.directory_modes.get(kind, execution.DIRECTORY_MODE))
        for kind, root in DIRECTORY_ROOTS.items()
        for name in spec.directories.get(kind, ())
    ]
