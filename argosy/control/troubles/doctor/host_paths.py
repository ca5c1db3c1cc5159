"""Finds the directories that have changed since volumes replaced them."""

from __future__ import annotations

from argosy_core.rules.troubles.data.host_paths import changed_original
from argosy_core.rules.troubles.report import Check, Findings, some
from argosy_core.rules.volumes.host_paths import path_of
from kernel.ports.findings import Question

from ...call import Call
from ...state.host_paths import survey_machines
from ...state.path_volumes import existing_volumes


async def check_originals(call: Call, findings: Findings) -> None:
    """Ask the machines, but only if some application has such a volume."""
    # A clone has volumes for the same paths as its source.  The shortest name is taken to be the source's.
    volumes = {path_of(volume): volume for volume in sorted(existing_volumes(call.fleet), key=len, reverse=True)}
    if not volumes:
        return
    survey = await survey_machines(call, Question(directories=tuple(sorted(volumes))))
    for machine, answer in sorted(survey.answers.items()):
        changed = [path for path, finding in answer.found.items() if finding.has_changed and path in volumes]
        findings.add([changed_original(path, call.fleet.machine_name(machine), volumes[path]) for path in changed])
    if survey.silent:
        findings.skip(Check.UNITS, f"{some(survey.silent)}: not searched for changes in host paths that were copied")
