"""The precautions that a cluster with applications lacks for production.

A cluster may do without them on purpose, so they are no problems, and do not change the exit status of ``doctor``.
"""

from __future__ import annotations

from collections.abc import Iterable

from ..backups import passwords
from ..backups.volume_backups import PASSWORD
from .infrastructure.unpatched import IMAGE_REMEDY
from .report import Check, Problem, some
from .trouble import argosy, deploy_again

#: Explains the placeholder of the commands that schedule backups.
REPOSITORY = "REPOSITORY is outside the cluster, such as s3:https://HOST/BUCKET or a directory that all machines share"

NO_PASSWORD = Problem(
    check=Check.BACKUPS,
    id="no-backup-password",
    summary="backups have no password yet",
    reason="they are encrypted with it, so none can be made or restored without it",
    remedy="Write a password into a file outside the project, keep a copy in a safe place, and store it",
    fix=argosy("secret", "set", PASSWORD, "--file", "PASSWORD_FILE"),
)
NO_TARGET = Problem(
    check=Check.NOTIFICATIONS,
    id="no-notifications",
    summary="nobody gets alerts",
    reason="a site that is down, a lost machine or a failed backup would go unnoticed",
    remedy="Add a target such as a webhook, jsons://HOST/PATH or json:// without TLS, and test it "
    "('argosy notify add --help' shows others)",
    fix=f"{argosy('notify', 'add', 'URL')} && {argosy('notify', 'test')}",
)
NO_HEARTBEAT = Problem(
    check=Check.NOTIFICATIONS,
    id="no-heartbeat",
    summary="no monitor gets the cluster's heartbeat",
    reason="a cluster that is entirely down cannot send an alert",
    remedy="Give it the ping URL of an outside monitor, such as Healthchecks or Uptime Kuma",
    fix=argosy("notify", "heartbeat", "PING_URL"),
)


def invisible_password(password: str) -> Problem:
    """The stored password of backups has invisible characters.  The problem shows only those."""
    before, after = ("".join(f"\\{byte:03o}" for byte in text.encode()) for text in passwords.around(password))
    return Problem(
        check=Check.BACKUPS,
        id="invisible-password",
        summary=f"the password of backups has invisible characters ({passwords.about_invisible(password)})",
        reason="restic does not open the repositories with the password that you can see",
        remedy="Write the visible password into a new file, add it to each repository with "
        f"""RESTIC_PASSWORD="$(printf '{before}%s{after}' "$(cat PASSWORD_FILE)")" """
        "restic -r REPOSITORY key add --new-password-file PASSWORD_FILE, and then store it",
        fix=argosy("secret", "set", PASSWORD, "--file", "PASSWORD_FILE"),
    )


def no_cluster_backup(repository: str) -> Problem:
    """No timer backs the cluster up.  ``repository`` is one that may be suggested, or empty."""
    return Problem(
        check=Check.BACKUPS,
        id="no-cluster-backup",
        summary="the cluster's settings and secrets have no scheduled backup",
        reason="after the loss of all machines, 'argosy cluster rebuild' would have nothing to start from",
        remedy="Schedule one, in the same repository as the applications' backups",
        fix=argosy("cluster", "backup", repository or "REPOSITORY", "--every", "daily"),
    )


def no_storage(applications: Iterable[str], preparations: Iterable[str] = ()) -> Problem:
    """The cluster has enough machines for replicated storage, and applications that would need it.

    ``preparations`` are the commands that must precede ``storage enable``.
    """
    applications = tuple(applications)
    return Problem(
        check=Check.UNITS,
        id="no-storage",
        shared_by=applications,
        summary=f"the data of {some(applications)} is not replicated",
        reason="a service is down for as long as the machine with its volume is",
        remedy="Enable replicated storage, which needs 1 GB of memory on each machine; doctor then names the volumes",
        fix=" && ".join([*preparations, argosy("storage", "enable")]),
    )


def no_security_updates(machines: Iterable[str]) -> Problem:
    """Neither Argosy nor a timer of the distribution updates these machines."""
    return Problem(
        check=Check.VERSIONS,
        id="no-security-updates",
        summary=f"security updates are not installed automatically on {some(machines)}",
        reason="known vulnerabilities stay open until somebody updates by hand",
        remedy="A service that cannot fail over is down during a reboot, so first choose the hours with 'argosy "
        "machine updates --window'. Then let Argosy update and reboot one machine at a time",
        fix=argosy("machine", "updates", "enable"),
    )


def no_system_release(machines: Iterable[str]) -> Problem:
    """These machines boot the system image, and have never been given a release."""
    return Problem(
        check=Check.VERSIONS,
        id="no-security-updates/image",
        summary=f"no system release has been rolled out to {some(machines)}",
        reason="machines that boot the system image get security updates only with a new release",
        remedy=IMAGE_REMEDY,
        fix=argosy("examples"),
    )


def unverified_backups(application: str) -> Problem:
    """An application has scheduled backups, and nothing tests them."""
    return Problem(
        check=Check.BACKUPS,
        id=f"unverified-backups/{application}",
        app=application,
        summary=f"the backups of {application} are not verified regularly",
        reason="a backup from which the application cannot start would be noticed only when it is needed",
        remedy="Restore the latest one into a sealed clone every week",
        fix=argosy("app", "backup", application, "--verify", "weekly"),
    )


def no_restart(unit: str, application: str) -> Problem:
    """A running Compose service has no restart policy."""
    return Problem(
        check=Check.UNITS,
        id=f"no-restart/{unit}",
        app=application,
        summary=f"{unit} has no restart policy",
        reason="if it crashes, it stays down",
        remedy="Add 'restart: unless-stopped' to its Compose service",
        fix=deploy_again(application),
    )


def stops_first(application: str) -> Problem:
    """An application from an earlier version has a service that could start first."""
    return Problem(
        check=Check.UNITS,
        id=f"stops-first/{application}",
        app=application,
        summary=f"{application} stops each old container before it starts the new one",
        reason="visitors wait during every release, and a release that fails takes the site down",
        remedy="Start the new container first. If two versions must never run at once, choose --order stop-first",
        fix=argosy("app", "releases", application, "--order", "start-first"),
    )


def weak_check(unit: str, application: str, weakness: str) -> Problem:
    """A Compose service has a health check that passes while it cannot serve."""
    return Problem(
        check=Check.HEALTH_CHECKS,
        id=f"weak-health-check/{unit}",
        app=application,
        summary=f"{unit} has no reliable health check",
        reason=weakness,
        remedy="Replace the test with one that needs the same answer as a client",
        fix=deploy_again(application),
    )
