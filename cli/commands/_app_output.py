"""What the ``argosy app`` commands print about a release: its plan, and its outcome once it has been followed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click
from msgspec import to_builtins

from fleet.apps.records import ROLLBACK_STOPPED

from ..apps import sites
from ..apps.progress import about_pull, follow
from ..output import show
from ..session import FAILED, ClientSession, die, print_json, warn

_PLAN_COLUMNS: show.Columns = [("UNIT", "unit"), ("CHANGE", "change"), ("MACHINE", "machine"), ("DETAIL", "reason")]


def describe_relapse(row: dict[str, Any]) -> str:
    """Say that the previous release fails too after a rollback, and what the user can do about it."""
    return f"the old release {row['live']} fails too ({row['relapse']}). {row['way_back']}"


def survival_lines(survival: dict[str, Any]) -> Iterator[str]:
    """Yield the lines that say whether an application survives the loss of a machine, after any obstacles to that."""
    is_checked = survival.get("is_capacity_checked")
    capacity = "the other machines have enough capacity" if is_checked else "spare capacity is not checked"
    reasons = "; ".join(survival["reasons"]) or capacity
    for obstacle in survival.get("obstacles", ()):  # Hosts before 0.6.0 do not send this key.
        yield f"obstacle: {show.cell(obstacle['reason'])}"
        yield f"  {show.cell(': '.join(filter(None, (obstacle['remedy'], obstacle['fix']))))}"
    yield show.cell(f"Survives the loss of any one machine: {survival['answer']} ({reasons})")


def show_plan(plan: dict[str, Any]) -> None:
    """Print a plan: its warnings and notes, a table of the units that change, their diffs, and a summary."""
    for warning in plan["warnings"]:
        warn(warning)
    changed = [row for row in plan["rows"] if row["change"] != "none"]
    for note in plan.get("notes", ()):
        click.echo(note)
    # An empty plan stays short in a pipe, because a script may compare its output.
    if plan.get("survival") and (changed or show.is_for_person()):
        for line in survival_lines(plan["survival"]):
            click.echo(line)
    if not changed:
        click.echo(f"nothing to change: {plan['app']} has release {plan['release']}")
        return
    show.table(changed, _PLAN_COLUMNS)
    for row in (row for row in changed if row["diff"]):
        click.echo(f"{row['unit']}:")
        show.diff(row["diff"])
    unchanged = len(plan["rows"]) - len(changed)
    click.echo(f"release {plan['release']} of {plan['app']}: {len(changed)} to change, {unchanged} as they are")


def _is_partly_undone(row: dict[str, Any]) -> bool:
    """Return whether the rollback of a failed release was stopped before it was complete.

    Hosts before 0.6.0 record no cause, and show this only in the text of the reason.
    """
    return bool(row["is_partly_undone"] if row.get("cause") else row["reason"].endswith(ROLLBACK_STOPPED))


def _describe_failure(name: str, number: int, row: dict[str, Any]) -> str:
    """Return the error message for a failed release: why it failed, and what is running now."""
    reason = row["reason"]
    if _is_partly_undone(row):
        return f"release {number} was only partly rolled back: {reason}. {row['way_back']}".removesuffix(". ")
    if row.get("relapse"):
        return f"release {number} has failed ({reason}), and {describe_relapse(row)}"
    if row.get("undoes"):
        return f"the rollback has failed: {reason}; 'argosy app status {name}' shows what runs"
    consequence = f"{name} has release {row['live']}" if row["live"] else "its units were destroyed"
    way_back = f". {row['way_back']}" if row["restores"] and row["way_back"] else ""  # A rollback has failed.
    return f"release {number} was rolled back, and {consequence}: {reason}{way_back}"


def follow_release(session: ClientSession, plan: dict[str, Any], no_block: bool, as_json: bool) -> None:
    """Print the plan of a release that has begun, follow it unless ``no_block`` is set, and print the outcome.

    Exit with status 1 if the release fails.
    """
    name = plan["app"]
    number = plan["release"]
    if not as_json:
        show_plan(plan)
    row = follow(session, name, number, as_json) if plan["changes"] and not no_block else {}
    state = row.get("state", "deploying" if plan["changes"] else "current")
    site_list = sites.of_application(session, name) if state == "current" else []
    # In a pipe, an empty plan prints no addresses, because a script may read the last line.
    if not as_json and (plan["changes"] or show.is_for_person()):
        for line in sites.lines(site_list):
            click.echo(line)
    if as_json:
        plan["sites"] = to_builtins(site_list)
        print_json(plan | {"state": state, "reason": row.get("reason", ""), "relapse": row.get("relapse", "")})
    if state == "failed":
        die(show.cell(_describe_failure(name, number, row) + about_pull(row["reason"], row.get("cause"))), FAILED)
    if row and not as_json and row["ended"]:
        click.echo(f"release {number} of {name} is live")
    elif row and not as_json:
        promote = " and ".join(f"'argosy unit rollout {unit} promote'" for unit in row["canaries"])
        click.echo(f"release {number} of {name} has healthy canaries: continue with {promote},")
        click.echo(f"or roll it back with 'argosy app rollback {name}'")
