"""The version of Argosy, and which hosts have an earlier one while a cluster is upgraded.

Hosts of two versions work side by side.  A feature stays off until the machines in its scope have its version:
commands call :func:`require`, and what can wait asks :func:`lacking`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Sequence
from enum import Enum
from typing import TYPE_CHECKING

from kernel.errors import Failed

if TYPE_CHECKING:
    from .records import MachineRecord

#: The package's version, stored in each machine's record.  Operators name system releases independently.
VERSION = "0.12.0"
#: The version of machines whose records have none.
UNNAMED = "0.1.0"
#: The most machines that a refusal names.
NAMED_MAX = 10


class Scope(Enum):
    """The machines that must have a feature's version, even if they are off."""

    ALL = "every machine"
    VOTERS = "every machine that may vote"
    CONCERNED = "the machines concerned"
    VOTERS_AND_CONCERNED = "every machine that may vote, and those concerned"


class Feature(str):
    """Something that earlier versions lack.  As a string, it is the first version that has it."""

    scope: Scope
    what: str  # the subject of "... needs Argosy 0.4.0"

    def __new__(cls, since: str, scope: Scope = Scope.ALL, what: str = "") -> Feature:
        """A row of the table."""
        feature = super().__new__(cls, since)
        feature.scope = scope
        feature.what = what
        return feature


class Since:
    """Declares the first version that knows an argument of a verb: ``Annotated[bool, Since(HAS_MAINTENANCE)]``.

    Older hosts would ignore the argument, so a client refuses to send it while the feature is off.
    """

    def __init__(self, feature: Feature) -> None:
        self.feature = feature


