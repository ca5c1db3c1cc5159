"""The parsed form of a unit file, and the keys with which it names other units."""

from __future__ import annotations

import math
import signal
from dataclasses import dataclass, field

import msgspec

from ..records import RolloutPolicy
from ..unit_identity import KeyRight
from . import legacy, names, syntax, variables
from .container import default_names
from .container.section import ContainerSpec
from .directives.constraints import Affinity, Rule
from .directives.files import ShippedFile
from .ingress.routes import Route
from .secrets import Secret
lazy from .directives.volume_storage import VolumeStorage

#: Keys of [Unit] that name other units.
RELATIONS = "Wants Requires Requisite BindsTo PartOf Upholds Conflicts Before After OnFailure OnSuccess".split()
#: Keys of [X-Argosy] that name services: units, or templates that stand for their instances.
#: See ``../scheduling/ordering/start_order.py``.
START_AFTER = "StartAfter"
START_REQUIRES = "StartRequires"
RESTART_WITH = "RestartWith"
SERVES_WITHOUT = "ServesWithout"
START_ORDER = (START_AFTER, START_REQUIRES)
SERVICE_RELATIONS = (*START_ORDER, RESTART_WITH, SERVES_WITHOUT)


DEFAULT_PRIORITY = 50


@dataclass(frozen=True, slots=True)
class ExecCommand:
    """One command line, before variables are expanded, and its prefixes."""

    words: tuple[str, ...]
    ignore_failure: bool = False
    argv0: str = ""
    no_expansion: bool = False
    #: it runs without User= and Group=
    privileged: bool = False
    #: variables are replaced as in the legacy dialect; set only if that can make a difference
    legacy_variables: bool = False
    #: ``+``, ``!`` or ``!!``; the legacy dialect does not tell them apart, and leaves it empty
    prefix: str = ""
    #: of PostStart= and PreStop=, which run inside a container: its label with the command
    hook: str = ""

    def expand(self, environment: dict[str, str]) -> list[str]:
        """The words with ``$VAR`` (split) and ``${VAR}`` (one word) replaced."""
        if self.no_expansion:
            return list(self.words)
        variables.check_size(self.words[1:], environment)
        expand = legacy.expand if self.legacy_variables else variables.expand
        return [self.words[0], *expand(self.words[1:], environment)]


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A health check: ``http``, ``tcp`` or ``exec``."""

    kind: str
    target: str
    interval: float = 2.0
    timeout: float = 2.0
    retries: int = 2
    start_period: float = 30.0
    command: ExecCommand | None = None  # of ``exec``


@dataclass(frozen=True, slots=True)
class Condition:
    """A Condition or Assert; ``kind`` is its key without that prefix, such as ``PathExists``."""

    kind: str
    argument: str
    negated: bool = False
    #: ``|``: a triggering condition, of which one must hold
    triggering: bool = False
    #: an Assert that is not met fails the unit; a Condition skips it
    is_assert: bool = False
    #: versions are compared as in the legacy dialect
    is_legacy: bool = False
    #: why this machine cannot evaluate it; set only in the result of an evaluation
    obstacle: str = ""

    def __str__(self) -> str:
        signs = ("|" if self.triggering else "") + ("!" if self.negated else "")
        return f"{'Assert' if self.is_assert else 'Condition'}{self.kind}={signs}{self.argument}"

    @property
    def complaint(self) -> str:
        """What the status of a unit says if this condition prevents its start."""
        if self.obstacle:
            return f"{self} cannot be evaluated on this machine: {self.obstacle}"
        return f"{self} does not hold on this machine"


@dataclass(frozen=True, slots=True)
class Output:
    """Where a standard stream goes: ``log``, ``null``, ``file``, ``append``, ``truncate``, ``inherit``."""

    kind: str
    path: str = ""


#: Kinds of directories that are made for a service, and their parents (file-hierarchy(7)).
DIRECTORY_ROOTS = {
    "runtime": "/run",
    "state": "/var/lib",
    "cache": "/var/cache",
    "logs": "/var/log",
    "configuration": "/etc",
}


@dataclass(slots=True)
class Resources:
    """Limits of a unit's resources; infinity is no limit (systemd.resource-control(5))."""

    memory_max: float = math.inf  # bytes
    memory_high: float = math.inf
    memory_swap_max: float = math.inf
    cpu_quota: float = math.inf  # processors: 0.2 is a fifth of one
    cpu_weight: int = 0  # 1 to 10000; 0 is the kernel's default
    tasks_max: float = math.inf
    #: systemd's name of a limit -> (soft, hard); infinity is -1
    limits: dict[str, tuple[int, int]] = field(default_factory=dict)

    @property
    def needs_group(self) -> bool:
        """Whether a control group is needed to enforce them."""
        numbers = (self.memory_max, self.memory_high, self.memory_swap_max, self.cpu_quota, self.tasks_max)
        return bool(self.cpu_weight) or any(map(math.isfinite, numbers))


