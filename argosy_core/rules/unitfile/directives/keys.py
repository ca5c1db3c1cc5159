"""The keys of unit files: what each sets in the spec, and which of systemd's keys have no effect."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import Any

from ... import unit_identity
from .. import names, quoting, secrets, syntax
from ..draft import Draft
from ..quoting import Backslash
from ..spec import (
    DIRECTORY_ROOTS,
    RELATIONS,
    RESTART_WITH,
    SERVES_WITHOUT,
    SERVICE_RELATIONS,
    START_AFTER,
    START_REQUIRES,
    UnitSpec,
)
from . import command_lines, conditions, constraints, files, ignored, limits, routes, values, volume_storage
from .rollout_policy import policy
from .values import LIMITS, integer

#: Sets a value in the spec; raises ``ValueError``.
Handler = Callable[[Draft[UnitSpec], str], None]

RESTART = ("no", "on-success", "on-failure", "on-abnormal", "on-watchdog", "on-abort", "always")
KILL_MODES = ("control-group", "mixed", "process", "none")
FAILURE_MODES = ("terminate", "abort", "kill")
TYPES = ("simple", "exec", "oneshot", "notify", "notify-reload", "forking", "idle", "dbus")
#: Keys of [Unit] that systemd still reads as these.
OLD_RELATIONS = {"BindTo": "BindsTo", "RequiresOverridable": "Requires", "RequisiteOverridable": "Requisite"}
#: Keys of systemd that are accepted and have no effect here, with the reason.
IGNORED = {"Unit": ignored.UNIT, "Service": ignored.SERVICE, "Install": ignored.INSTALL}


# -- handlers for kinds of values ------------------------------------------------------------


def _parsed(attribute: str, parse: Callable[[str], Any]) -> Handler:
    return lambda draft, value: setattr(draft.spec, attribute, parse(draft.expand(value)))


def _text(attribute: str) -> Handler:
    return _parsed(attribute, str)


def _flag(attribute: str) -> Handler:
    return _parsed(attribute, syntax.boolean)


def _duration(attribute: str) -> Handler:
    return _parsed(attribute, syntax.duration)


def _timeout(attribute: str) -> Handler:
    """A time span; 0 means no limit."""
    return _parsed(attribute, lambda value: syntax.duration(value) or syntax.INFINITY)


def _number(attribute: str, low: int, high: int, base: int = 10) -> Handler:
    return _parsed(attribute, lambda value: integer(value, low, high, base))


def _nice(draft: Draft[UnitSpec], value: str) -> None:
    draft.spec.nice = integer(value, -20, 19)
    draft.spec.has_nice = True


def _choice(attribute: str, accepted: tuple[str, ...]) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        if value not in accepted:
            hint = syntax.nearest(value, accepted)
            raise ValueError(f"{value!r} is not one of {', '.join(accepted)}{hint}")
        setattr(draft.spec, attribute, value)

    return take


def _list(attribute: str, parse: Callable[[Draft[UnitSpec], str], list[Any]]) -> Handler:
    """A list that grows with each assignment; an empty one clears it."""

    def take(draft: Draft[UnitSpec], value: str) -> None:
        listed: list[Any] = getattr(draft.spec, attribute)
        if value:
            listed += parse(draft, value)
        else:
            listed.clear()

    return take


def _words(attribute: str, backslash: Backslash = Backslash.ESCAPE) -> Handler:
    return _list(attribute, lambda draft, value: draft.words(value, backslash))


def _on_volume_loss(draft: Draft[UnitSpec], value: str) -> None:
    _choice("on_volume_loss", ("wait", "start-empty"))(draft, value)
    draft.spec.volume_before_loss_rule = next(reversed(draft.spec.movable_volumes), "")


def _commands(attribute: str) -> Handler:
    return _list(attribute, command_lines.parse)


def _statuses(attribute: str) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        found = set(getattr(draft.spec, attribute)) if value else set()
        setattr(draft.spec, attribute, frozenset(found.union(map(values.exit_status, draft.words(value)))))

    return take


def _resource(attribute: str, parse: Callable[[str], float]) -> Handler:
    return lambda draft, value: setattr(draft.spec.resources, attribute, parse(value) if value else math.inf)


def _share(attribute: str, total: str, parse: Callable[[str], float]) -> Handler:
    """A limit that may also be a percentage of what the machine has; ``total`` names that amount."""
    absolute = _resource(attribute, parse)

    def take(draft: Draft[UnitSpec], value: str) -> None:
        share = values.share(value)
        if share is None:
            absolute(draft, value)
        elif share > 1:
            raise ValueError(f"{value!r} is more than the machine has: at most 100%")
        else:
            whole = getattr(draft.machine, total)
            setattr(draft.spec.resources, attribute, float(int(whole * share)) if whole else math.inf)
        is_zero = share == 0 or not getattr(draft.spec.resources, attribute)
        if is_zero and attribute != "memory_swap_max" and not draft.is_legacy:
            raise ValueError(f"{value!r} lets nothing run, and systemd ignores it; infinity is no limit")

    return take


def _stream(attribute: str) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        text = draft.expand(value)
        stream = values.output(text)
        setattr(draft.spec, attribute, stream)
        is_logged = stream.kind == "log" or (stream.kind, attribute) == ("inherit", "standard_output")
        if is_logged and text not in ("journal", "syslog"):
            draft.warnings.append(f"{text} is treated as journal: the output goes only to the unit's log")

    return take


# -- handlers for single keys --------------------------------------------------------------------


def _recorded_choice(draft: Draft[UnitSpec], value: str) -> None:
    """The line has no effect on the unit; ``argosy_core/rules/apps/choices.py`` reads it."""
    words = draft.words(value)
    if value and not (2 <= len(words) <= 4 and all(words[:2])):
        raise ValueError("expected KIND SUBJECT [SERVICE [VALUE]], as 'argosy app deploy' writes it")


def _alias(draft: Draft[UnitSpec], value: str) -> None:
    """Add aliases: those of a template are templates, and those of an instance follow from them (systemd.unit(5))."""
    if not value.strip():
        draft.spec.aliases.clear()
    for word in value.split() if draft.is_legacy else value.replace('"', "").split():
        alias = names.parse(draft.expand(word) if draft.name.instance or "%" not in word else word.replace("%i", "x"))
        if alias.suffix != draft.name.suffix:
            raise ValueError(f"{word}: the alias of a {draft.name.suffix} ends in {draft.name.suffix}, too")
        if draft.name.is_template and not alias.is_template and "%" not in word and not alias.instance:
            raise ValueError(
                f"{word}: the alias of a template must be a template too, like {alias.prefix}@{alias.suffix}"
            )
        if "%" in word and not draft.name.instance:
            continue  # it is an alias of the template's instances
        if alias.full != draft.name.full and not (draft.name.instance and alias.is_template):
            draft.spec.aliases.append(alias.full)


def _relation(key: str) -> Handler:
    """Names of other units; an empty value does not clear them (systemd.unit(5))."""

    def take(draft: Draft[UnitSpec], value: str) -> None:
        listed: list[str] = draft.spec.related.setdefault(key, [])
        for word in value.split():
            name = draft.expand(word)
            if name.endswith(names.FOREIGN):
                draft.notes.append(f"{draft.file}: {key}={name}: there are no such units here, it counts as satisfied")
            elif names.has_slash_in_instance(name):
                draft.notes.append(f"{draft.file}: {key}={name} is ignored: a unit's name has no '/'")
            else:
                other = names.parse(name)
                listed.append(other.full if key in SERVICE_RELATIONS else _related(draft, other))

    return take


def _related(draft: Draft[UnitSpec], other: names.UnitName) -> str:
    """The unit that a dependency means: of a template, the instance named like this unit's, or like this unit."""
    if not other.is_template or draft.is_legacy:
        return other.full
    instance = draft.expand("%i") or draft.name.prefix
    return names.parse(f"{other.prefix}@{instance}{other.suffix}").full