DECRYPTS_SECRETS = Feature("0.2.0", Scope.VOTERS, "encrypting secrets")
KNOWS_ROLES = Feature("0.2.0", Scope.VOTERS, "granting a role")
HEEDS_LOCKSMITH = Feature("0.2.0", Scope.VOTERS, "applying locksmithctl's changes at once")
KEEPS_VOLUMES = Feature("0.2.0", Scope.VOTERS, "keeping units with their volumes")
KNOWS_EXTERNAL_STORE = Feature("0.2.0", Scope.VOTERS, "moving to another store")
EXTENDS_LEASES = Feature("0.2.0", Scope.VOTERS, "extending the leases of distant machines")
OPERATES_VOLUMES = Feature("0.3.0", Scope.VOTERS_AND_CONCERNED, "moving, restoring or importing a volume")
KNOWS_DIALECTS = Feature("0.3.0", Scope.ALL, "reading unit files as systemd does")
HAS_INGRESS = Feature("0.3.0", Scope.ALL, "the ingress")
KEEPS_IMAGES = Feature("0.3.0", Scope.ALL, "pushing an image")
HAS_NETWORK = Feature("0.3.0", Scope.ALL, "the private network")
WITHDRAWS = Feature("0.3.0", Scope.CONCERNED, "withdrawing a unit from traffic before it stops")
FINDS_LOGS = Feature("0.3.0", Scope.CONCERNED, "searching logs")
LISTS_BACKUPS = Feature("0.3.0", Scope.CONCERNED, "listing backups")
SHIPS_FILES = Feature("0.3.0", Scope.ALL, "shipping files or versions of secrets")
RESTARTS_IN_STEPS = Feature("0.3.0", Scope.ALL, "a rolling restart")
HAS_APPLICATIONS = Feature("0.3.0", Scope.ALL, "an application")
AWAITS_JOBS = Feature("0.3.0", Scope.ALL, "a rollout that waits for jobs")
NOTIFIES = Feature("0.3.0", Scope.VOTERS, "sending notifications")
APPLIES_LONG_TXNS = Feature("0.3.0", Scope.VOTERS, "a transaction of more than 128 operations")
GUARDS_DATA = Feature("0.4.0", Scope.ALL, "adopting, copying or handing over a volume")
KNOWS_NEW_KEYS = Feature("0.4.0", Scope.ALL, "a unit file with the new keys of this version")
BACKS_UP_APPLICATIONS = Feature("0.4.0", Scope.ALL, "a backup of an application, or of one instant")
READS_DUMPS = Feature("0.4.0", Scope.CONCERNED, "reading a dump")
REPAIRS_RELEASES = Feature("0.4.0", Scope.ALL, "a deployment during a rollback")
REPLICATES_STORAGE = Feature("0.4.0", Scope.ALL, "replicated storage")
REBOOTS_MACHINES = Feature("0.4.0", Scope.ALL, "a round of reboots or security updates")
FACES_INTERNET = Feature("0.4.0", Scope.ALL, "a floating address, or a setting for proxies in front of the ingress")
LOGS_REQUESTS = Feature("0.4.0", Scope.CONCERNED, "the log of requests")
EXTENDS_ACME = Feature("0.4.0", Scope.VOTERS, "DNS-01 or an external account binding")
OPENS_CHANNELS = Feature("0.4.0", Scope.CONCERNED, "'app exec', 'app cp', 'app forward' or 'app stop -t'")
RUNS_ONE_OFFS = Feature("0.4.0", Scope.ALL, "a one-off container, or scaling a service without replicas")
HAS_BACKUP_POLICIES = Feature("0.5.0", Scope.ALL, "a setting of backups other than --keep N and --max-pause")
UNDOES_RESTORES = Feature("0.5.0", Scope.ALL, "undoing the restore of a local volume, or 'app rollback --data'")
ENCRYPTS_FILES = Feature("0.5.0", Scope.ALL, "encrypting private files")
OUTLASTS_STALLS = Feature("0.5.0", Scope.ALL, "keeping units through a stall, or without a quorum")
TENDS_STORAGE = Feature("0.5.0", Scope.ALL, "'storage configure', 'volume repair', or a storage with aes256k keys")
LIMITS_RELEASES = Feature("0.5.0", Scope.VOTERS, "setting the number of releases to keep")
LOGS_IN_BY_PATH = Feature("0.5.0", Scope.ALL, "a login for a path of a registry")
CLONES_APPLICATIONS = Feature("0.5.0", Scope.ALL, "a clone of an application")
DEPLOYS_TO_CLONES = Feature("0.6.0", Scope.ALL, "'app deploy --clone'")
COMPARES_RELEASES = Feature("0.6.0", Scope.ALL, "'app update --compare'")
CONVERTS_PATHS = Feature("0.6.0", Scope.ALL, "turning a host path into a volume")
STORES_CHOICES = Feature("0.6.0", Scope.ALL, "an option that is stored with an application, such as --route")
JUDGES_STALLS = Feature("0.6.0", Scope.VOTERS, "setting or ending the grace period of a stalled machine")
RELEASES_CONTAINERS = Feature("0.6.0", Scope.CONCERNED, "moving containers off a machine whose engine is down")
STEERS_VISITORS = Feature("0.6.0", Scope.ALL, "--floating-provider, or DNS records that follow the ingress")
HAS_MAINTENANCE = Feature("0.6.0", Scope.ALL, "a maintenance window")
BACKS_UP_ITSELF = Feature("0.6.0", Scope.ALL, "'cluster backup' or 'cluster rebuild'")
APPLIES_SETTINGS = Feature("0.6.0", Scope.VOTERS, "'cluster apply'")
BACKS_UP_ONE_MOMENT = Feature("0.6.0", Scope.ALL, "backing up replicated volumes from one moment")
RAISES_LIMITS = Feature("0.6.0", Scope.ALL, "keeping more than 1,000 secrets or 2,000 images")
REPORTS_OUTAGES = Feature("0.7.0", Scope.VOTERS, "a heartbeat, or a notification about every kind of problem")
REMEMBERS_CHOICES = Feature("0.7.0", Scope.VOTERS, "remembering the routes of a removed application")
NESTS_PATHS = Feature("0.7.0", Scope.ALL, "turning nested host paths into one volume")
SERVES_METRICS = Feature("0.7.0", Scope.ALL, "the metrics listener")
REPORTS_RISKS = Feature("0.8.0", Scope.VOTERS, "a notification about the new kinds of problems of this version")
RETIRES_MACHINES = Feature("0.8.0", Scope.ALL, "'machine retire'")
JUDGES_UPDATES = Feature("0.8.0", Scope.ALL, "judging an update by what still works")
KNOWS_SITES = Feature("0.8.0", Scope.ALL, "spreading votes, data and traffic by site")
DESCRIBES_SYSTEM = Feature("0.8.0", Scope.ALL, "finding the paths that a machine keeps in memory")
RELEASES_BRAKE = Feature("0.8.0", Scope.VOTERS, "releasing the brake")
ROLLS_BACK_SYSTEMS = Feature("0.8.0", Scope.CONCERNED, "'release rollback'")
HOLDS_MANY_APPS = Feature(
    "0.8.0", Scope.ALL, "keeping more than 1,000 applications, 5,000 secrets, or 10,000 routes or images"
)
MARKS_PARTIAL_RESTORES = Feature("0.8.0", Scope.ALL, "refusing to start a partly restored application")
STARTS_FIRST = Feature("0.9.0", Scope.ALL, "starting a service's new container before the old one stops")
WEIGHS_EVIDENCE = Feature("0.9.0", Scope.ALL, "'machine updates --now' or 'machine reboot --force'")
HAS_PREVIEWS = Feature("0.9.0", Scope.ALL, "a preview, or a grant for previews")
JUDGES_REPLACEMENTS = Feature("0.10.0", Scope.VOTERS, "'app deploy --ignore-obstacles' or 'app restart --stop-first'")
FOLLOWS_BRANCHES = Feature("0.10.0", Scope.VOTERS, "a preview with the ports and paths of its branch")
ASKS_IMAGES_FOR_PORTS = Feature("0.11.0", Scope.VOTERS, "a preview on the port that its image exposes")
EMPTIES_VOLUMES = Feature("0.11.0", Scope.ALL, "a restore with --in-place")
REPEATS_JOBS = Feature("0.11.0", Scope.VOTERS, "running an unchanged job for a service that starts empty")
FETCHES_FILES = Feature("0.11.0", Scope.CONCERNED, "'volume fetch'")
KEEPS_STANDBY = Feature("0.11.0", Scope.VOTERS, "a second server without a vote")
ADDS_SUBNETS = Feature("0.11.0", Scope.ALL, "running more than 126 Compose containers on a machine")
LISTS_NEWER_SETTINGS = Feature("0.11.0", Scope.VOTERS, "naming the units that a downgrade would stop")
#: The table above; ``docs/reference/features.md`` is generated from it.
FEATURES = tuple(value for value in list(globals().values()) if isinstance(value, Feature))


