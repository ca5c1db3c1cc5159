"""Writes a command of a unit as a systemd unit file, for one start."""

from __future__ import annotations

import math
import os
import re
from dataclasses import dataclass, field

from argosy_core.rules.network.nsswitch import NSSWITCH
from argosy_core.rules.unitfile.directives.native import PERCENTAGES
from argosy_core.rules.unitfile.execution import Setup
from argosy_core.rules.volumes.usage import folder_of
from argosy_core.rules.workloads import Process

from . import paths

#: Keys for the directories of a service, by their parents.
_DIRECTORIES = {
    "/run": "Runtime",
    "/var/lib": "State",
    "/var/cache": "Cache",
    "/var/log": "Logs",
    "/etc": "Configuration",
}
#: Limits of the control group, by the shim's names.
_LIMITS = {"memory_max": "MemoryMax", "memory_high": "MemoryHigh", "memory_swap_max": "MemorySwapMax"}
#: journald reports the lines that its rate limit drops only if the unit prints again later.  Older versions of
#: systemd take 0 for "not set".
_NO_RATE_LIMIT = ("LogRateLimitBurst", "100000000")
#: Seconds that a manual start waits for Argosy's.
GATE_S_MAX = 300
#: Programs that mount file systems, as a word of a command or of a script in it.
_MOUNTS = re.compile(r"(?<![\w.-])(u?mount(\.\w+)?|fusermount3?)(?![\w./=-])")
_OWN_WORLD = ("RootDirectory", "RootImage", "NetworkNamespacePath")
#: Control characters; systemd ends a line at some of them.
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
#: Characters of an EnvironmentFile= that need a backslash in double quotes.
_SPECIAL = str.maketrans({character: f"\\{character}" for character in '"\\`$'})


@dataclass(frozen=True, slots=True)
class ServiceContext:
    """The settings of a service that do not come from its command: slice, files and related services."""

    unit: str  # of the cluster
    invocation: str
    slice: str
    environment_file: str
    pid_file: str  # where Argosy writes the main process of a daemon that has no file of its own
    #: exists while the machine's lease allows a start; empty for a unit that does not stop with it
    lease: str = ""
    #: other commands of this run
    joins: tuple[str, ...] = ()
    #: variables that systemd would add
    unset: tuple[str, ...] = ()
    #: secrets that systemd hands to the service, because only it knows the user
    credentials: tuple[str, ...] = field(default=())
    #: the service that holds back a manual start; empty for a command other than ExecStart=
    gate: str = ""


def quoted(word: str) -> str:
    """A word of a command line that systemd takes as it is (systemd.service(5), "Command lines")."""
    out = ['"']
    for byte in word.encode("utf-8", "surrogateescape"):
        character = chr(byte)
        if character in '"\\':
            out.append(f"\\{character}")
        elif character == "%":
            out.append("%%")
        elif 0x20 <= byte < 0x7F:
            out.append(character)
        else:
            out.append(f"\\x{byte:02x}")
    return "".join([*out, '"'])


def environment_text(environment: dict[str, str]) -> str:
    """The content of an EnvironmentFile=."""
    return "".join(f'{name}="{value.translate(_SPECIAL)}"\n' for name, value in environment.items())


