"""The table of the kinds of problems.

A row is all that a kind needs to reach ``doctor``, the console, notifications, the gauge ``argosy_problems`` with its
alert rule, and ``docs/reference/problems.md``.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from .trouble import Kind

#: Seconds before an alarm about something that has already failed.
PROMPT_S = 10.0
#: Seconds before an alarm about something that a restart or a failover usually ends.
SETTLE_S = 30.0
#: Seconds before an alarm about a site that is down for no known cause, which may be a slow restart.
OUTAGE_S = 45.0
#: Seconds before an alarm about a level that may be only a peak.
LASTING_S = 300.0
#: Seconds before an alarm about updates, in which a machine tries again or finishes its step.
_RETRIED_S = 210.0


class Check(StrEnum):
    """What is checked, in the order of the report."""

    QUORUM = "quorum"
    MACHINES = "machines"
    DISKS = "disks"
    CLOCKS = "clocks"
    VERSIONS = "versions"
    CERTIFICATES = "certificates"
    NETWORK = "network"
    PRIVATE_NETWORK = "private-network"
    UNITS = "units"
    BACKUPS = "backups"
    HEALTH_CHECKS = "health-checks"
    NOTIFICATIONS = "notifications"


class Row(NamedTuple):
    """How one kind of problem is reported."""

    #: The check of ``doctor`` that lists it.  Released clients reject a report with a check that they do not know.
    check: Check
    #: What a title calls one problem, before the name of its subject, and what it calls several, after their number.
    nouns: tuple[str, str]
    #: When it is reported, in Markdown for the manual.  Links are relative to ``docs/reference/``.
    when: str
    #: Seconds that it must last before it raises an alarm.
    delay_s: float = PROMPT_S
    #: Why it sends no notification.  Every kind without such a reason sends one.
    exemption: str = ""


KINDS = {
    Kind.NO_QUORUM: Row(
        Check.QUORUM,
        ("lost quorum in", "lost quorums"),
        "A voter or a standby has had no leader for 4 s.",
        exemption="Nothing can be stored or sent without a quorum. The heartbeat stops instead, and "
        "the alert rule `ArgosyNoLeader` fires.",
    ),
    Kind.MACHINE_LOST: Row(
        Check.MACHINES,
        ("lost machine", "lost machines"),
        "A machine's lease expires. One that is rebooting is lost when its reboot lock is overdue or released.",
    ),
    Kind.DISK_FULL: Row(Check.DISKS, ("full disk on", "full disks"), "A machine reports a full disk."),
    Kind.DISK_LOW: Row(
        Check.DISKS, ("nearly full disk on", "nearly full disks"), "A disk is 90% full.", delay_s=LASTING_S
    ),
    Kind.MEMORY_LOW: Row(
        Check.MACHINES,
        ("lack of memory on", "machines short of memory"),
        "90% of a machine's memory is in use, not counting the cache.",
        delay_s=LASTING_S,
    ),
    Kind.STORE_FULL: Row(
        Check.DISKS,
        ("nearly full store in", "nearly full stores"),
        "The key-value store has reached 90% of its quota.",
        delay_s=SETTLE_S,
    ),
    Kind.MACHINE_PROBLEM: Row(
        Check.MACHINES,
        ("problem on", "problems on machines"),
        "A machine reports [another problem](hosts.md#problems-of-machines), or its retirement fails or makes no "
        "progress for 30 minutes.",
        delay_s=SETTLE_S,
    ),
    Kind.STORAGE: Row(
        Check.DISKS, ("storage problem in", "storage problems"), "Replicated storage is unhealthy, or 85% full."
    ),
    Kind.VOLUME_FULL: Row(
        Check.DISKS,
        ("nearly full volume", "nearly full volumes"),
        "A replicated volume is 90% full. Also for a day after [data kept by a "
        "restore](../guides/restoring.md#undoing-a-restore) was deleted to free space.",
    ),
    Kind.RELEASE_FAILED: Row(
        Check.UNITS,
        ("failed release of", "failed releases"),
        "A release or update fails. It clears when another one succeeds, or a day after the rollback. It is "
        "critical while [the old version fails too](../guides/failed-release.md#the-old-version-fails-too). Also "
        "while a release waits beyond its deadline for "
        "[a start that is at work](../concepts/release-rules.md#a-slow-start).",
    ),
    Kind.RESTART_LOOP: Row(
        Check.UNITS,
        ("restart loop of", "restart loops"),
        "Three consecutive runs each fail within five minutes, or all three end within a minute. It clears when a "
        "run lasts at least a minute, and twice as long as those runs.",
    ),
    Kind.UNIT_FAILED: Row(
        Check.UNITS,
        ("failed unit", "failed units"),
        "A unit fails, exits although it is not a job, has been waiting for a minute, or requires a unit that does "
        "not exist.",
    ),
    Kind.UNIT_UNPLACED: Row(
        Check.UNITS,
        ("no machine for", "units without a machine"),
        "A unit cannot be scheduled on any machine, or is waiting for a lost machine.",
        delay_s=SETTLE_S,
    ),
    Kind.UNIT_UNHEALTHY: Row(
        Check.UNITS,
        ("unhealthy unit", "unhealthy units"),
        "A unit's health check fails after its start period.",
        delay_s=SETTLE_S,
    ),
    Kind.ROUTE_DOWN: Row(
        Check.UNITS,
        ("routing problem of", "routing problems"),
        "A route has no healthy instance that an ingress can connect to, or answers only with server errors; "
        "a release or a job has kept an application down for 15 minutes; "
        "the ingress is not running anywhere; the floating IP address is not held "
        "by exactly one machine; or [that address or the DNS records](../guides/one-address.md) would not follow a "
        "failover.",
        delay_s=OUTAGE_S,
    ),
    Kind.SECRET_MISSING: Row(
        Check.UNITS,
        ("missing secret of", "units with missing secrets"),
        "A running unit could not start again, because "
        "[its secret was deleted](../guides/secrets.md#deleting-a-secret).",
    ),
    Kind.VOLUME_LEFT: Row(
        Check.UNITS,
        ("data left behind in", "volumes left behind"),
        "A unit has failed over without the data in [its image's volume](volumes.md#volumes-of-images). "
        "It clears when you use or forget the old copy. Also while a service's volume has data under "
        "[another host name](compose.md#host-names).",
    ),
    Kind.LATE_WRITES: Row(
        Check.BACKUPS,
        ("late writes on", "machines with late writes"),
        "A server has run, changed its volumes or made a backup after a takeover or a recovery replaced it. It "
        "stays until you accept it with `doctor --accept`, and returns if the server does so again.",
    ),
    Kind.BACKUP_FAILED: Row(
        Check.BACKUPS,
        ("failed backup of", "failed backups"),
        "A backup or its verification fails, or a backup is unsafe even though pausing is enabled. Also for a day "
        "after a release has gone on [without a safe backup](../guides/failed-release.md#local-volumes).",
    ),
    Kind.BACKUP_OVERDUE: Row(
        Check.BACKUPS,
        ("overdue backup of", "overdue backups"),
        "A scheduled backup is late by its interval, or by an hour if that is shorter, and is neither running nor "
        "failed. Its timer or its run may have been stopped. Daily backups get four more hours.",
    ),
    Kind.CERTIFICATE: Row(
        Check.CERTIFICATES,
        ("certificate problem of", "certificate problems"),
        "A certificate order or renewal fails, or a certificate that you added expires soon.",
    ),
    Kind.LOCK_OVERDUE: Row(
        Check.MACHINES,
        ("overdue reboot lock", "overdue reboot locks"),
        "A machine holds a reboot lock past its deadline.",
    ),
    Kind.REBOOTS_HALTED: Row(
        Check.MACHINES,
        ("halted reboots in", "halted rounds of reboots"),
        "A machine fails during a rolling reboot or a round of security updates.",
    ),
    Kind.ROLLOUT_HALTED: Row(
        Check.VERSIONS,
        ("halted system release in", "halted system releases"),
        "The [rollout of a system release](../advanced/updates.md#rollouts) has halted.",
    ),
    Kind.UPDATES_FAILING: Row(
        Check.VERSIONS,
        ("failing search for updates in", "failing searches for updates"),
        "A machine cannot check for security updates.",
        delay_s=_RETRIED_S,
    ),
    Kind.UPDATES_OVERDUE: Row(
        Check.VERSIONS,
        ("overdue update of", "overdue updates"),
        "A security update is skipped, or needs a reboot that no round will do. A machine lacks an update after the "
        "first window that follows its soak, or is skipped for a service that cannot move. A system release has not "
        "advanced for a whole window, or for six hours in which it was allowed to. An image cannot be pulled for a "
        "system release's drain. A system image's packages are 60 days old. An automatic reboot has waited for work "
        "until its window ended, or for six hours.",
        delay_s=_RETRIED_S,
    ),
    Kind.HEARTBEAT: Row(
        Check.NOTIFICATIONS,
        ("missing heartbeat of", "missing heartbeats"),
        "[The heartbeat](../guides/alerts.md#when-the-whole-cluster-is-down) fails or is withheld.",
        delay_s=LASTING_S,
    ),
}
#: The kinds that send notifications, with causes before their effects.
NOTIFIED = tuple(kind for kind in Kind if not KINDS[kind].exemption)