def _type(draft: Draft[UnitSpec], value: str) -> None:
    _choice("type", TYPES)(draft, value)
    if value == "dbus":
        draft.warnings.append(
            "dbus is treated as exec: the service counts as started before it has its name on the bus"
        )


def _assignments(draft: Draft[UnitSpec], value: str) -> list[str]:
    """The words of Environment= or UnsetEnvironment=; systemd stops at the first one with an unknown escape."""
    if draft.is_legacy:
        return draft.words(value)
    found = []
    for word in quoting.scan(value):
        if word.unknown_escape:
            draft.warnings.append(
                f"{word.unknown_escape} is not an escape sequence, so {word.source} and the rest of the line are "
                "ignored, as in systemd; write \\\\ for a backslash"
            )
            break
        found.append(draft.expand(word.text))
    return found


def _environment(draft: Draft[UnitSpec], value: str) -> None:
    if not value:
        draft.spec.environment.clear()
    for word in _assignments(draft, value):
        key, equals, text = word.partition("=")
        if not equals or not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", key):
            raise ValueError(f"{word!r} is not NAME=value")
        draft.spec.environment[key] = text


def _working_directory(draft: Draft[UnitSpec], value: str) -> None:
    path = draft.expand(value)
    draft.spec.working_directory_optional = path.startswith("-")
    path = path.removeprefix("-") or "/"
    if not path.startswith("/") and path != "~":
        raise ValueError(f"{path!r}: expected an absolute path, or ~ for the home of User=")
    draft.spec.working_directory = path