def text(command: Process, context: ServiceContext) -> str:
    """The unit file."""
    setup = command.setup
    native = command.native
    program, *arguments = command.argv
    # no variables: they are replaced already
    prefix = ":" + ("@" if setup.argv0 else "") + ("!" if native.confined else "+" if native.privileged else "")
    words = [quoted(program), *([quoted(setup.argv0)] if setup.argv0 else []), *map(quoted, arguments)]
    unit = [("Description", _plain(native.description or context.unit))]
    unit.append(("Before", "argosy.service"))  # when the machine stops, its host stops the units first
    unit += [("AssertPathExists", _plain(context.environment_file)), ("StartLimitIntervalSec", "0")]
    if context.gate:
        unit += [("Wants", context.gate), ("After", context.gate)]
    if context.lease:
        unit += [("AssertPathExists", context.lease), ("Wants", paths.FENCE), ("After", paths.FENCE)]
    if context.joins:
        unit.append(("JoinsNamespaceOf", " ".join(context.joins)))
    fields = (f"ARGOSY_UNIT={context.unit}", f"ARGOSY_INVOCATION={context.invocation}")
    service = [
        *(_forking(command, context) if native.forks else [("Type", "exec")]),
        ("ExecStart", prefix + " ".join(words)),
        # Argosy decides what follows the end of a process: systemd only keeps how it ended
        ("RemainAfterExit", "yes"),
        ("KillMode", "process"),
        ("KillSignal", str(setup.kill_signal)),
        ("TimeoutStartSec", "infinity"),
        ("TimeoutStopSec", f"{native.timeout_stop_sec:f}" if math.isfinite(native.timeout_stop_sec) else "infinity"),
        ("Slice", context.slice),
        ("NotifyAccess", "all" if setup.access != "none" else "none"),
        ("EnvironmentFile", context.environment_file),
        ("UnsetEnvironment", " ".join(context.unset)),
        ("LogExtraFields", " ".join(map(quoted, fields))),
        *([("SuccessExitStatus", " ".join(native.success))] if native.success else []),
        *_execution(setup),
        *_streams(setup),
        *([] if any(key.startswith("LogRateLimit") for key, _ in native.keys) else [_NO_RATE_LIMIT]),
        *_resources(setup),
        *_resolver(command),
        *_passed_on(command),
        *(("LoadCredential", _plain(credential)) for credential in context.credentials),
    ]
    return _file("one start", unit, service)


def gate_text(unit: str) -> str:
    """The unit file of the service that holds back a manual start (:mod:`argosy.drivers.systemd.manual_jobs`)."""
    head = [
        ("Description", _plain(f"Argosy: request to start {unit}")),
        ("ConditionPathExists", _plain(f"!{paths.environment_file(unit)}")),
        ("StartLimitIntervalSec", "0"),
    ]
    service = [
        ("Type", "oneshot"),
        ("ExecStart", f"-flock --timeout {GATE_S_MAX} {paths.HOST_LOCK} true"),
        ("RemainAfterExit", "yes"),
        ("SuccessExitStatus", "SIGTERM"),
        ("Slice", paths.SLICE),
    ]
    return _file("manual starts", head, service)


def _file(purpose: str, unit: list[tuple[str, str]], service: list[tuple[str, str]]) -> str:
    lines = [f"{paths.MARK} for {purpose}; changes have no effect."]
    for name, keys in (("Unit", unit), ("Service", service)):
        lines += [f"[{name}]", *(_line(key, value) for key, value in keys)]
    return "\n".join([*lines, ""])


def _line(key: str, value: str) -> str:
    """A line of the file.

    Names of instances are part of some values, and whoever starts one chooses its name.  So a value begins no line
    of its own, and does not continue on the next one, which a backslash at its end would do (systemd.syntax(7)).
    """
    clean = _CONTROL.sub(" ", value)
    return f"{key}={clean} " if clean.endswith("\\") else f"{key}={clean}"


def _plain(value: str) -> str:
    """A value without specifiers."""
    return value.replace("%", "%%")


def _passed_on(command: Process) -> list[tuple[str, str]]:
    """The keys that only systemd implements; an operator's session keeps its own input and terminal."""
    is_session = bool(command.setup.tty or command.setup.stdin)
    return [
        (key, value if key in PERCENTAGES else _plain(value))
        for key, value in command.native.keys
        if not (is_session and key.startswith(("StandardInput", "TTY", "Utmp")))
    ]


def _resolver(command: Process) -> list[tuple[str, str]]:
    """Mounts the unit's resolv.conf, unless that would hide from the machine what the command mounts.

    It also stays out of a unit that has a root or a network of its own.
    """
    is_apart = any(key in _OWN_WORLD for key, _ in command.native.keys)
    if not command.setup.resolv_conf or is_apart or not os.path.exists("/etc/resolv.conf"):
        return []
    if not command.setup.user and any(_MOUNTS.search(word) for word in command.argv):
        return []
    files = {"resolv.conf": command.setup.resolv_conf}
    if os.path.exists(beside := os.path.join(os.path.dirname(command.setup.resolv_conf), NSSWITCH)):
        files[NSSWITCH] = beside
    quoted = {name: path.replace("\\", "\\\\").replace('"', '\\"') for name, path in files.items()}
    return [("BindReadOnlyPaths", _plain(f'-"{source}":/etc/{name}')) for name, source in quoted.items()]


