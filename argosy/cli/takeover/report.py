"""The plan and the result of a takeover, for people and as JSON."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import Site
from actors.operator.verbs.traffic.steering import APPROACHES
from argosy_core.rules.standby.takeover import Choices, Plan, PlannedVolume, Progress, Row, Stage, Survivors
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..apps import sites as app_sites
from ..output import show
from ..output.show import Answer
from ..session import FAILED, ClientSession

#: The keys of ``--json``, which are always there.
_PLAN_KEYS = "standby first last_contact complete_at undecided stopped notes"
_VOLUME_KEYS = "volume application has_survived backup data_time copy_time is_only_copy obstacle"
_TAKEOVER_KEYS = "standby first ordered_at ended_at"
_ROW_KEYS = "name stage detail"


def plan_lines(plan: Plan, choices: Choices) -> list[str]:
    """Say what a takeover would lose."""
    known = _moment(plan.complete_at) if plan.complete_at else "an unknown time"
    lines = [
        f"{plan.standby} would take over from {plan.first}.",
        f"Its store is complete until {known}; later deployments, secrets and keys are lost.",
        *(f"{volume.volume}: {_fate(volume, choices)}" for volume in plan.volumes),
        *([] if plan.volumes else ["No local volume is lost."]),
        *([f"These stay stopped: {', '.join(plan.stopped)}"] if plan.stopped else []),
        *plan.notes,
    ]
    return [show.cell(line) for line in lines]


def _fate(volume: PlannedVolume, choices: Choices) -> str:
    if volume.obstacle:
        return f"{'has survived, and ' if volume.has_survived else ''}cannot be restored: {volume.obstacle}"
    if volume.has_survived and (choices.survivors is Survivors.KEEP or not volume.backup):
        return "has survived, and keeps its data"
    if volume.is_only_copy:
        return f"its repository cannot be read; the copy has data of {_moment(volume.copy_time)}, later writes are lost"
    back = f"returns to backup {volume.backup[:8]} of {_moment(volume.data_time)}"
    if not volume.has_survived:
        copy = (
            f"Its copy is of {_moment(volume.copy_time)}" if volume.copy_time else "It has no copy, and is downloaded"
        )
        return f"{back}; later writes are lost. {copy}"
    if choices.survivors is None:
        return f"has survived; with --survivors keep it keeps its newer data, with --survivors restore it {back}"
    return f"has survived, but {back}; its later writes are rolled back"


def _moment(moment: float) -> str:
    return f"{show.stamp(moment)} ({show.age(max(0.0, time.time() - moment))} ago)"


def row_line(row: Row) -> str:
    """Describe an application's state."""
    state = {Stage.DONE: "running", Stage.STOPPED: "stays stopped"}.get(row.stage, row.stage.value)
    return show.cell(f"{row.name}: {state}" + (f": {row.detail}" if row.detail else ""))


def of_dry_run(plan: Plan, refusal: str) -> Answer:
    """Return the result of a dry run, whose plan has been shown. It fails if the takeover would be refused."""
    data = _data("refused" if refusal else "planned", plan, refusal=refusal)
    return Answer(data, error=refusal and show.cell(refusal), status=FAILED if refusal else 0)


def of_takeover(session: ClientSession, plan: Plan | None, progress: Progress) -> Answer:
    """Return the summary of a takeover. It fails unless everything runs."""
    running = [row.name for row in progress.rows if row.stage is Stage.DONE]
    others = [row.name for row in progress.rows if row.stage is not Stage.DONE]
    sites = _sites(session, running)
    result = "unfinished" if not progress.ended_at else "partial" if others else "complete"
    return Answer(
        _data(result, plan, progress, sites),
        show.cell(f"{progress.standby} took over from {progress.first} on {_moment(progress.ordered_at)}."),
        *map(row_line, progress.rows),
        *app_sites.grouped_lines(sites),
        show.cell(f"Bring {progress.first} back as the new standby with 'argosy machine add USER@HOST'."),
        error="" if result == "complete" else show.cell(f"not running yet: {', '.join(others) or progress.activity}"),
        status=0 if result == "complete" else FAILED,
    )


def _sites(session: ClientSession, names: Sequence[str]) -> list[Site]:
    """Return the sites, each with the DNS record to change by hand."""
    listed: list[object] = []
    maintained: list[str] = []
    with suppress(ClientTimeout, UnreachableError):
        for name in names:
            with suppress(RemoteError):  # A unit outside applications has no sites.
                listed += session.try_fetch(app_verbs.STATUS.query(name, sites=True), app_sites.ANSWER_S).sites
        with suppress(RemoteError):
            maintained = session.try_fetch(APPROACHES.query(), app_sites.ANSWER_S).maintained if listed else []
    sites = app_sites.checked(session, listed)
    for site in sites:
        if site.dns and site.host in maintained:
            site.dns = "the cluster moves its DNS record; this computer does not see that yet"
    return sites


def _data(
    result: str, plan: Plan | None, progress: Progress | None = None, sites: Sequence[Site] = (), refusal: str = ""
) -> dict[str, Any]:
    def pick(record: object, keys: str) -> dict[str, Any]:
        return {key: getattr(record, key) for key in keys.split()}

    return {
        "result": result,
        "refusal": refusal,
        "plan": plan and pick(plan, _PLAN_KEYS) | {"volumes": [pick(one, _VOLUME_KEYS) for one in plan.volumes]},
        "takeover": progress
        and pick(progress, _TAKEOVER_KEYS) | {"applications": [pick(row, _ROW_KEYS) for row in progress.rows]},
        "sites": msgspec.to_builtins(sites),
    }