def lacking(feature: Feature, machines: Iterable[MachineRecord], concerned: Collection[str] = ()) -> list[str]:
    """The names of the machines that keep a feature off.  ``concerned``: the names of those that would do the work."""
    needs_voters = feature.scope in (Scope.VOTERS, Scope.VOTERS_AND_CONCERNED)
    return sorted(
        machine.name
        for machine in machines
        if feature.scope is Scope.ALL or machine.name in concerned or (needs_voters and machine.role != "agent")
        if is_older(machine.argosy, feature)
    )


def require(feature: Feature, machines: Iterable[MachineRecord], concerned: Collection[str] = ()) -> None:
    """Raise :class:`Failed` while a feature is off."""
    if older := lacking(feature, machines, concerned):
        raise Failed(refusal(feature, older))


def refusal(feature: Feature, older: Sequence[str]) -> str:
    """Why a feature is off, and what to upgrade."""
    names = ", ".join(older[:NAMED_MAX]) + (f" and {len(older) - NAMED_MAX} more" if len(older) > NAMED_MAX else "")
    return f"{feature.what} needs Argosy {feature} on {feature.scope.value}; upgrade {names}"


def is_older(version: str, than: str) -> bool:
    """Compare by numbers: 0.9.0 is older than 0.10.0."""
    return [int(part) for part in version.split(".")] < [int(part) for part in than.split(".")]


def sort_key(version: str) -> tuple[list[int], str]:
    """Return a key that orders versions by their numbers.  It accepts any text, such as the name of a release."""
    return [int(number) for number in re.findall(r"[0-9]+", version)], version


def version_of(record: bytes) -> str:
    """The version in the record of a machine."""
    return str(json.loads(record).get("argosy", UNNAMED))


def older_voters(records: Iterable[bytes], than: str) -> list[str]:
    """The names of the machines, other than agents, that have an older version, even if they are off."""
    machines = [json.loads(record) for record in records]
    return sorted(
        machine["name"]
        for machine in machines
        if machine["role"] != "agent" and is_older(machine.get("argosy", UNNAMED), than)
    )
