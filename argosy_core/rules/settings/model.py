"""What administrators have configured.  Pure.

A field that is None is not mentioned, and applying the settings leaves it alone.  The annotations tell the reader and
the writer of the file how a value is spelled (``unit``), and which value an export leaves out (``initial``).
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from ..apps.clones.records import PREVIEW_LIMIT, PREVIEW_TTL_S, PREVIEW_TTL_S_MAX, PREVIEWS_MAX, TTL_S_MIN
from ..apps.records import KEEP_MAX, KEEP_MIN, RELEASES_KEPT
from ..backups.jobs import PAUSE_S_MAX
from ..cluster.grace import GRACE_S_MAX
from ..ingress.front import STOP_NOTICE_S_MAX
from ..ingress.maintenance_page import RETRY_AFTER_S, RETRY_AFTER_S_MAX
from ..network.records import Mode
from ..notify.heartbeat import HEARTBEAT_SECRET
from ..notify.records import SECRETS_PREFIX
from ..steering.records import COMMAND_S_MAX, DNS_SECRET, TOKEN_SECRET
from ..storage.cluster import CLIENT_KEY

#: The name of a secret from which a command copies a credential.  Operators can set secrets that have a dot.
SUPPLIED_NAME = r"^[A-Za-z0-9][A-Za-z0-9_-]{0,199}\Z"
_DAY_S = 86400
_DURATION = {"unit": "duration"}

_Secret = Annotated[str, Meta(pattern=SUPPLIED_NAME, description="the name of a secret, without a dot")]
_Target = Annotated[
    str, Meta(pattern=r"^[a-z0-9][a-z0-9._-]{0,39}\Z", description="a name of up to 40 lower-case letters and digits")
]
_Duration = Annotated[float, Meta(ge=0, le=365 * _DAY_S, extra=_DURATION)]
_Size = Annotated[int, Meta(ge=0, le=2**60, extra={"unit": "size"})]
_Count = Annotated[int, Meta(ge=0, le=1_000_000)]
_Texts = tuple[str, ...]


class _Section(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True, rename="kebab"):
    """A host refuses a setting that it does not know, because it would not apply it."""


class ClusterSettings(_Section, frozen=True):
    """The settings of the commands below ``cluster``, of ``lock set-max`` and of ``doctor --accept``."""

    voters: int | None = None
    stall_grace: Annotated[float, Meta(ge=0, le=GRACE_S_MAX, extra=_DURATION)] | None = None
    history_revisions: Annotated[int, Meta(ge=1_000, le=1_000_000)] | None = None
    history_age: Annotated[int, Meta(ge=60, le=2**40, extra=_DURATION)] | None = None
    reboot_locks: dict[str, Annotated[int, Meta(ge=0, le=1_000)]] = {}
    name: str | None = None
    accepted_advice: _Texts | None = None


class MachineSettings(_Section, frozen=True):
    """What ``machine metadata`` has set."""

    metadata: dict[str, str] = {}


class NetworkSettings(_Section, frozen=True):
    """The options of ``network enable``."""

    mode: Mode | None = None
    container_range: str | None = None
    service_range: str | None = None
    port: _Count | None = None
    mtu: _Count | None = None


class MetricsSettings(_Section, frozen=True):
    """The options of ``cluster metrics on``."""

    port: _Count | None = None
    allow: _Texts | None = None


class CephSettings(_Section, frozen=True):
    """The options of ``storage connect``."""

    monitors: _Texts | None = None
    user: str | None = None
    key_secret: _Secret | None = None
    pool: str | None = None
    file_system: str | None = None
    size: _Size | None = None


class StorageSettings(_Section, frozen=True):
    """The options of ``storage enable`` and ``storage configure``."""

    machines: _Texts | None = None
    devices: dict[str, str] = {}
    size: _Size | None = None
    external: CephSettings | None = None
    sync: bool | None = None


class AcmeSettings(_Section, frozen=True):
    """The options of ``ingress enable`` that begin with ``--acme``."""

    url: str | None = None
    email: str | None = None
    authority: str | None = None
    eab_id: str | None = None
    eab_secret: str | None = None
    dns: str | None = None
    dns_secret: str | None = None
    dns_resolver: str | None = None


class FloatingSettings(_Section, frozen=True):
    """The options of ``ingress enable`` that begin with ``--floating``."""

    addresses: _Texts | None = None
    provider: Annotated[str, Meta(extra={"initial": "vrrp"})] | None = None
    token_secret: _Secret | None = None
    endpoint: str | None = None
    command: str | None = None
    secret: str | None = None
    timeout: Annotated[int, Meta(ge=1, le=COMMAND_S_MAX, extra=_DURATION)] | None = None


class RecordSettings(_Section, frozen=True):
    """The options of ``ingress dns enable``."""

    names: _Texts | None = None
    zones: _Texts | None = None
    provider: str | None = None
    credentials_secret: _Secret | None = None
    ttl: Annotated[int, Meta(ge=1, le=_DAY_S, extra=_DURATION)] | None = None
    trust_provider: bool | None = None


class IngressSettings(_Section, frozen=True):
    """The options of ``ingress enable``."""

    machine_metadata: _Texts | None = None
    trusted_proxies: _Texts | None = None
    proxy_protocol: _Texts | None = None
    stop_notice: Annotated[int, Meta(ge=0, le=STOP_NOTICE_S_MAX, extra=_DURATION)] | None = None
    acme: AcmeSettings | None = None
    floating: FloatingSettings | None = None
    dns: RecordSettings | None = None


class SystemUpdateSettings(_Section, frozen=True):
    """The options of ``release policy`` and ``machine updates``."""

    windows: _Texts | None = None
    block_units: _Texts | None = None
    block_commands: _Texts | None = None
    block_queries: _Texts | None = None
    block_users: bool | None = None
    drain_limit: _Duration | None = None
    trial_limit: _Duration | None = None
    commit_after: _Duration | None = None
    rate: _Size | None = None
    security_updates: bool | None = None
    soak: _Duration | None = None


class TargetSettings(_Section, frozen=True):
    """A target of notifications, or the heartbeat."""

    url_secret: _Secret


class BackupSettings(_Section, frozen=True):
    """The options of ``app backup`` or ``cluster backup``.  ``keep`` is 0 if all backups are kept."""

    repository: str | None = None
    every: str | None = None
    keep: Annotated[int, Meta(ge=0, le=10**10, extra={"unit": "backups"})] | None = None
    keep_daily: _Count | None = None
    keep_weekly: _Count | None = None
    keep_monthly: _Count | None = None
    check_days: Annotated[int, Meta(ge=0, le=3650)] | None = None
    dump_timeout: Annotated[int, Meta(ge=1, le=30 * _DAY_S, extra=_DURATION)] | None = None
    max_pause: Annotated[float, Meta(ge=0, le=PAUSE_S_MAX, extra=_DURATION)] | None = None


class CheckSettings(_Section, frozen=True):
    """One ``--test``.  The command is for the container's shell, or is a list of arguments."""

    service: str
    command: str | _Texts


