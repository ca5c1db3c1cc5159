"""Describes machines that stay without their updates, and the way back from a bad one.

This includes an automatic reboot that has waited too long for work.
"""

from __future__ import annotations

import math
import re
import shlex
from collections.abc import Collection, Iterable, Mapping

from ...records import Orders, ReleaseRollout
from ...records.way_back import WayBack
from ...updates.policy import DAY_S, Policy, window
from ..report import some
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: Seconds without progress for :func:`overdue_at`: while updates are allowed, and whatever the windows are.
_STALLED_S = 6 * 3600.0
_STALLED_S_MAX = 35 * DAY_S
#: The age in days at which a system image is reported.
IMAGE_DAYS_MAX = 60
#: How machines that boot the system image get their updates.
IMAGE_REMEDY = "Let a weekly CI job run examples/os/update-image.py, which builds and rolls out a release. To get it"
_DETAILS = argosy("machine", "updates")
#: Each version of such a package adds a kernel beside the installed ones.
_KERNEL_METAPACKAGE = re.compile(r"linux-image-(?!unsigned-)[a-z]")


def overdue_at(since: float, policy: Policy) -> float:
    """Return when updates that last advanced at ``since`` have missed a whole window, or six hours of one."""
    if not policy.windows:
        return since + _STALLED_S
    end = min(period.opens(since) + min(period.length, _STALLED_S) for period in map(window, policy.windows))
    return since + _STALLED_S if end == math.inf else min(end, since + _STALLED_S_MAX)


def failing(cluster: str, problems: Mapping[str, str]) -> Trouble:
    """The search for updates fails.  ``problems`` has the error of each machine."""
    return _trouble(
        Kind.UPDATES_FAILING,
        name=cluster,
        summary="machines cannot check for updates",
        reason=some(f"{machine}: {problem}" for machine, problem in problems.items()),
        alert_reason=f"the check fails on {some(problems)}",  # The URL of a mirror may contain a token.
        remedy="Repair apt on those machines. They check again within 15 minutes; to see the result",
        fix=_DETAILS,
    )


def skipped(package: str, reasons: Mapping[str, str]) -> Trouble:
    """A package is left at its old version.  ``reasons`` has the cause on each machine."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "skipped",
        package,
        name=package,
        summary=f"the update of {package} is skipped",
        reason=some(f"{machine}: {reason}" for machine, reason in reasons.items()),
        remedy="Install it by hand, on one machine at a time, and answer apt's questions",
        fix=shlex.join(("apt-get", "install", "--only-upgrade", "--", package)),
        fix_on=some(reasons),
    )


def not_restarted(machine: str, programs: Collection[str], obstacle: str) -> Trouble:
    """Updates are installed, and no round will make them take effect."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "restart",
        machine,
        name=machine,
        subject=Subject.MACHINE,
        summary=f"{machine} still runs the old files of {some(programs)}",
        reason=obstacle,
        remedy="Allow such reboots with 'argosy machine updates --window', or reboot it at a quiet time",
        fix=argosy("machine", "reboot", machine),
    )


def late(cluster: str, missing: Iterable[str], progress: str) -> Trouble:
    """Machines lack an update after the first window that follows its soak. ``progress`` is that of the round."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "round",
        name=cluster,
        summary="security updates are overdue",
        reason="; ".join(filter(None, (some(missing), progress))),
        remedy="Remove what the round is waiting for, or run 'argosy machine updates --now'. "
        "To see the windows and the blockers",
        fix=argosy("release", "policy"),
    )


def skipped_machine(machine: str, failure: str) -> Trouble:
    """A round has left a machine out, because one of its services might not start again."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "stuck",
        machine,
        name=machine,
        subject=Subject.MACHINE,
        summary=f"the security updates of {machine} are skipped",
        reason=f"a service still runs there, but cannot move, even without the update: {failure}",
        remedy="Repair the service. To update and reboot the machine anyway, which may leave the service down",
        fix=argosy("machine", "reboot", "--force", machine),
    )


def way_back(machines: str, previous: WayBack | None) -> str:
    """Return sentences that say how to undo the update of these machines."""
    if previous is None:
        return ""
    text = ""
    hold = ("apt-mark", "hold", *sorted(previous.available | previous.lost))
    if previous.available:
        install = ("apt-get", "install", "--allow-downgrades", *map("=".join, previous.available.items()))
        text += f"To go back, run this on {machines}, and its second half on all others: "
        text += f"{shlex.join(install)} && {shlex.join(hold)} . "
    elif previous.lost:
        text += f"To keep the update away, run this on all machines: {shlex.join(hold)} . "
    if previous.lost:
        lost = ", ".join(map("=".join, previous.lost.items()))
        text += f"apt no longer has {lost}; look in /var/cache/apt/archives, or in your distribution's archive. "
    if any(map(_KERNEL_METAPACKAGE.match, previous.available | previous.lost)):
        text += (
            "An older metapackage leaves the new kernel as the default: start the previous kernel from the boot menu "
        )
        text += "if the new one runs, and remove the new one's linux-image package. "
    return text


