"""The keys of the Compose specification that are translated, in the form in which Compose prints them.

The other keys are in ``keys.py``.  Sizes are in bytes; time spans are Go's, such as ``1m30s``.
"""

from __future__ import annotations

from msgspec import Struct, field

from ..unitfile.spec import DEFAULT_PRIORITY

EXTENSION = "x-argosy"


class Extension(Struct):
    """``x-argosy`` in a service."""

    route: str | list[str] = []
    dump: str | list[str] = []
    dump_of: str = ""
    schedule: str = ""
    on_partition: str = ""
    lost_after: str | int = ""
    on_volume_loss: str = ""
    timeout: str | int = ""  # of a job's run
    max_unavailable: int | str = 0  # a text may be a percentage
    heal: bool | None = None  # None: the kind of the file decides
    priority: int = DEFAULT_PRIORITY
    prefer_site: bool = True
    serves_without: list[str] = []
    keys: str | list[str] = []


class Grant(Struct):
    """A secret or a config, as a service gets it."""

    source: str
    target: str = ""
    uid: str = ""
    gid: str = ""
    mode: int | str | None = None  # a text is octal


class Build(Struct):
    """How the image of a service is built."""

    context: str = "."
    dockerfile: str = ""
    dockerfile_inline: str = ""
    args: dict[str, str | None] = {}
    labels: dict[str, str] = {}
    target: str = ""
    network: str = ""
    pull: bool = False
    no_cache: bool = False
    cache_from: list[str] = []
    additional_contexts: dict[str, str] = {}
    extra_hosts: list[str] = []
    shm_size: int = 0
    ssh: list[str] = []
    secrets: list[Grant] = []
    platforms: list[str] = []
    cache_to: list[str] = []


class Dependency(Struct):
    """An entry of ``depends_on``."""

    condition: str = "service_started"
    restart: bool = False
    required: bool = True


class Health(Struct):
    """A health check; what is empty is the image's."""

    test: list[str] = []
    disable: bool = False
    interval: str = ""
    timeout: str = ""
    start_period: str = ""
    retries: int = 0
    start_interval: str = ""

    @property
    def is_disabled(self) -> bool:
        """Whether it switches off the image's check, too."""
        return self.disable or self.test[:1] == ["NONE"]


class DeviceReservation(Struct):
    """An entry of ``gpus``, or of ``devices`` in the reservations."""

    driver: str = ""
    count: int | str = 0  # -1 or "all" for all
    device_ids: list[str] = []
    capabilities: list[str] = []
    options: dict[str, str] = {}


class Hook(Struct):
    """An entry of ``post_start`` or ``pre_stop``."""

    command: list[str] = []
    user: str = ""
    working_dir: str = ""
    environment: dict[str, str | None] = {}
    privileged: bool = False


class Resources(Struct):
    """Limits or reservations."""

    cpus: float = 0
    memory: int = 0
    pids: int = 0
    devices: list[DeviceReservation] = []


class ResourceRules(Struct):
    """``deploy.resources``."""

    limits: Resources = field(default_factory=Resources)
    reservations: Resources = field(default_factory=Resources)


class RestartPolicy(Struct):
    """``deploy.restart_policy``."""

    condition: str = "any"
    delay: str = ""
    max_attempts: int = 0
    window: str = ""


class UpdateConfig(Struct):
    """``deploy.update_config``."""

    parallelism: int | None = None  # 0: all at once
    order: str = ""
    monitor: str = ""
    failure_action: str = ""


class Preference(Struct):
    """An entry of ``deploy.placement.preferences``."""

    spread: str = ""


class Placement(Struct):
    """``deploy.placement``."""

    constraints: list[str] = []
    preferences: list[Preference] = []
    max_replicas_per_node: int = 0


class Deploy(Struct):
    """``deploy``."""

    mode: str = "replicated"
    replicas: int | None = None
    resources: ResourceRules = field(default_factory=ResourceRules)
    restart_policy: RestartPolicy | None = None
    update_config: UpdateConfig = field(default_factory=UpdateConfig)
    placement: Placement = field(default_factory=Placement)
    labels: dict[str, str] = {}


class Device(Struct):
    """An entry of ``devices``; Compose before 2.30 prints a text instead."""

    source: str
    target: str = ""
    permissions: str = ""


class Logging(Struct):
    """``logging``."""

    driver: str = ""
    options: dict[str, str | None] = {}


class Attachment(Struct):
    """A network, as a service is in it."""

    aliases: list[str] = []
    gw_priority: int = 0


class Port(Struct):
    """An entry of ``ports``."""

    target: int
    published: str = ""  # a number, a range, or empty
    host_ip: str = ""
    protocol: str = "tcp"


class Ulimit(Struct):
    """A soft and a hard limit."""

    soft: int = 0
    hard: int = 0


class BindOptions(Struct):
    """Options of a mounted path."""

    propagation: str = ""
    selinux: str = ""
    create_host_path: bool = True