def _directories(kind: str) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        listed = draft.spec.directories.setdefault(kind, [])
        if not value:
            listed.clear()
        for word in draft.words(value):
            path, colon, link = (word, "", "") if draft.is_legacy else word.partition(":")
            parts = [part for part in path.split("/") if part not in ("", ".")]
            if path.startswith("/") or not parts or ".." in parts:
                raise ValueError(f"{word!r}: expected a relative path without . or ..")
            if colon:
                draft.warnings.append(
                    f"{path} is created as a writable directory, without a link: ':{link}' has no effect"
                )
            listed.append("/".join(parts))

    return take


def _directory_mode(kind: str) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        draft.spec.directory_modes[kind] = integer(value, 0, 0o7777, 8)

    return take


def _cpu_weight(draft: Draft[UnitSpec], value: str) -> None:
    if value == "idle":
        draft.warnings.append("idle is treated as 1, the lowest weight")
    draft.spec.resources.cpu_weight = 1 if value == "idle" else integer(value, 1, 10_000)


def _preserve(value: str) -> str:
    if value == "restart":
        return value
    try:
        return "yes" if syntax.boolean(value) else "no"
    except ValueError:
        raise ValueError(f"{value!r} is not one of no, yes, restart") from None


def _watchdog(draft: Draft[UnitSpec], value: str) -> None:
    seconds = syntax.duration(draft.expand(value))
    draft.spec.watchdog_sec = seconds if math.isfinite(seconds) or draft.is_legacy else 0.0


def _zero_differs(handler: Handler, meaning: str) -> Handler:
    """A time span for which systemd takes 0 literally."""

    def take(draft: Draft[UnitSpec], value: str) -> None:
        handler(draft, value)
        if not syntax.duration(draft.expand(value)):
            draft.warnings.append(f"0 means {meaning} here; in systemd it times out immediately")

    return take


def _resource_limit(name: str) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        draft.spec.resources.limits[name] = values.resource_limits(name, draft.expand(value))

    return take


def _condition(kind: str, is_assert: bool) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        if not value:
            draft.cleared_conditions[is_assert] = len(draft.spec.conditions)
        else:
            draft.spec.conditions.append(conditions.parse(draft, kind, is_assert, value))

    return take


def _metadata(draft: Draft[UnitSpec], value: str) -> None:
    for word in draft.words(value):
        key, equals, text = word.partition("=")
        if equals and text and "=" not in text and re.fullmatch(r"[^\s!~]+", key):
            draft.spec.machine_metadata.append((key, text))
        else:
            draft.spec.machine_rules.append(constraints.rule(word))


def _machine_of(draft: Draft[UnitSpec], value: str) -> None:
    draft.spec.machine_of += [names.parse(word).full for word in draft.words(value)]


