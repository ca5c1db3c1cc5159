"""Rules between the keys of a service's file, and defaults that depend on other keys."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from ..records.sides import SIDE_SUFFIX, side_of
from . import syntax
from .container import assembly, hooks, seal, service
from .container.section import ContainerSpec, mounted_at, volumes_by_target
from .directives import files, routes
from .draft import Draft
from .spec import ExecCommand, HealthCheck, UnitSpec
from .volumes import dumped_volume, movable_mounts, used_volumes
lazy from .globs import matching

#: The maximum number of units in each of MachineOf=, Conflicts= and Replaces=.
PEERS_MAX = 200
#: Keys of [Service] that containers do not accept; in the legacy dialect, neither do they accept other commands.
_FOR_PROCESSES = ("ExecStart", "PIDFile")

#: Pairs of a key and its error message.
Problems = list[tuple[str, str]]


def finish(draft: Draft[UnitSpec], given: Collection[str], is_readable: bool) -> Problems:
    """Complete a spec.  ``given``: the keys of the file; ``is_readable``: whether each of them was accepted."""
    spec = draft.spec
    spec.related = {key: list(dict.fromkeys(others)) for key, others in spec.related.items()}
    cleared = draft.cleared_conditions
    spec.conditions = [one for at, one in enumerate(spec.conditions) if at >= cleared.get(one.is_assert, 0)]
    problems = routes.finish(spec)
    if spec.container is not None:
        problems += _finish_container(draft, spec.container, given, is_readable)
    elif not spec.exec_start and is_readable and not (spec.remain_after_exit and spec.exec_stop):
        if draft.file.lower().endswith(".container"):
            problems.append(("Image", "a container needs one, in [Container]"))
        else:
            problems.append(("ExecStart", "a service needs one (or RemainAfterExit=yes and ExecStop)"))
    if spec.permissions_start_only and spec.container is None:
        _privilege_other_commands(spec)
    problems += _finish_type(draft, given)
    problems += _placement_problems(spec)
    problems += _finish_volumes(spec, given)
    problems += _dump_problems(spec)
    problems += [("File", text) for text in _file_problems(spec)] if spec.files else []
    if draft.health.get("kind"):
        spec.health = HealthCheck(**draft.health)
        if spec.health.kind in ("http", "tcp") and "PORT" in spec.health.target and not spec.ports:
            problems.append(("HealthCheck", "names PORT, but the unit has no Port="))
    elif draft.health:
        problems.append(("HealthInterval", "settings of a health check need a HealthCheck="))
    if spec.announce and not spec.ports:
        problems.append(("Announce", "needs a Port= to announce"))
    if spec.container is not None and is_readable:
        problems += seal.problems(spec.container, spec)
    return problems


def _privilege_other_commands(spec: UnitSpec) -> None:
    """PermissionsStartOnly=: every command but ExecStart= runs as if it had the prefix ``+``."""
    before = (spec.exec_condition, spec.exec_start_pre)
    for commands in (*before, spec.exec_start_post, spec.exec_reload, spec.exec_stop, spec.exec_stop_post):
        commands[:] = [replace(command, privileged=True, prefix="+") for command in commands]


def _finish_type(draft: Draft[UnitSpec], given: Collection[str]) -> Problems:
    """Check Type=, and set the defaults that depend on it."""
    spec = draft.spec
    problems: Problems = []
    if "Type" not in given and not spec.exec_start:
        spec.type = "oneshot"
    if spec.type == "idle":
        spec.type = "simple"  # there is no console whose messages could be mixed up
    if spec.type == "dbus":
        spec.type = "exec"
    if spec.type == "simple" and (spec.secrets or spec.files or spec.volume_storage):
        spec.type = "exec"  # its start may wait for them, and TimeoutStartSec= ends that
    if spec.notify_access == "none" and (spec.notifies or spec.watchdog_sec):
        spec.notify_access = "main"
    if spec.type != "oneshot":
        if len(spec.exec_start) > 1:
            problems.append(("ExecStart", "multiple commands require Type=oneshot"))
        return problems
    if spec.exit_type == "cgroup":
        problems.append(("ExitType", "cgroup is not allowed with Type=oneshot"))
    if spec.restart in ("always", "on-success"):
        problems.append(("Restart", f"{spec.restart} is not allowed with Type=oneshot"))
    if "RuntimeMaxSec" in given:
        spec.runtime_max_sec = syntax.INFINITY
        draft.notes.append(f"{draft.file}: RuntimeMaxSec= has no effect with Type=oneshot; use TimeoutStartSec=")
    if not draft.has_start_timeout:
        spec.timeout_start_sec = syntax.INFINITY
    return problems


def _finish_container(
    draft: Draft[UnitSpec], inner: ContainerSpec, given: Collection[str], is_readable: bool
) -> Problems:
    """Check a unit whose main process is a container."""
    spec = draft.spec
    reason = "is for processes; a container has Exec=, User=, ReloadCmd= in [Container]"
    refused = (*_FOR_PROCESSES, *(service.COMMANDS if draft.is_legacy else ()))
    problems = [(key, reason) for key in refused if key in given]
    if spec.exec_reload and (inner.reload_cmd or inner.reload_signal):
        problems.append(("ExecReload", "cannot be combined with ReloadCmd= or ReloadSignal= in [Container]"))
    if spec.secrets:
        problems.append(("Secret", "in [X-Argosy] is for processes; a container has Secret= in [Container]"))
    if "Type" in given and spec.type not in ("exec", "notify", "oneshot"):
        problems.append(("Type", f"{spec.type} is not supported for containers: use exec, notify or oneshot"))
    if spec.type == "oneshot" and inner.post_start:
        problems.append(("PostStart", "is for services, since a job counts as started only when it has ended"))
    if spec.type != "oneshot":
        spec.type = "notify" if inner.notify_healthy else "exec"
    if is_readable and not problems:
        problems += assembly.problems(inner)
    ports = {"PORT", *(name for name, _ in spec.ports)}
    problems += [
        ("PublishPort", f"names {name}, but the unit has no such Port=")
        for name in inner.named_ports()
        if name not in ports
    ]
    _join(inner, spec)
    return problems


def _join(inner: ContainerSpec, spec: UnitSpec) -> None:
    """Give a unit the commands and the stop timeout of its container."""
    spec.exec_start = [ExecCommand(("container",))]
    if inner.reload_cmd:
        spec.exec_reload = [ExecCommand(tuple(inner.reload_cmd))]
    post_start = [ExecCommand(("PostStart",), hook=label) for label in hooks.labels("post-start", inner.post_start)]
    pre_stop = [ExecCommand(("PreStop",), True, hook=label) for label in hooks.labels("pre-stop", inner.pre_stop)]
    spec.exec_start_post = [*post_start, *spec.exec_start_post]
    spec.exec_stop = [*spec.exec_stop, *pre_stop]
    if spec.exec_stop or spec.exec_stop_post:
        inner.stop_commands_timeout = spec.timeout_stop_sec
    spec.timeout_stop_sec = float(inner.stop_timeout) if inner.stop_timeout >= 0 else syntax.INFINITY


def _dump_problems(spec: UnitSpec) -> Problems:
    if not spec.dump_command:
        return [("DumpOf", "needs a dump command")] if spec.dump_of else []
    try:
        dumped_volume(spec)
    except ValueError as error:
        return [("DumpOf" if spec.dump_of else "DumpCommand", str(error))]
    return []


def _file_problems(spec: UnitSpec) -> list[str]:
    if spec.container is None:
        return files.problems_of_process(spec.files, spec.has_dynamic_user)
    of_secrets = [secret.target for secret in spec.container.secrets if not secret.is_variable]
    return files.problems_of_container(
        spec.files, mounted_at(spec.container) + of_secrets, volumes_by_target(spec.container)
    )


def _placement_problems(spec: UnitSpec) -> Problems:
    for key, peers in (("MachineOf", spec.machine_of), ("Conflicts", spec.conflicts), ("Replaces", spec.replaces)):
        if len(peers) > PEERS_MAX:
            return [(key, f"names {len(peers)} units; at most {PEERS_MAX} are accepted")]
    excluded = [*spec.conflicts, *spec.replaces]
    is_single = not spec.name.template and not spec.name.is_template
    problems: Problems = []
    if spec.machine_id and (spec.machine_of or excluded or spec.is_global):
        problems.append(("MachineID", "cannot be combined with MachineOf, Conflicts, Global or Replaces"))
    if spec.is_global and (spec.machine_of or spec.replaces):
        problems.append(("Global", "cannot be combined with MachineOf or Replaces"))
    if spec.conflicts and spec.replaces:
        problems.append(("Replaces", "cannot be combined with Conflicts"))
    if spec.machine_of and excluded:
        for peer in spec.machine_of:
            if matching(excluded, peer):
                problems.append(("MachineOf", f"names {peer}, which Conflicts= or Replaces= matches"))
    if is_single and spec.replicas is not None:
        problems.append(("Replicas", "is for templates (NAME@.service): other units have only one instance"))
    if is_single and spec.update.order == "start-first" and spec.container is None:
        problems.append(("Update", "order start-first is for templates and containers: a process runs once at a time"))
    if side_of(spec.name.full):
        problems.append(("", f"names that end in {SIDE_SUFFIX} are reserved; rename the unit"))
    if spec.reachable == "running" and spec.routes:
        problems.append(("Reachable", "running conflicts with Route=: the ingress serves only healthy instances"))
    if spec.reschedule and spec.is_global:
        problems.append(("Reschedule", "is not for Global units: they run on every machine that qualifies"))
    if is_single and spec.max_per_machine:
        problems.append(("MaxPerMachine", "is for templates (NAME@.service)"))
    if spec.one_off and (spec.container is None or spec.type != "oneshot"):
        problems.append(("OneOff", "is for the containers that 'argosy app run' makes"))
    if spec.remove_after != syntax.INFINITY and spec.type != "oneshot":
        problems.append(("RemoveAfter", "is for Type=oneshot: other services never complete"))
    return problems


def _finish_volumes(spec: UnitSpec, given: Collection[str]) -> Problems:
    """Determine which of the unit's volumes are local to a machine; a unit that is tied to one is exclusive."""
    own = used_volumes(spec)
    shared = set(spec.shared_volumes)
    known = f"one of {', '.join(own)}" if own else "declare one with Volume=NAME:PATH or StateDirectory="
    if set(own).difference(spec.movable_volumes) and not spec.is_global and "OnPartition" not in given:
        spec.on_partition = "stop"
        spec.is_stop_implied = True
    if not spec.is_global:  # a global unit has separate data on each machine
        movable = set(spec.movable_volumes)  # they come last: messages name the first volume that holds a unit back
        spec.volumes = tuple(sorted((name for name in own if name not in shared), key=movable.__contains__))
    missing = sorted(shared - set(own))[: syntax.PROBLEMS_MAX]
    problems = [("SharedVolumes", f"{name!r} is not a volume of this unit: {known}") for name in missing]
    unmounted = sorted(set(spec.movable_volumes).difference(movable_mounts(spec).values()))[: syntax.PROBLEMS_MAX]
    problems += [
        ("MovableVolumes", f"{name!r} does not appear in any Volume=NAME:PATH of this unit") for name in unmounted
    ]
    return problems + _finish_storage(spec, set(own), known)[: syntax.PROBLEMS_MAX]


def _finish_storage(spec: UnitSpec, own: set[str], known: str) -> Problems:
    """Of several lines of VolumeStorage= for one volume, the last counts."""
    spec.volume_storage = list({one.volume: one for one in spec.volume_storage}.values())
    problems = []
    bound = set(spec.volumes)
    for one in spec.volume_storage:
        if one.volume not in own:
            problems.append(f"{one.volume!r} is not a volume of this unit: {known[:500]}")
        elif one.kind == "block" and one.volume not in bound:
            problems.append(f"{one.volume} is used on several machines (Global=, SharedVolumes=): make it shared")
        elif one.kind != "local" and spec.has_dynamic_user:
            problems.append("cannot be combined with DynamicUser=: the files need the same owner on every machine")
    return [("VolumeStorage", problem) for problem in problems]