class VolumeOptions(Struct):
    """Options of a mounted volume."""

    nocopy: bool = False
    subpath: str = ""


class TmpfsOptions(Struct):
    """Options of a tmpfs."""

    size: int = 0
    mode: int | str | None = None  # a text is octal


class VolumeExtension(Struct, frozen=True):
    """``x-argosy`` in a volume, or in the mount of a folder that becomes one."""

    storage: str = ""
    size: str | int = ""
    sync: bool | None = None
    #: True: all local changes are shipped. False: none are. None: those that Git does not track need a decision.
    edits: bool | None = None


class Mount(Struct):
    """An entry of a service's ``volumes``."""

    type: str
    target: str
    source: str = ""
    read_only: bool = False
    bind: BindOptions | None = None
    volume: VolumeOptions = field(default_factory=VolumeOptions)
    tmpfs: TmpfsOptions = field(default_factory=TmpfsOptions)
    extension: VolumeExtension | None = field(default=None, name=EXTENSION)


class Service(Struct):
    """An entry of ``services``."""

    image: str = ""
    build: Build | None = None
    platform: str = ""
    pull_policy: str = ""
    # the process
    command: list[str] | None = None
    entrypoint: list[str] | None = None
    environment: dict[str, str | None] = {}
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    working_dir: str = ""
    user: str = ""
    group_add: list[str] = []
    init: bool = False
    tty: bool = False
    stdin_open: bool = False
    runtime: str = ""
    logging: Logging = field(default_factory=Logging)
    # its life cycle
    depends_on: dict[str, Dependency] = {}
    healthcheck: Health | None = None
    restart: str = ""
    stop_signal: str = ""
    stop_grace_period: str = ""
    scale: int | None = None
    deploy: Deploy = field(default_factory=Deploy)
    # storage
    volumes: list[Mount] = []
    volumes_from: list[str] = []
    tmpfs: list[str] = []
    secrets: list[Grant] = []
    configs: list[Grant] = []
    read_only: bool = False
    shm_size: int = 0
    # network
    networks: dict[str, Attachment | None] = {}
    network_mode: str = ""
    links: list[str] = []
    container_name: str = ""
    hostname: str = ""
    domainname: str = ""
    ports: list[Port] = []
    expose: list[str] = []
    extra_hosts: list[str] = []
    dns: list[str] = []
    dns_opt: list[str] = []
    dns_search: list[str] = []
    extension: Extension = field(default_factory=Extension, name=EXTENSION)
    # limits
    cpus: float = 0
    cpu_quota: int = 0
    cpu_period: int = 0
    cpu_shares: int = 0
    cpuset: str = ""
    mem_limit: int = 0
    mem_reservation: int = 0
    memswap_limit: int = 0
    oom_score_adj: int = 0
    pids_limit: int = 0
    ulimits: dict[str, int | Ulimit] = {}
    sysctls: dict[str, str] = {}
    # privileges
    privileged: bool = False
    cap_add: list[str] = []
    cap_drop: list[str] = []
    devices: list[str | Device] = []
    device_cgroup_rules: list[str] = []
    security_opt: list[str] = []
    userns_mode: str = ""
    pid: str = ""
    ipc: str = ""
    uts: str = ""
    cgroup: str = ""
    gpus: list[DeviceReservation] = []
    # hooks
    post_start: list[Hook] = []
    pre_stop: list[Hook] = []


class Network(Struct):
    """An entry of ``networks``."""

    name: str = ""
    driver: str = ""
    external: bool = False
    internal: bool = False
    enable_ipv4: bool = True
    driver_opts: dict[str, str | float | bool] = {}


class Volume(Struct):
    """An entry of the project's ``volumes``."""

    name: str = ""
    driver: str = ""
    driver_opts: dict[str, str] = {}
    external: bool = False
    labels: dict[str, str] = {}
    extension: VolumeExtension | None = field(default=None, name=EXTENSION)


class Content(Struct):
    """An entry of the project's ``secrets`` or ``configs``."""

    name: str = ""
    file: str = ""
    environment: str = ""
    content: str = ""
    external: bool = False


class ProjectExtension(Struct):
    """``x-argosy`` at the top."""

    kind: str = ""
    cluster: str = ""


class Model(Struct):
    """A Compose project, with only the services of its active profiles."""

    name: str = ""
    services: dict[str, Service] = {}
    networks: dict[str, Network] = {}
    volumes: dict[str, Volume] = {}
    secrets: dict[str, Content] = {}
    configs: dict[str, Content] = {}
    extension: ProjectExtension = field(default_factory=ProjectExtension, name=EXTENSION)

    def has_own_name(self, key: str, thing: Network | Volume) -> bool:
        """Whether a network or a volume has a name without the project's, by which other projects can share it."""
        return thing.external or thing.name not in ("", f"{self.name}_{key}")