def _affinity(draft: Draft[UnitSpec], value: str) -> None:
    draft.spec.affinity += [constraints.affinity(word) for word in draft.words(value)]


def _machine_id(draft: Draft[UnitSpec], value: str) -> None:
    if not draft.spec.machine_id:
        draft.spec.machine_id = draft.expand(value)


def _port(draft: Draft[UnitSpec], value: str) -> None:
    draft.spec.ports += [values.port(word) for word in draft.words(value)]


def _announce(value: str) -> str:
    if unit_identity.check_key(value).endswith("/"):
        raise ValueError(f"{value!r} is not a key of the store like /services/api")
    return value


def _service(draft: Draft[UnitSpec], value: str) -> None:
    if found := re.search(r"%[^iIjJpP]", value):
        raise ValueError(f"{found[0]} is not accepted: a service has the same name on every machine; use %p, %i or %j")
    draft.spec.declared_service = values.dns_label(draft.expand(value))


def _keys(draft: Draft[UnitSpec], value: str) -> list[unit_identity.KeyRight]:
    found = unit_identity.parse_keys(value, draft.expand)
    if len(draft.spec.keys) + len(found) > unit_identity.KEYS_MAX:
        raise ValueError(limits.TOO_MANY_KEYS)
    draft.warnings.extend(unit_identity.about_wildcards(found))
    return found


def _secret(draft: Draft[UnitSpec], value: str) -> list[secrets.Secret]:
    secret = secrets.parse(draft.expand(value), in_container=False)
    if not secret.is_variable and secret.target == unit_identity.TOKEN_FILE:
        raise ValueError(f"target={secret.target}: the file of that name holds the unit's token")
    if not draft.spec.secrets:  # an empty value may have cleared them
        draft.secret_targets.clear()
    if (secret.is_variable, secret.target) in draft.secret_targets:
        raise ValueError(f"target={secret.target}: another secret of this unit has that target")
    draft.secret_targets.add((secret.is_variable, secret.target))
    return [secret]


def _file(draft: Draft[UnitSpec], value: str) -> None:
    if len(draft.spec.files) == files.FILES_MAX:
        raise ValueError(f"unit_files_max: a unit has at most {files.FILES_MAX} File=; name their folder")
    draft.spec.files += (files.parse(files.source_of(value), draft.expand(files.options_of(value))),)


def _version(attribute: str, parse: Callable[[str], tuple[str, str]]) -> Handler:
    return lambda draft, value: getattr(draft.spec, attribute).update([parse(value)])


def _max_unavailable(draft: Draft[UnitSpec], value: str) -> None:
    """Take a number of instances, or a percentage of them."""
    is_share = value.endswith("%")
    number = integer(draft.expand(value.rstrip("%")), 1, 100 if is_share else 10_000)
    draft.spec.max_unavailable = 1 if is_share else number
    draft.spec.max_unavailable_percent = number if is_share else 0


def _health_check(draft: Draft[UnitSpec], value: str) -> None:
    draft.health["kind"], draft.health["target"] = values.health_check(draft.expand(value))
    is_command = draft.health["kind"] == "exec"
    draft.health["command"] = command_lines.health_command(draft, value.partition(":")[2]) if is_command else None


def _health_setting(name: str, parse: Callable[[str], Any]) -> Handler:
    def take(draft: Draft[UnitSpec], value: str) -> None:
        parsed = parse(draft.expand(value))
        if parsed <= 0 and name != "start_period":
            raise ValueError(f"{value!r}: must be greater than zero")
        draft.health[name] = parsed

    return take


def _timeout_start(draft: Draft[UnitSpec], value: str) -> None:
    draft.has_start_timeout = True
    draft.spec.timeout_start_sec = syntax.duration(draft.expand(value)) or syntax.INFINITY


def _timeout_both(draft: Draft[UnitSpec], value: str) -> None:
    _timeout_start(draft, value)
    draft.spec.timeout_stop_sec = draft.spec.timeout_start_sec


def _pid_file(value: str) -> str:
    return value if value.startswith("/") or not value else f"/run/{value}"


