"""The tables of what ``argosy doctor`` finds besides the problems of ``kinds.py``: failures, and advice.

A row is named after the beginning of its findings' ids.  It is all that they need to be ranked by what it would cost
to ignore them, and to reach ``docs/reference/problems.md``.
"""

from __future__ import annotations

from enum import IntEnum, auto
from typing import NamedTuple

from .trouble import Kind


class Cost(IntEnum):
    """What is at stake, the worst first."""

    #: Something does not work.
    BROKEN = auto()
    #: Something has failed, or is about to.
    FAILING = auto()
    #: No backup can be made, so this precedes the advice to make one.
    NO_BACKUP_POSSIBLE = auto()
    LOST_DATA = auto()
    INTRUSION = auto()
    #: The data survives, but the cluster would have to be set up again by hand.
    LOST_CLUSTER = auto()
    #: The loss of one machine takes a site down.
    OUTAGE = auto()
    #: An outage lasts until somebody happens to look.
    UNNOTICED_OUTAGE = auto()
    #: One faulty service does more harm than it need.
    UNGUARDED_SERVICE = auto()
    #: A precaution has been taken, but never tested.
    UNTESTED = auto()
    #: Everything works, but more slowly than it could.
    SLOW = auto()
    #: The finding has no row, perhaps because only a newer host knows it.
    UNKNOWN = auto()


class Advice(NamedTuple):
    """A risk that the owner of a cluster may choose to take."""

    cost: Cost
    #: When it is given, in Markdown for the manual.  Links are relative to ``docs/reference/``.
    when: str


ADVICE = {
    "no-backup-password": Advice(Cost.NO_BACKUP_POSSIBLE, "Backups have no password yet."),
    "invisible-password": Advice(Cost.LOST_DATA, "The password of backups has invisible characters."),
    "in-memory": Advice(Cost.LOST_DATA, "A reboot would erase a host path or a repository."),
    "no-backup": Advice(Cost.LOST_DATA, "A volume or a host path has no scheduled backup."),
    "left-copy": Advice(Cost.LOST_DATA, "A machine has a volume's data from before a restore on another machine."),
    "unsafe-backup": Advice(Cost.LOST_DATA, "A backup is set up to read files while they change."),
    "short-history": Advice(Cost.LOST_DATA, "The number of kept backups cuts their history below a week."),
    "open-database": Advice(Cost.INTRUSION, "A database's port is published on all addresses."),
    "open-keys": Advice(Cost.INTRUSION, "Other machines can use the key-value API without credentials."),
    "no-security-updates": Advice(Cost.INTRUSION, "Security updates are not installed automatically."),
    "reboot-required": Advice(Cost.INTRUSION, "Installed updates wait for a reboot."),
    "no-cluster-backup": Advice(Cost.LOST_CLUSTER, "The cluster's settings and secrets have no scheduled backup."),
    "recovery-key": Advice(Cost.LOST_CLUSTER, "The key that opens the cluster's backups has not been saved."),
    "quorum-margin": Advice(
        Cost.OUTAGE, "The cluster has fewer than three voters. If a voter or a link has failed, this is a failure."
    ),
    "no-standby": Advice(Cost.OUTAGE, "The server that has taken over is the only member of the cluster."),
    "no-storage": Advice(Cost.OUTAGE, "Applications have data, and replicated storage is not enabled."),
    "not-replicated": Advice(Cost.OUTAGE, "An application's volume is neither replicated nor explicitly local."),
    "standby-behind": Advice(
        Cost.OUTAGE, "[A standby's copy](backups.md#copies-on-a-standby) has been missing or outdated for an hour."
    ),
    "obstacle": Advice(Cost.OUTAGE, "An application has [an obstacle](faults.md#what-still-depends-on-one-machine)."),
    "standby-image": Advice(Cost.OUTAGE, "The standby of the only voter cannot get an image that a takeover needs."),
    "site-labels": Advice(Cost.OUTAGE, "Machines that are far apart do not have different site labels."),
    "tailscale": Advice(
        Cost.OUTAGE, "The private network's addresses collide with Tailscale's. If a problem is critical, so is this."
    ),
    "updates-uncoordinated": Advice(Cost.OUTAGE, "Several machines may install updates at the same time."),
    "no-notifications": Advice(Cost.UNNOTICED_OUTAGE, "Nobody gets alerts."),
    "no-heartbeat": Advice(Cost.UNNOTICED_OUTAGE, "No monitor gets the cluster's heartbeat."),
    "stops-first": Advice(Cost.UNGUARDED_SERVICE, "A release stops the old container before it starts the new one."),
    "no-restart": Advice(Cost.UNGUARDED_SERVICE, "A service has no restart policy."),
    "no-health-check": Advice(Cost.UNGUARDED_SERVICE, "A service has neither a health check nor a watchdog."),
    "weak-health-check": Advice(Cost.UNGUARDED_SERVICE, "A health check can pass while its service does not work."),
    "no-healing": Advice(Cost.UNGUARDED_SERVICE, "Nothing replaces a service that is unhealthy."),
    "slow-check": Advice(Cost.UNGUARDED_SERVICE, "A health check passes, but takes longer than its timeout."),
    "fails-closed": Advice(Cost.UNGUARDED_SERVICE, "A route refuses visitors, although its unhealthy unit runs."),
    "no-memory-limit": Advice(Cost.UNGUARDED_SERVICE, "Services can take the memory of the replicated storage."),
    "low-memory-limit": Advice(Cost.UNGUARDED_SERVICE, "A memory limit is below a size in the service's settings."),
    "engine-setting": Advice(Cost.UNTESTED, "[A setting of Docker](docker.md) does not work as under Compose."),
    "unverified-backups": Advice(Cost.UNTESTED, "An application's backups are not verified regularly."),
    "distributions": Advice(Cost.UNTESTED, "Machines of one distribution have different kernels or Docker versions."),
    "far-from-data": Advice(Cost.SLOW, "A service runs far from its application's data."),
    "far-from-storage": Advice(Cost.SLOW, "A replicated volume is used far from the storage."),
    "unused-sites": Advice(Cost.SLOW, "Services do not make use of the sites."),
    "many-standbys": Advice(Cost.SLOW, "So many machines are standbys that they slow the leader down."),
    "ingress-everywhere": Advice(Cost.SLOW, "The ingress runs on every machine of a large cluster."),
    "storage/default": Advice(Cost.SLOW, "New replicated volumes wait for replication at every write."),
    "uneven": Advice(Cost.SLOW, "The units are spread very unevenly."),
}
#: Accepting this id accepts all advice that needs more servers, for as long as the cluster has one.
ONE_SERVER = "one-server"

