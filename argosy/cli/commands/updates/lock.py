"""Commands about the reboot lock."""

from __future__ import annotations

import socket
import time
from typing import Any

import click

from actors.operator.verbs import lock as lock_verbs

from ...output import show
from ...output.show import Answer, Table
from ...session import FAILED, TIMED_OUT, ClientSession, die
from ...usage.durations import Duration
from ...usage.help import Group
from .. import complete
from ..options import answers, group_option, lists, pass_session

#: Seconds between polls of a lock.
POLL_S = 0.2
machine_argument = click.argument("machine", default="", shell_complete=complete.machines)
_QUEUE_COLUMNS: show.Columns = [
    ("GROUP", "group"),
    ("POSITION", "position"),
    ("MACHINE", "machine"),
    ("WAITS", lambda row: show.age(row.get("since_s"))),
    ("REASON", "reason"),
]
_HISTORY_COLUMNS: show.Columns = [
    ("TIME", lambda row: show.stamp(row["time"])),
    ("GROUP", "group"),
    ("EVENT", "event"),
    ("MACHINE", "machine"),
    ("DETAIL", "detail"),
    ("BY", "by"),
]


@click.group(cls=Group)
def lock() -> None:
    """Manage the reboot lock, which limits concurrent reboots."""


@lock.command("status")
@group_option
@lists
@pass_session
def lock_status(session: ClientSession, group: str) -> Answer:
    """Show which machines hold the lock, and which wait."""
    rows = session.call(lock_verbs.STATUS(group=group))
    return Answer(rows, *(line for row in rows for line in _group_lines(row)))


def _group_lines(row: dict[str, Any]) -> list[str]:
    lines = [f"{row['group']}: {row['available']} of {row['max']} available"]
    for holder in row["holders"]:
        late = "  OVERDUE" if holder["overdue"] else ""
        lines.append(
            f"  held by {holder['machine']} for {show.age(holder['since_s'])} "
            f"(token {holder['token']}) {holder['reason']}{late}"
        )
    return lines + [f"  {position}. in the queue: {name}" for position, name in enumerate(row["queue"], 1)]


@lock.command("acquire")
@machine_argument
@group_option
@click.option("--reason", default="", help="A reason to show while the lock is held.")
@click.option("--wait", default=0.0, type=Duration(), help="How long to wait in the queue.")
@answers
@pass_session
def lock_acquire(session: ClientSession, machine: str, group: str, reason: str, wait: float) -> Answer:
    """Acquire the lock for a machine, by default this one.

    Exits with 1 if the lock is not free.
    """
    who = machine or socket.gethostname()
    answer = session.call(lock_verbs.ACQUIRE(group=group, machine=who, reason=reason, wait=wait), wait + 10)
    if answer["granted"]:
        return Answer(answer, f"granted, token {answer['token']}")
    held = ", ".join(answer.get("holders", []))
    why = answer.get("quorum") or (f"held by {held}" if held else "other machines wait for it")
    refusal = f"{why}; --wait SECONDS waits for it, 'argosy lock status' shows who holds it"
    return Answer(answer, status=FAILED, error=refusal)


@lock.command("wait")
@machine_argument
@group_option
@click.option("--wait", default=60.0, show_default=True, type=Duration(), help="The maximum time to wait.")
@pass_session
def lock_wait(session: ClientSession, machine: str, group: str, wait: float) -> None:
    """Wait until the lock is free, or until MACHINE has released it.

    Exits with 4 on a timeout.
    """
    until = time.monotonic() + wait
    while True:
        (row,) = session.call(lock_verbs.STATUS(group=group or "default"))
        is_held = machine in {holder["machine"] for holder in row["holders"]} if machine else row["available"] <= 0
        if not is_held and not row["stale"]:
            return
        if time.monotonic() >= until:
            state = f"{machine} still holds the lock" if machine else "every slot is still held"
            die(f"group {row['group']}: {state}", TIMED_OUT)
        time.sleep(min(POLL_S, max(0.0, until - time.monotonic())))


@lock.command("release")
@machine_argument
@group_option
@click.option("--token", default=0, help="The token that `lock acquire` printed.")
@click.option("--force", is_flag=True, help="Release the lock without its token.")
@answers
@pass_session
def lock_release(session: ClientSession, machine: str, group: str, token: int, force: bool) -> Answer:
    """Release the lock of a machine, by default this one."""
    who = machine or socket.gethostname()
    answer = session.call(lock_verbs.RELEASE(group=group, machine=who, token=token, force=force))
    return Answer(answer, "released" if answer["released"] else "was not held")


@lock.command("allow")
@click.argument("machine", shell_complete=complete.machines)
@answers
@pass_session
def lock_allow(session: ClientSession, machine: str) -> Answer:
    """Let a voter reboot although the cluster will have no quorum meanwhile.

    For one hour, the lock ignores that other voters cannot write or cannot reach each other. It still waits for voters
    that are down.
    """
    session.call(lock_verbs.ALLOW(machine=machine))
    return Answer({"allowed": True}, f"{machine} may reboot within the next hour")


@lock.command("set-max")
@click.argument("count", type=int)
@group_option
@answers
@pass_session
def lock_set_max(session: ClientSession, count: int, group: str) -> Answer:
    """Set how many machines may hold the lock at once; 0 for none."""
    answer = session.call(lock_verbs.SET_MAX(group=group, max=count))
    return Answer(answer, f"Old-Max: {answer['old_max']}\nMax: {answer['max']}")


@lock.command("queue")
@group_option
@lists
@pass_session
def lock_queue(session: ClientSession, group: str) -> Answer:
    """List the machines that are waiting for the lock, in order."""
    rows = [
        {"group": row["group"], "position": position, **entry}
        for row in session.call(lock_verbs.STATUS(group=group))
        for position, entry in enumerate(row["waiting"], 1)
    ]
    return Answer(rows, Table(rows, _QUEUE_COLUMNS))


@lock.command("history")
@group_option
@lists
@pass_session
def lock_history(session: ClientSession, group: str) -> Answer:
    """List the last fifty grants, releases and changes of a group."""
    rows = [
        {"group": row["group"], "time": entry["at_ms"] / 1000, **{k: v for k, v in entry.items() if k != "at_ms"}}
        for row in session.call(lock_verbs.STATUS(group=group))
        for entry in row["history"]
    ]
    return Answer(rows, Table(rows, _HISTORY_COLUMNS))
