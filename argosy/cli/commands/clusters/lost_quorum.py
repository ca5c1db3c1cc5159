"""The dialogue of ``argosy cluster recover``: what it has found, what the administrator confirms, and what is next."""

from __future__ import annotations

import sys
import time
from dataclasses import asdict

import click

from argosy.drivers.ceph.servers.last_copy import LastCopy
from argosy.host.recovery.survivor import Survivor
from argosy_core.rules.rebuild.records import CONFIRMATION
from argosy_core.rules.storage.staleness import LEFT_BEHIND
from argosy_core.rules.troubles.report import some
from argosy_core.rules.wording import counted
from kernel.errors import Failed

from ...output import show
from ...output.countdown import wait_for_cancel
from ...output.show import Answer
from ...session import FAILED, USAGE, die, warn

_DAY_S = 86_400
#: Seconds by which the last check of a store that keeps up may precede the last contact.
_CHECK_LAG_S = 10
_FROM_BACKUPS = "restore the backups on new machines, with 'argosy cluster rebuild' or 'argosy app restore'"
_STAY_OFF = (
    "the lost machines must stay off the network for good: if a majority of them returns, it has a quorum, and runs a "
    "second copy of every application, with your providers' tokens"
)


def recover(survivor: Survivor, uses_last_copy: bool, is_confirmed: bool, yes: bool = False) -> Answer:
    """Make all checks, and only then recover the store and the storage."""
    copy = survivor.last_copy() if uses_last_copy else None
    survivor.require_loss(may_continue=uses_last_copy or is_confirmed)
    if copy is not None or is_confirmed:
        for machine in survivor.require_silence():
            warn(show.cell(f"a machine is on at {machine.address}; make sure that it is not the old {machine.name}"))
    if survivor.pending_recovery is not None and survivor.lost_volumes:
        warn(show.cell(f"the lost machines have the only copy of {', '.join(survivor.lost_volumes)}"))
    if survivor.pending_recovery is not None:
        _advise(survivor)
    if copy is not None:
        _examine(survivor, copy)
        _confirm(is_confirmed)
        survivor.require_silence()  # A machine may have finished booting in the meantime.
        is_confirmed = True
    else:
        _warn_of_consequences(survivor, is_confirmed)
        _warn_of_losses(survivor, yes)
    recovered = survivor.recover(is_confirmed)
    lines = ["The store needs no further recovery.  Start the host."]
    if recovered.aside:
        lines = [
            f"{recovered.keys} keys at revision {recovered.revision} (before: {recovered.was}); "
            f"the old state is in {recovered.aside}.  Start the host, then let others join."
        ]
    saved = _recover_storage(copy) if copy is not None else ""
    if saved:
        lines.append(f"The storage's old monitor database is in {saved}.")
        lines.append("The volumes now have only one copy: add two machines with 'argosy machine add --storage'.")
    return Answer(asdict(recovered) | {"storage_aside": saved}, *lines)


def _advise(survivor: Survivor) -> None:
    if survivor.predecessor:
        warn(
            "while this standby's host is running, 'argosy cluster takeover' does all steps at once: it also restores "
            "the lost volumes from their copies, and starts the applications"
        )
    if surviving := survivor.surviving_volumes:
        applications = {volume.partition(".")[0] for volume in surviving}
        restores = ", ".join(
            f"'argosy volume restore {volume} --machine {survivor.name}'"
            for volume in survivor.lost_volumes
            if volume.partition(".")[0] in applications
        )
        warn(
            show.cell(
                f"these volumes have survived: {', '.join(surviving)}. 'argosy app restore' would return them to the "
                f"backup too. To keep their newer data, restore only the lost ones: {restores}"
            )
        )


def _warn_of_consequences(survivor: Survivor, is_confirmed: bool) -> None:
    if survivor.is_storage_stranded:
        warn(
            "the replicated volumes will stay unavailable. Either repeat this command with --last-copy, to continue "
            f"with the copy on {survivor.name}, or {_FROM_BACKUPS}. Keep all data directories until then"
        )
    if survivor.predecessor:
        warn(
            show.cell(
                f"{survivor.predecessor} will stop all its units as soon as it reaches {survivor.name}, even if it is "
                "serving visitors now. If only the link between them is broken, repair that instead"
            )
        )
    if is_confirmed:
        warn(_STAY_OFF)
    else:
        warn(
            "earlier backups will not expire, a provider's floating address and DNS records will not move, and no "
            f"heartbeat will be sent, until you repeat this command with {CONFIRMATION}"
        )


