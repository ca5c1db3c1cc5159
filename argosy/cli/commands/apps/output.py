"""What the ``argosy app`` commands print about the outcome of a release."""

from __future__ import annotations

import click
from msgspec import to_builtins

from actors.operator.verbs.apps.app import AppPlan, ReleaseRow, Site
from argosy_core.rules.apps.notes import HAS_ROUTES
from argosy_core.rules.apps.records import ROLLBACK_STOPPED, SITE_IS_DOWN
from argosy_core.rules.apps.wording import command_for_order
from argosy_core.rules.causes import Cause
from argosy_core.rules.unitfile import names

from ...apps import interruptions, sites
from ...apps.plan_report import Detail, PlanReport
from ...apps.progress import Followed, about_pull, follow_to_end
from ...output import show
from ...session import FAILED, ClientSession, die, print_json


def describe_relapse(followed: Followed) -> str:
    """Say that the previous release fails too after a rollback, and what the user can do about it."""
    release, status = followed
    return f"the old release {status.release} fails too ({release.relapse}). {status.way_back}"


def _is_partly_undone(release: ReleaseRow) -> bool:
    """Return whether the rollback of a failed release was stopped before it was complete.

    A release that was stored before 0.6.0 has no cause, and shows this only in the text of the reason.
    """
    return release.is_partly_undone if release.cause else release.reason.endswith(ROLLBACK_STOPPED)


def _has_failed_in_overlap(plan: AppPlan, release: ReleaseRow) -> bool:
    """Return whether the service at fault may have failed only because its previous version was running too."""
    if release.cause is not Cause.APPLICATION or not release.culprit:
        return False
    return (names.parse(release.culprit).template or release.culprit) in plan.overlap_by_default


def _describe_failure(name: str, followed: Followed) -> str:
    """Return the error message for a failed release: why it failed, and what is running now."""
    release, status = followed
    number = release.release
    reason = release.reason
    if _is_partly_undone(release):
        return f"release {number} was only partly rolled back: {reason}. {status.way_back}".removesuffix(". ")
    if release.relapse:
        return f"release {number} has failed ({reason}), and {describe_relapse(followed)}"
    if release.undoes:
        return f"the rollback has failed: {reason}; 'argosy app status {name}' shows what runs"
    consequence = f"{name} has release {status.release}" if status.release else "its units were destroyed"
    way_back = f". {status.way_back}" if release.restores and status.way_back else ""  # A rollback has failed.
    return f"release {number} was rolled back, and {consequence}: {reason}{way_back}"


def follow_release(session: ClientSession, report: PlanReport, no_block: bool) -> None:
    """Follow a release that has begun unless ``no_block`` is set, and print its sites, warnings, cost and outcome.

    Exit with status 1 if the release fails, or is live although it does not work.
    """
    plan = report.plan
    as_json = report.detail is Detail.JSON
    followed = None
    state = "deploying" if plan.changes else "current"
    outcome = {"reason": "", "relapse": ""}
    try:
        if plan.changes and not no_block:
            followed = follow_to_end(session, plan.app, plan.release, as_json, is_brief=report.detail is Detail.BRIEF)
            release = followed.release
            state = release.state
            outcome = {"reason": release.reason, "relapse": release.relapse}
        site_list = sites.of_application(session, plan.app) if state == "current" else []
        for line in _site_lines(report, site_list):
            click.echo(line)
    finally:  # The release goes on after Ctrl-C or a timeout, so its warnings still matter.
        report.print_warnings()
    outages = []
    if followed is not None:
        followed.print_warnings()
        if HAS_ROUTES in (plan.facts or ()):
            outages = interruptions.of_release(session, plan.app, has_failed=state == "failed")
    remedy = f"'{command_for_order(plan.app, 'start-first')}' avoids that" if plan.could_start_first else ""
    if as_json:
        seen = {"sites": to_builtins(site_list), "interruptions": to_builtins(outages), "state": state}
        print_json(report.as_json() | seen | outcome)
    elif cost := interruptions.describe(outages, remedy):
        click.echo(show.cell(cost))
    if followed is not None and followed.release.state == "failed":
        if not as_json and _has_failed_in_overlap(plan, followed.release):
            command = command_for_order(plan.app, "stop-first")
            click.echo(f"note: the new version ran beside the old one; if it cannot, run '{command}'")
        advice = about_pull(followed.release.reason, followed.release.cause)
        die(show.cell(_describe_failure(plan.app, followed) + advice), FAILED)
    if followed is not None and followed.release.relapse:
        problem = f"release {plan.release} of {plan.app} is live, but does not work: {followed.release.relapse}"
        if followed.release.relapse == SITE_IS_DOWN:
            problem += f". It may still be starting, so look at 'argosy app status {plan.app}' again in a few minutes"
        die(show.cell(f"{problem}. {followed.status.way_back}".removesuffix(". ")), FAILED)
    if not as_json:
        click.echo(report.totals() if followed is None else _describe_success(plan.app, followed))


def _site_lines(report: PlanReport, site_list: list[Site]) -> list[str]:
    plan = report.plan
    # In a pipe, an empty plan prints no addresses, because a script may compare its output.
    if report.detail is Detail.JSON or not (plan.changes or show.is_for_person()):
        return []
    if report.detail is Detail.FULL or plan.summary is None or any(change.changes_routes for change in plan.summary):
        return sites.lines(site_list)
    return sites.brief_lines(plan.app, site_list)


def _describe_success(name: str, followed: Followed) -> str:
    number = followed.release.release
    if followed.release.ended:
        return f"release {number} of {name} is live"
    promote = " and ".join(f"'argosy unit rollout {unit} promote'" for unit in followed.canaries)
    return (
        f"release {number} of {name} has healthy canaries: continue with {promote},\n"
        f"or roll it back with 'argosy app rollback {name}'"
    )