class DrillSettings(_Section, frozen=True):
    """The options of ``app backup --verify``."""

    every: str | None = None
    tests: tuple[CheckSettings, ...] | None = None


class UpdateSettings(DrillSettings, frozen=True):
    """The options of ``app update --every``."""

    min_age: _Duration | None = None
    compare: bool | None = None
    maintenance: bool | None = None


class VolumeSettings(_Section, frozen=True):
    """The result of ``volume replicate``, ``localize`` and ``resize``.  A volume may be larger than ``size``."""

    storage: Literal["block", "shared", "local"]
    size: _Size | None = None


class PreviewSettings(_Section, frozen=True):
    """The options of ``app previews``.  An empty ``route`` turns previews off."""

    route: str | None = None
    limit: Annotated[int, Meta(ge=1, le=PREVIEWS_MAX, extra={"initial": PREVIEW_LIMIT})] | None = None
    ttl: (
        Annotated[float, Meta(ge=TTL_S_MIN, le=PREVIEW_TTL_S_MAX, extra=_DURATION | {"initial": PREVIEW_TTL_S})] | None
    ) = None


class AppSettings(_Section, frozen=True):
    """The settings of an application that its Compose file does not have."""

    routes: _Texts | None = None
    omit: _Texts | None = None
    volumes: dict[str, VolumeSettings] = {}  # by name, or by the host path that it replaces
    keep_releases: Annotated[int, Meta(ge=KEEP_MIN, le=KEEP_MAX, extra={"initial": RELEASES_KEPT})] | None = None
    maintenance_page: str | None = None
    retry_after: (
        Annotated[int, Meta(ge=1, le=RETRY_AFTER_S_MAX, extra=_DURATION | {"initial": RETRY_AFTER_S})] | None
    ) = None
    backup: BackupSettings | None = None
    verify: DrillSettings | None = None
    updates: UpdateSettings | None = None
    heal: _Texts | None = None
    close_ports: _Texts | None = None
    release_order: Literal["start-first", "stop-first"] | None = None
    previews: PreviewSettings | None = None


class Settings(_Section, frozen=True):
    """The whole document.  Mentioning the network, the storage, the ingress or the metrics enables it."""

    cluster: ClusterSettings | None = None
    machines: dict[str, MachineSettings] = {}
    network: NetworkSettings | None = None
    storage: StorageSettings | None = None
    ingress: IngressSettings | None = None
    system_updates: SystemUpdateSettings | None = None
    notifications: dict[_Target, TargetSettings] = {}
    backup: BackupSettings | None = None
    applications: dict[str, AppSettings] = {}
    heartbeat: TargetSettings | None = None
    metrics: MetricsSettings | None = None


def exported_name(stored: str) -> str:
    """Return the name that an export gives to a credential which a command has stored under a reserved name."""
    fixed = {
        TOKEN_SECRET: "floating-token",
        DNS_SECRET: "dns-credentials",
        CLIENT_KEY: "ceph-key",
        HEARTBEAT_SECRET: "heartbeat-url",
    }
    return fixed.get(stored) or stored.replace("/", "-").replace(".", "_")


def supplied_secrets(settings: Settings) -> dict[str, str]:
    """Return the secret that the settings name for each credential, by the credential's reserved name."""
    ingress = settings.ingress or IngressSettings()
    external = settings.storage.external if settings.storage is not None else None
    found = {
        TOKEN_SECRET: (ingress.floating or FloatingSettings()).token_secret,
        DNS_SECRET: (ingress.dns or RecordSettings()).credentials_secret,
        CLIENT_KEY: (external or CephSettings()).key_secret,
        HEARTBEAT_SECRET: settings.heartbeat.url_secret if settings.heartbeat is not None else "",
        **{SECRETS_PREFIX + name: target.url_secret for name, target in settings.notifications.items()},
    }
    return {stored: name for stored, name in found.items() if name}