START_LIMITS: dict[str, Handler] = {
    "StartLimitIntervalSec": _duration("start_limit_interval_sec"),
    "StartLimitInterval": _duration("start_limit_interval_sec"),
    "StartLimitBurst": _number("start_limit_burst", 0, 1_000_000),
}

#: The accepted keys of each section, with their handlers.  A new key or value names its first version with ``since``.
KEYS: dict[str, dict[str, Handler]] = {
    "Unit": {
        "Description": _text("description"),
        **START_LIMITS,
        **{key: _condition(*meaning) for key, meaning in conditions.KEYS.items()},
        **{key: _relation(key) for key in RELATIONS},
        **{old: _relation(key) for old, key in OLD_RELATIONS.items()},
    },
    "Service": {
        "Type": _type,
        "RemainAfterExit": _flag("remain_after_exit"),
        "GuessMainPID": _flag("guess_main_pid"),
        "PIDFile": _parsed("pid_file", _pid_file),
        "ExecCondition": _commands("exec_condition"),
        "ExecStartPre": _commands("exec_start_pre"),
        "ExecStart": _commands("exec_start"),
        "ExecStartPost": _commands("exec_start_post"),
        "ExecReload": _commands("exec_reload"),
        "ExecStop": _commands("exec_stop"),
        "ExecStopPost": _commands("exec_stop_post"),
        "Restart": _choice("restart", RESTART),
        "RestartSec": _duration("restart_sec"),
        "RestartSteps": _number("restart_steps", 0, 1000),
        "RestartMaxDelaySec": _duration("restart_max_delay_sec"),
        "TimeoutStartSec": _timeout_start,
        "TimeoutStopSec": _timeout("timeout_stop_sec"),
        "TimeoutAbortSec": _zero_differs(_duration("timeout_abort_sec"), "TimeoutStopSec="),
        "ExitType": _choice("exit_type", ("main", "cgroup")),
        "TimeoutStartFailureMode": _choice("timeout_start_failure_mode", FAILURE_MODES),
        "TimeoutStopFailureMode": _choice("timeout_stop_failure_mode", FAILURE_MODES),
        "TimeoutSec": _timeout_both,
        "RuntimeMaxSec": _zero_differs(_timeout("runtime_max_sec"), "no limit"),
        "WatchdogSec": _watchdog,
        "NotifyAccess": _choice("notify_access", ("none", "main", "exec", "all")),
        **START_LIMITS,
        "KillMode": _choice("kill_mode", KILL_MODES),
        "KillSignal": _parsed("kill_signal", values.signal_number),
        "RestartKillSignal": _parsed("restart_kill_signal", values.signal_number),
        "FinalKillSignal": _parsed("final_kill_signal", values.signal_number),
        "WatchdogSignal": _parsed("watchdog_signal", values.signal_number),
        "ReloadSignal": _parsed("reload_signal", values.signal_number),
        "SendSIGHUP": _flag("send_sighup"),
        "SendSIGKILL": _flag("send_sigkill"),
        "SuccessExitStatus": _statuses("success_exit_status"),
        "RestartPreventExitStatus": _statuses("restart_prevent_exit_status"),
        "RestartForceExitStatus": _statuses("restart_force_exit_status"),
        "Environment": _environment,
        "EnvironmentFile": _list("environment_files", lambda draft, value: [values.optional_path(draft.expand(value))]),
        "PassEnvironment": _words("pass_environment", Backslash.QUOTE),
        "UnsetEnvironment": _list("unset_environment", _assignments),
        "WorkingDirectory": _working_directory,
        "User": _text("user"),
        "Group": _text("group"),
        "SupplementaryGroups": _words("supplementary_groups", Backslash.QUOTE),
        "UMask": _number("umask", 0, 0o777, 8),
        "Nice": _nice,
        "OOMScoreAdjust": _number("oom_score_adjust", -1000, 1000),
        "NoNewPrivileges": _flag("no_new_privileges"),
        "PermissionsStartOnly": _flag("permissions_start_only"),
        "IgnoreSIGPIPE": _flag("ignore_sigpipe"),
        "StandardOutput": _stream("standard_output"),
        "StandardError": _stream("standard_error"),
        **{f"{kind.capitalize()}Directory": _directories(kind) for kind in DIRECTORY_ROOTS},
        **{f"{kind.capitalize()}DirectoryMode": _directory_mode(kind) for kind in DIRECTORY_ROOTS},
        "RuntimeDirectoryPreserve": _parsed("runtime_directory_preserve", _preserve),
        "MemoryMax": _share("memory_max", "memory", values.size_or_infinity),
        "MemoryLimit": _share("memory_max", "memory", values.size_or_infinity),
        "MemoryHigh": _share("memory_high", "memory", values.size_or_infinity),
        "MemorySwapMax": _share("memory_swap_max", "memory", values.size_or_infinity),
        "CPUQuota": _resource("cpu_quota", values.cpu_quota),
        "CPUWeight": _cpu_weight,
        "TasksMax": _share("tasks_max", "tasks", values.tasks),
        **{f"Limit{name}": _resource_limit(name) for name in LIMITS},
    },
    "Install": {"Alias": _alias},
    "X-Fleet": {
        "MachineID": _machine_id,
        "MachineOf": _machine_of,
        "MachineMetadata": _metadata,
        "Conflicts": _words("conflicts"),
        "Replaces": _words("replaces"),
        "Global": _flag("is_global"),
        "X-ConditionMachineID": _machine_id,
        "X-ConditionMachineOf": _machine_of,
        "X-ConditionMachineMetadata": _metadata,
        "X-Conflicts": _words("conflicts"),
    },
    "X-Argosy": {
        "Port": _port,
        "Announce": _parsed("announce", _announce),
        "Service": _service,
        "Application": lambda draft, value: setattr(draft.spec, "application", values.dns_label(value)),
        **{key: _relation(key) for key in (START_AFTER, START_REQUIRES, RESTART_WITH)},
        SERVES_WITHOUT: _relation(SERVES_WITHOUT),
        "Route": routes.take,
        "WithdrawDelay": _parsed("withdraw_delay", values.withdraw_delay),
        "Reachable": _choice("reachable", ("healthy", "running")),
        "PreferSite": _flag("prefers_site"),
        "HealthCheck": _health_check,
        "HealthInterval": _health_setting("interval", syntax.duration),
        "HealthTimeout": _health_setting("timeout", syntax.duration),
        "HealthRetries": _health_setting("retries", int),
        "HealthStartPeriod": _health_setting("start_period", syntax.duration),
        "OnPartition": _choice("on_partition", ("stop", "keep")),
        "LostAfter": _duration("lost_after"),
        "Cpu": _parsed("cpu", values.processors),
        "Memory": _parsed("memory", syntax.size),
        "MaxPerMachine": _number("max_per_machine", 0, 100_000),
        "Spread": _text("spread"),
        "Affinity": _affinity,
        "Placement": _choice("placement", ("spread", "pack")),
        "Priority": _number("priority", 0, 100),
        "Reschedule": _number("reschedule", 0, 1000),
        "Replicas": _number("replicas", 0, 10_000),
        "MaxUnavailable": _max_unavailable,
        "Update": _parsed("update", policy),
        "OneOff": _choice("one_off", ("attached", "detached")),
        "RemoveAfter": _duration("remove_after"),
        "Secret": _list("secrets", _secret),
        "SecretVersion": _version("secret_versions", files.parse_secret_version),
        "File": _file,
        "FileVersion": _version("file_versions", files.parse_file_version),
        "Keys": _list("keys", _keys),
        "MovableVolumes": _words("movable_volumes"),
        "OnVolumeLoss": _on_volume_loss,
        "SharedVolumes": _words("shared_volumes"),
        "DumpCommand": lambda draft, value: setattr(draft.spec, "dump_command", tuple(draft.words(value))),
        "DumpOf": _text("dump_of"),
        "VolumeStorage": _list("volume_storage", lambda draft, value: [volume_storage.parse(draft.words(value))]),
        "WithVolumes": _words("with_volumes"),
        "Choice": _recorded_choice,
    },
}