def halted_rollout(cluster: str, channel: str, rollout: ReleaseRollout, reason: str) -> Trouble:
    """No further machine gets a system release."""
    remedy = "Roll out a corrected release. If this one is good, continue"
    fix = _release("resume", channel)
    if rollout.state == "running":  # Its failures have stopped it, and only a stored halt can be resumed.
        fix = f"{_release('halt', channel)} && {fix}"
    return _trouble(
        Kind.ROLLOUT_HALTED,
        channel,
        name=cluster,
        summary=f"the rollout of system release {rollout.version} has halted",
        reason=reason,
        remedy=remedy,
        fix=fix,
        details=_release("status", channel),
    )


def blocked_rollout(cluster: str, channel: str, rollout: ReleaseRollout, reasons: Mapping[str, str]) -> Trouble:
    """Machines do not get a system release.  ``reasons`` says what each is waiting for."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "release",
        channel,
        name=cluster,
        summary=f"the rollout of system release {rollout.version} is blocked",
        reason=some(f"{machine}: {reason}" for machine, reason in reasons.items()),
        remedy="Remove what the machines are waiting for. To see the windows and the blockers",
        fix=argosy("release", "policy"),
        details=_release("status", channel),
    )


def old_image(cluster: str, channel: str, rollout: ReleaseRollout) -> Trouble:
    """Nobody has rolled out a newer system image for a long time."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "image",
        channel,
        name=cluster,
        summary=f"system release {rollout.version} is more than {IMAGE_DAYS_MAX} days old",
        reason="machines that boot the system image get security updates only with a new release",
        remedy=IMAGE_REMEDY,
        fix=argosy("examples"),
        details=_release("status", channel),
    )


def old_packages(cluster: str, machines: Collection[str]) -> Trouble:
    """Even the newest package in the image of these machines is old, whenever that image was built."""
    return _trouble(
        Kind.UPDATES_OVERDUE,
        "image-packages",
        name=cluster,
        summary=f"the packages in the system image of {some(machines)} are more than {IMAGE_DAYS_MAX} days old",
        reason="no newer image has been rolled out, or it was built from an outdated mirror",
        remedy=IMAGE_REMEDY,
        fix=argosy("examples"),
        details=argosy("release", "status"),
    )


def _release(command: str, channel: str) -> str:
    return argosy("release", command, "--channel", channel)


def _trouble(
    kind: Kind,
    *names: str,
    name: str,
    summary: str,
    reason: str,
    remedy: str,
    fix: str,
    subject: Subject = Subject.CLUSTER,
    fix_on: str = "",
    details: str = _DETAILS,
    alert_reason: str = "",
) -> Trouble:
    return Trouble(
        id=id_of(kind, *names),
        kind=kind,
        severity=Severity.WARNING,
        subject=subject,
        name=name,
        summary=summary,
        reason=reason,
        remedy=remedy,
        fix=fix,
        fix_on=fix_on,
        details=details,
        alert_reason=alert_reason,
    )


#: Seconds after which a waiting reboot is reported, unless its window ends first.
POSTPONED_S = 6 * 3600.0


def postponed(name: str, orders: Orders, now: float) -> Trouble | None:
    """Return the trouble of the machine with this name, if its reboot is late because of work."""
    request = orders.request
    if request is None:
        return None
    work = orders.clearance.work if orders.clearance is not None else ""
    if work and now - request.since >= POSTPONED_S:
        reason = f"it has been due for more than {POSTPONED_S / 3600:g} hours, and is waiting for {work}"
    elif request.missed_window_for:
        reason = f"its window ended while it was waiting for {request.missed_window_for}"
    else:
        return None
    status = (
        argosy("machine", "updates") if request.round else argosy("release", "status", "--channel", request.channel)
    )
    return Trouble(
        id=id_of(Kind.UPDATES_OVERDUE, "postponed", name),
        kind=Kind.UPDATES_OVERDUE,
        severity=Severity.WARNING,
        subject=Subject.MACHINE,
        name=name,
        summary=f"the automatic reboot of {name} is postponed",
        reason=reason,
        remedy="Stop the work if it hangs, or set a window at another time. To see what the machine is waiting for now",
        fix=status,
        details=status,
    )