class UnitSpec(msgspec.Struct, gc=False):  # the garbage collector would visit 100 fields for each unit
    """The settings of a unit file, with systemd's defaults; times in seconds."""

    name: names.UnitName
    description: str = ""
    conditions: list[Condition] = msgspec.field(default_factory=list)
    #: the units that it names, by the key of [Unit]: After, Requires, ...
    related: dict[str, list[str]] = msgspec.field(default_factory=dict)
    #: other names of the unit; of a template, other templates
    aliases: list[str] = msgspec.field(default_factory=list)
    #: the file has %a, which the legacy dialect takes for x86-64 on every machine
    legacy_architecture: bool = False
    # [Service]: life cycle
    type: str = "simple"
    remain_after_exit: bool = False
    guess_main_pid: bool = True
    pid_file: str = ""
    exec_condition: list[ExecCommand] = msgspec.field(default_factory=list)
    exec_start_pre: list[ExecCommand] = msgspec.field(default_factory=list)
    exec_start: list[ExecCommand] = msgspec.field(default_factory=list)
    exec_start_post: list[ExecCommand] = msgspec.field(default_factory=list)
    exec_reload: list[ExecCommand] = msgspec.field(default_factory=list)
    exec_stop: list[ExecCommand] = msgspec.field(default_factory=list)
    exec_stop_post: list[ExecCommand] = msgspec.field(default_factory=list)
    restart: str = "no"
    restart_sec: float = 0.1
    restart_steps: int = 0
    restart_max_delay_sec: float = syntax.INFINITY
    timeout_start_sec: float = 90.0
    timeout_stop_sec: float = 90.0
    timeout_abort_sec: float = 0.0  # 0: as timeout_stop_sec
    exit_type: str = "main"  # or cgroup: it runs as long as any of its processes does
    timeout_start_failure_mode: str = "terminate"
    timeout_stop_failure_mode: str = "terminate"
    runtime_max_sec: float = syntax.INFINITY
    watchdog_sec: float = 0.0
    notify_access: str = "none"
    start_limit_interval_sec: float = 10.0
    start_limit_burst: int = 5
    success_exit_status: frozenset[int | str] = frozenset()
    restart_prevent_exit_status: frozenset[int | str] = frozenset()
    restart_force_exit_status: frozenset[int | str] = frozenset()
    # [Service]: kill procedure
    kill_mode: str = "control-group"
    kill_signal: int = signal.SIGTERM
    restart_kill_signal: int = 0  # 0: as kill_signal
    final_kill_signal: int = signal.SIGKILL
    watchdog_signal: int = signal.SIGABRT
    reload_signal: int = signal.SIGHUP
    send_sighup: bool = False
    send_sigkill: bool = True
    # [Service]: execution environment
    environment: dict[str, str] = msgspec.field(default_factory=dict)
    environment_files: list[tuple[str, bool]] = msgspec.field(default_factory=list)
    #: they are read as in the legacy dialect
    legacy_environment_files: bool = False
    pass_environment: list[str] = msgspec.field(default_factory=list)
    unset_environment: list[str] = msgspec.field(default_factory=list)
    working_directory: str = "/"
    working_directory_optional: bool = False
    user: str = ""
    group: str = ""
    supplementary_groups: list[str] = msgspec.field(default_factory=list)
    umask: int = 0o022
    nice: int = 0
    oom_score_adjust: int = 0
    no_new_privileges: bool = False
    #: the commands other than ExecStart= are privileged
    permissions_start_only: bool = False
    ignore_sigpipe: bool | None = None  # None: as the supervisor has it
    standard_output: Output = Output("log")
    standard_error: Output = Output("inherit")
    directories: dict[str, list[str]] = msgspec.field(default_factory=dict)
    directory_modes: dict[str, int] = msgspec.field(default_factory=dict)
    runtime_directory_preserve: str = "no"
    resources: Resources = msgspec.field(default_factory=Resources)
    #: keys that only systemd implements (``argosy_core/rules/unitfile/directives/native.py``), with their values
    native: list[tuple[str, str]] = msgspec.field(default_factory=list)
    #: the container that runs in place of a process
    container: ContainerSpec | None = None
    # [X-Fleet]
    machine_id: str = ""
    machine_of: list[str] = msgspec.field(default_factory=list)
    machine_metadata: list[tuple[str, str]] = msgspec.field(default_factory=list)
    #: the rules of MachineMetadata= that are not fleet's KEY=VALUE
    machine_rules: list[Rule] = msgspec.field(default_factory=list)
    conflicts: list[str] = msgspec.field(default_factory=list)
    replaces: list[str] = msgspec.field(default_factory=list)
    is_global: bool = False
    # [X-Argosy]
    #: secrets of a process; a container has its own
    secrets: list[Secret] = msgspec.field(default_factory=list)
    #: the stored names of the versions that a release has fixed, by secret
    secret_versions: dict[str, str] = msgspec.field(default_factory=dict)
    files: tuple[ShippedFile, ...] = ()
    #: the content of each, by its source (``argosy_core/rules/files/records.py``)
    file_versions: dict[str, str] = msgspec.field(default_factory=dict)
    #: keys of the store that the unit may read or write where access is restricted
    keys: list[KeyRight] = msgspec.field(default_factory=list)
    ports: list[tuple[str, int]] = msgspec.field(default_factory=list)
    announce: str = ""
    #: the value of Service=; empty: see :attr:`service`
    declared_service: str = ""
    #: the value of Application=, which ``app deploy`` adds
    application: str = ""
    routes: tuple[Route, ...] = ()
    #: the value of WithdrawDelay=; None: the default of ``argosy_core/rules/withdrawal.py``
    withdraw_delay: float | None = None
    #: when the name of its service leads to it: while it is ``healthy``, or ``running`` whatever its health
    reachable: str = "healthy"
    health: HealthCheck | None = None
    #: what to do while its machine holds no lease, ``stop`` or ``keep``; empty: see :meth:`keeps_running`
    on_partition: str = ""
    #: seconds after the end of its machine's lease before the unit is placed elsewhere
    lost_after: float = 0.0
    cpu: float = 0.0  # processors reserved
    memory: int = 0  # bytes reserved
    max_per_machine: int = 0  # instances of the template; 0 is no limit
    spread: str = ""
    affinity: list[Affinity] = msgspec.field(default_factory=list)
    placement: str = "spread"
    priority: int = DEFAULT_PRIORITY
    #: how often in an hour the unit may be moved after a permanent failure
    reschedule: int = 0
    replicas: int | None = None
    #: instances of the template that a drain or a rebalance may have down at once
    max_unavailable: int = 1
    update: RolloutPolicy = msgspec.field(default_factory=RolloutPolicy)
    #: seconds after which a completed oneshot is destroyed
    remove_after: float = syntax.INFINITY
    #: volumes that have the same data on every machine, such as NFS mounts
    shared_volumes: list[str] = msgspec.field(default_factory=list)
    #: volumes that the unit uses by their paths: it runs where they are
    with_volumes: list[str] = msgspec.field(default_factory=list)
    #: volumes that are local to a machine: names of engine volumes, and paths of state directories
    volumes: tuple[str, ...] = ()
    #: volumes of the engine that the scheduler moves when the unit has to leave their machine
    movable_volumes: list[str] = msgspec.field(default_factory=list)
    #: what the unit does when the machine with those volumes is lost: start-empty, or wait (also if empty)
    on_volume_loss: str = ""
    #: the last movable volume above that line, which tells who has written it; see
    #: ``argosy_core/rules/volumes/loss.py``
    volume_before_loss_rule: str = ""
    #: what prints a dump for a backup, and the path at which the unit sees the volume that this replaces
    dump_command: tuple[str, ...] = ()
    dump_of: str = ""
    #: how its volumes are stored if they are new
    volume_storage: list[VolumeStorage] = msgspec.field(default_factory=list)
    #: of a container of ``app run``: ``attached`` or ``detached``
    one_off: str = ""
    #: whether ``on_partition`` is ``stop`` only because the unit has a volume
    is_stop_implied: bool = False
    #: whether it is a service of a Compose file, which is only reported when its start outlasts ``timeout_start_sec``
    is_compose_service: bool = False
    #: whether names and ingresses in distant sites prefer their own instances to this one
    prefers_site: bool = True
    #: the share of the started instances that may be down, if that is more than ``max_unavailable``
    max_unavailable_percent: int = 0
    #: whether its file sets ``nice``
    has_nice: bool = False

    def unavailable_of(self, instances: int) -> int:
        """Return how many of so many started instances ``MaxUnavailable=`` allows to be down."""
        return max(self.max_unavailable, instances * self.max_unavailable_percent // 100)

    def renamed(self, name: names.UnitName) -> UnitSpec:
        """The spec of another unit with the same file.  Both share their lists: neither may be changed."""
        container = self.container
        if container is not None and container.private_networks:
            container = default_names.renamed(container, self.name, name)
        return msgspec.structs.replace(self, name=name, container=container)

    @property
    def service(self) -> str:
        """The service that the unit is an instance of.  Only a declared name is certain to be a DNS label."""
        if self.application:
            return (
                f"{self.declared_service or self.name.prefix.removeprefix(f'{self.application}-')}.{self.application}"
            )
        return self.declared_service or self.name.prefix

    @property
    def announcement(self) -> str:
        """The key that announces the unit's address; empty if it is not announced."""
        return f"{self.announce}/{self.name.instance or self.name.prefix}" if self.announce else ""

    def keeps_running(self, default: str, has_timer: bool) -> bool:
        """Whether the unit keeps running while its machine holds no lease, though another machine may start it.

        ``default``: the stored default of the unit; ``has_timer``: whether a timer starts it.
        """
        if self.on_partition or default == "stop":  # for a unit with volumes it is "stop", unless its file says keep
            return self.on_partition == "keep"
        return self.is_global or not (self.type == "oneshot" or has_timer)

    @property
    def has_dynamic_user(self) -> bool:
        """Whether systemd chooses its user at each start."""
        return dict(self.native).get("DynamicUser", "no").lower() not in syntax.FALSE

    # The three answers to "is this a job?".  The containers of ``app run`` are always oneshots.

    @property
    def is_job(self) -> bool:
        """Whether the unit runs to completion on one machine, and leaves it then."""
        return self.type == "oneshot" and not self.remain_after_exit and not self.is_global

    @property
    def is_service(self) -> bool:
        """Whether the unit's file asks for a process that stays up on one machine."""
        return self.type != "oneshot" and not self.is_global

    @property
    def may_complete(self) -> bool:
        """Whether the unit is an application's service that is done when it exits with 0, as nothing restarts it."""
        stays_down = self.restart not in ("always", "on-success") and not self.remain_after_exit
        return bool(self.application) and self.is_service and stays_down

    def is_expected_to_end(self, has_timer: bool) -> bool:
        """Whether a run has an end to wait for: it is a oneshot, or a timer starts it and nothing restarts it."""
        return self.type == "oneshot" or (has_timer and not self.retries)

    @property
    def notifies(self) -> bool:
        """Whether the service reports when it is ready."""
        return self.type in ("notify", "notify-reload")

    @property
    def is_checked(self) -> bool:
        """Whether the file has a health check, of Argosy or of the engine."""
        return self.health is not None or (self.container is not None and self.container.has_health)

    @property
    def serves_early(self) -> bool:
        """Whether it is active, and reached by name, before its health check passes."""
        awaits_health = self.container is not None and self.container.notify_healthy
        return self.reachable == "running" and self.is_checked and not awaits_health

    @property
    def retries(self) -> bool:
        """Whether it is started again if it exits with an error, and so need not wait for one that serves early."""
        return self.restart in ("always", "on-failure")
