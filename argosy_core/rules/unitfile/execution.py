"""How the processes of a unit are set up, from its file: user, directories, limits, variables."""

from __future__ import annotations

import math
import signal

import msgspec

from .directives.native import Native
lazy from .spec import DIRECTORY_ROOTS, ExecCommand, UnitSpec

SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
#: The default mode of a unit's directories.
DIRECTORY_MODE = 0o755
#: The shim's names of the limits of a control group, in the order in which they are set.
_GROUP_LIMITS = ("memory_max", "memory_swap_max", "memory_high", "cpu_quota", "tasks_max")


class ControlGroup(msgspec.Struct, frozen=True):
    """The control group of a unit, and its limits by the shim's names."""

    name: str
    limits: dict[str, float]


class Setup(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a process is set up before its program runs.  The fields are those of the shim's ``run`` command."""

    argv0: str = ""
    cwd: str = "/"
    cwd_optional: bool = False
    umask: int = 0o022
    nice: int | None = None  # None: inherited from the shim
    user: str = ""
    group: str = ""
    groups: tuple[str, ...] = ()
    #: User= and Group= of a command that runs without them: they own its directories, and fill $USER and $HOME
    owner: tuple[str, str] | None = None
    oom_score_adjust: int = 0
    no_new_privileges: bool = False
    ignore_sigpipe: bool | None = None  # None: as the supervisor has it
    limits: dict[str, tuple[int, int]] = {}
    tty: str = ""
    stdin: str = ""
    stdout: tuple[str, str] = ("log", "")  # kind and path
    stderr: tuple[str, str] = ("log", "")
    access: str = "none"
    directories: tuple[tuple[str, str, int, bool], ...] = ()  # root, name, mode, whether the unit's user owns it
    cgroup: ControlGroup | None = None
    resolv_conf: str = ""  # a file that the process sees as /etc/resolv.conf
    kill_signal: int = int(signal.SIGTERM)  # used by the fence, which stops the unit without the host process
    binds: tuple[tuple[str, str], ...] = ()  # folders, each with the state directory as which the process sees it
    requires_nice: bool = False  # whether the start fails even if ``nice`` is 0, and the process may not return to that


def arguments(spec: UnitSpec, command: ExecCommand, main: bool, group: str) -> Setup:
    """The setup of a unit's process.  ``group``: the name of the unit's control group, if it needs one."""
    return Setup(
        argv0=command.argv0,
        cwd=spec.working_directory,
        cwd_optional=spec.working_directory_optional,
        umask=spec.umask,
        nice=spec.nice,
        requires_nice=spec.has_nice and not spec.nice,
        user="" if command.privileged else spec.user,
        group="" if command.privileged else spec.group,
        groups=() if command.privileged else tuple(spec.supplementary_groups),
        owner=(spec.user, spec.group) if command.privileged and command.prefix else None,
        oom_score_adjust=spec.oom_score_adjust,
        no_new_privileges=spec.no_new_privileges,
        ignore_sigpipe=spec.ignore_sigpipe,
        limits=spec.resources.limits,
        stdout=(spec.standard_output.kind, spec.standard_output.path),
        stderr=(spec.standard_error.kind, spec.standard_error.path),
        access=spec.notify_access if main or spec.notify_access in ("exec", "all") else "none",
        directories=tuple(
            (root, name, spec.directory_modes.get(kind, DIRECTORY_MODE), kind != "configuration")
            for kind, root in DIRECTORY_ROOTS.items()
            for name in spec.directories.get(kind, ())
        ),
        cgroup=ControlGroup(group, group_limits(spec)) if spec.resources.needs_group else None,
        kill_signal=int(spec.kill_signal),
    )


def native(spec: UnitSpec, step: str, privileged: bool = False, prefix: str = "") -> Native:
    """The settings that systemd needs to run this command of a unit."""
    return Native(
        description=spec.description,
        keys=tuple(spec.native),
        success=tuple(sorted(map(str, spec.success_exit_status))),
        privileged=privileged,
        confined=prefix == "!",
        forks=spec.type == "forking" and step.startswith("start."),
        pid_file=spec.pid_file,
        guess_main=spec.guess_main_pid,
        timeout_stop_sec=spec.timeout_stop_sec,
    )


def group_limits(spec: UnitSpec) -> dict[str, float]:
    """The limits of a unit's control group that are finite."""
    found = {name: getattr(spec.resources, name) for name in _GROUP_LIMITS}
    limits = {name: value for name, value in found.items() if math.isfinite(value)}
    if spec.resources.cpu_weight:
        limits["cpu_weight"] = spec.resources.cpu_weight
    return limits


def _directories(spec: UnitSpec, kind: str) -> list[str]:
    return [f"{DIRECTORY_ROOTS[kind]}/{name}" for name in spec.directories.get(kind, ())]


def leftovers(spec: UnitSpec, restarting: bool) -> tuple[list[str], list[str]]:
    """(directories, files) to remove when a run is over: runtime directories and the PID file."""
    keep = spec.runtime_directory_preserve
    kept = keep == "yes" or (keep == "restart" and restarting)
    return [] if kept else _directories(spec, "runtime"), [spec.pid_file] if spec.pid_file else []


def variables(spec: UnitSpec) -> dict[str, str]:
    """Variables that follow from other keys of the unit file; Environment= overrides them."""
    out = {"PATH": SEARCH_PATH, "LANG": "C.UTF-8"}
    for kind in DIRECTORY_ROOTS:
        paths = _directories(spec, kind)
        if paths:
            out[f"{kind.upper()}_DIRECTORY"] = ":".join(paths)
    if spec.pid_file:
        out["PIDFILE"] = spec.pid_file
    return out