#: What has failed, or is about to, and sends no notification.  The value says when it is reported.
FAILURES = {
    "unreachable": "No host answers, or a machine does not answer another.",
    "private-network": "A step of `network check` fails.",
    "clock": "A machine's clock differs from the others.",
    "closed-ingress": "An ingress listens, but cannot be reached from your computer.",
    "no-ingress": "Units have routes, and the ingress is not enabled.",
    "coalescing": "The proxy behind a `tls:` route can receive the requests of other routes.",
    "authority": "The cluster's CA certificate has not been renewed.",
    "context": "Your access has expired, or expires soon.",
    "void-grant": "A grant is older than the snapshot from which the cluster was restored.",
    "versions": "Machines have different versions of Argosy.",
    "systems": "Machines run different system images.",
    "program": "A machine has an unsupported version of [a program](programs.md).",
    "limit": "The cluster is close to [a limit](limits.md).",
    "rebuild": "A rebuild of the cluster is not finished.",
    "image-gone": "No machine stores an image that a unit needs.",
    "stopped": "A service of a live release is stopped or missing.",
    "maintenance": "A maintenance window has been open for an hour.",
    "update": "An automatic update of an application was not applied.",
    "update-search": "The search for an application's new images has failed.",
    "shared-database": "Two applications run database servers on one data directory.",
    "shared-names": "Several applications have the same name in one network.",
    "stale-path": "A host path has changed since it was copied into a volume.",
    "old-containers": "Old Compose containers have returned, or would return at a reboot.",
    "notification": "Notifications do not reach a target.",
}

_COSTS = dict.fromkeys((*Kind, *FAILURES), Cost.FAILING) | {name: row.cost for name, row in ADVICE.items()}


def row_of(problem_id: str) -> str:
    """Return the name of a finding's row, which is the first part of its id, or the first two."""
    parts = problem_id.split("/", 2)
    longer = "/".join(parts[:2])
    return longer if longer in _COSTS else parts[0]


def cost_of(problem_id: str, is_critical: bool) -> Cost:
    """Return what a problem costs."""
    return Cost.BROKEN if is_critical else _COSTS.get(row_of(problem_id), Cost.UNKNOWN)