def _forking(command: Process, context: ServiceContext) -> list[tuple[str, str]]:
    """A daemon.  systemd would guess its main process at once, and take one that is about to exit."""
    path = command.native.pid_file or (context.pid_file if command.native.guess_main else "")
    found = [("Type", "forking"), ("GuessMainPID", "no")]
    return [*found, ("PIDFile", _plain(path))] if path else found


def _execution(setup: Setup) -> list[tuple[str, str]]:
    directory = ("-" if setup.cwd_optional else "") + _plain(setup.cwd)
    user, group = setup.owner or (setup.user, setup.group)  # the prefix of a privileged command overrides them
    found = [
        ("WorkingDirectory", directory),
        ("UMask", f"{setup.umask:04o}"),
        ("OOMScoreAdjust", str(setup.oom_score_adjust)),
        ("User", _plain(user)),
        ("Group", _plain(group)),
        ("SupplementaryGroups", _plain(" ".join(setup.groups))),
        ("Nice", str(setup.nice) if setup.nice is not None else ""),
        ("NoNewPrivileges", "yes" if setup.no_new_privileges else ""),
        ("IgnoreSIGPIPE", "no" if setup.ignore_sigpipe is False else ""),
    ]
    for name, (soft, hard) in setup.limits.items():
        found.append((f"Limit{name}", ":".join("infinity" if n < 0 else str(n) for n in (soft, hard))))
    for root, name, mode, _ in setup.directories:
        if folder := folder_of(f"{root}/{name}", {path: source for source, path in setup.binds}):
            words = ["install", "-d", f"-m{mode:04o}", f"-o{user or 0}", *([f"-g{group}"] if group else []), folder]
            found.append(("ExecStartPre", "+" + " ".join(map(quoted, words))))  # systemd would prepare the local one
            continue
        kind = _DIRECTORIES[root]
        found += [(f"{kind}Directory", quoted(name)), (f"{kind}DirectoryMode", f"{mode:04o}")]
    found += [("BindPaths", f"{quoted(source)}:{quoted(path)}") for source, path in setup.binds]
    if any(root == "/run" for root, *_ in setup.directories):
        found.append(("RuntimeDirectoryPreserve", "yes"))  # until the last command of the run has ended
    return [(key, value) for key, value in found if value]


def _streams(setup: Setup) -> list[tuple[str, str]]:
    if setup.tty:
        terminal = [("StandardInput", "tty"), ("StandardOutput", "tty"), ("StandardError", "tty")]
        return [*terminal, ("TTYPath", setup.tty)]
    found = [("StandardInput", f"file:{setup.stdin}" if setup.stdin else "null")]
    for key, (kind, path) in (("StandardOutput", setup.stdout), ("StandardError", setup.stderr)):
        if kind == "log" or (kind == "inherit" and key == "StandardOutput"):
            found.append((key, "journal"))
        elif kind in ("inherit", "null"):
            found.append((key, kind))
        else:
            found.append((key, f"{'file' if kind == 'fifo' else kind}:{_plain(path)}"))
    return found


def _resources(setup: Setup) -> list[tuple[str, str]]:
    limits = setup.cgroup.limits if setup.cgroup is not None else {}
    found = [(key, str(int(limits[name]))) for name, key in _LIMITS.items() if name in limits]
    if "cpu_quota" in limits:
        found.append(("CPUQuota", f"{max(round(limits['cpu_quota'] * 100, 1), 1):g}%"))
    if "cpu_weight" in limits:
        found.append(("CPUWeight", str(int(limits["cpu_weight"]))))
    found.append(("TasksMax", str(int(limits["tasks_max"])) if "tasks_max" in limits else "infinity"))
    return found