def _warn_of_losses(survivor: Survivor, yes: bool) -> None:
    """Say how old the survivor's store and the backups of lost volumes are. A person at a terminal can still cancel."""
    recovery = survivor.pending_recovery
    if recovery is None:
        return
    contact = recovery.last_contact
    _show_contact(survivor.name, contact)
    complete_at = recovery.inherited_until
    warn(f"its store was last known to be complete: {_moment(complete_at) if complete_at else 'unknown'}")
    has_lagged = 0 < complete_at < contact - _CHECK_LAG_S
    if has_lagged:
        warn(
            f"{survivor.name} had fallen behind {show.age(contact - complete_at)} before its last contact, as with a "
            "full disk, and may lack every deployment, secret and key since then. A backup of the cluster may be newer"
        )
    days = int((time.time() - contact) / _DAY_S) if contact else 0
    if days >= 1:
        warn(
            f"{survivor.name} has been out of contact for {counted(days, 'day')}, and lacks every "
            "deployment, secret and key since then. If the cluster ran for longer, use another survivor or a backup"
        )
    if survivor.lost_volumes:
        _show_backups(survivor)
        warn("the lost volumes can return only from backups, without anything that was written after those")
    if (has_lagged or days >= 1 or survivor.lost_volumes) and not yes and show.is_for_person():
        wait_for_cancel("recovering", "nothing was changed")


def _show_contact(name: str, contact: float) -> None:
    warn(f"last contact of {name} with the others: {_moment(contact) if contact else 'unknown'}")


def _examine(survivor: Survivor, copy: LastCopy) -> None:
    """Show the findings, and exit if the copy cannot be used."""
    warn(f"lost members of the storage: {', '.join(member.name for member in survivor.other_members)}")
    warn(f"replicated volumes: {some(survivor.volumes) or 'none'}")
    _show_contact(survivor.name, survivor.last_contact)
    _show_backups(survivor)
    try:
        problem = LEFT_BEHIND if survivor.was_left_behind else copy.examine(_show_progress)
    except Failed as error:
        die(f"nothing was changed, because the copy on {survivor.name} cannot be read: {error}", FAILED)
    if problem:
        die(
            f"nothing was changed, because {survivor.name} has no usable copy: {problem}. Bring back another member "
            f"of the storage, or {_FROM_BACKUPS}",
            FAILED,
        )
    warn(
        f"Ceph knows of no write that this copy lacks. But {survivor.name} cannot know whether the others went on "
        "without it: any writes after its last contact are lost"
    )


def _show_backups(survivor: Survivor) -> None:
    warn("looking for backups")
    backups = survivor.backups()
    for backup in backups.latest:
        line = f"latest backup of {backup.subject}: {backup.snapshot[:8]} in {backup.repository}"
        line += f", with data of {_moment(backup.data_time)}"
        if 0 < survivor.last_contact < backup.data_time:
            line += "; it is NEWER than the last contact"
        elif 0 < survivor.last_contact < backup.time:
            line += "; it ended after the last contact, so the others went on without this machine"
        warn(show.cell(line))
    for repository, reason in backups.unreadable.items():
        warn(show.cell(f"{repository} may have newer backups, but cannot be read: {reason}"))
    if not backups.latest and not backups.unreadable:
        warn(f"{survivor.name} knows of no backups")


def _moment(moment: float) -> str:
    return f"{show.stamp(moment)} ({show.age(max(0.0, time.time() - moment))} ago)"


def _show_progress(done: int, total: int) -> None:
    if sys.stderr.isatty():
        click.echo(f"\rchecking the copy: {done} of {total} placement groups", err=True, nl=done == total)


def _confirm(is_confirmed: bool) -> None:
    warn(f"this cannot be undone, and {_STAY_OFF}")
    if is_confirmed:
        return
    if not sys.stdin.isatty():
        die(f"nothing was changed; to confirm that the lost machines are off for good, add {CONFIRMATION}", USAGE)
    if not click.confirm("Are the lost machines off for good?", err=True):
        die("nothing was changed", FAILED)


def _recover_storage(copy: LastCopy) -> str:
    warn("removing the lost members from the storage; if this is interrupted, repeat the command")
    try:
        return str(copy.recover())
    except (Failed, OSError) as error:
        die(f"the storage is not recovered yet: {error}. Fix the cause, and repeat this command", FAILED)
