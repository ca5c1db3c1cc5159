"""What is wrong with the machines' distributions, and with their updates."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from ...programs import Program, unsupported
from ...records import MachineRecord
from ...updates.rounds import CANCEL, RebootRound
from ..report import Check, Problem, as_problem, some
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of
from . import unpatched

_DETAILS = argosy("machine", "updates")
_ENABLE = argosy("machine", "updates", "enable")
#: The most machines that a fix names.
FIXED_MAX = 10


def halted(cluster: str, current: RebootRound) -> Trouble:
    """A machine has failed in its turn."""
    return Trouble(
        id=id_of(Kind.REBOOTS_HALTED),
        kind=Kind.REBOOTS_HALTED,
        severity=Severity.WARNING,
        subject=Subject.CLUSTER,
        name=cluster,
        summary=f"the round of {current.subject} has halted",
        reason=current.failure,
        remedy="No other machine will be updated or rebooted until you repair the failed one and cancel the round",
        fix=CANCEL,
        details=_DETAILS,
    )


def of_distributions(machines: Sequence[MachineRecord]) -> Iterator[Problem]:
    """Pending reboots, updates that fail or are not coordinated, and machines that differ."""
    states = {machine.name: machine.distribution for machine in machines if machine.distribution is not None}
    if due := sorted(name for name, state in states.items() if state.needs_reboot):
        reason = f"{some(due)}: installed updates take effect only after a reboot"
        fix = argosy("machine", "reboot", *due[:FIXED_MAX])
        yield _problem("reboot-required", "machines need a reboot", reason, "Reboot them, one at a time", fix)
    if problems := {name: state.problem for name, state in states.items() if state.problem}:
        yield as_problem(unpatched.failing("", problems))
    if len(timed := [name for name, state in states.items() if state.has_timer]) > 1:
        reason = f"{some(timed)}: the unattended-upgrades timer may restart Docker or Ceph on several machines at once"
        yield _problem(
            "updates-uncoordinated",
            "updates are not coordinated",
            reason,
            "Let Argosy update one machine at a time",
            _ENABLE,
        )
    if differences := list(_differences(machines)):
        summary = "machines with the same distribution have different kernel or Docker versions"
        remedy = "Update them manually, or enable automatic security updates"
        yield _problem("distributions", summary, some(differences), remedy, _ENABLE)


def of_programs(machines: Sequence[MachineRecord], unused: Collection[Program]) -> Iterator[Problem]:
    """Machines with an unsupported version of an outside program that the cluster uses."""
    found = defaultdict[Program, dict[str, str]](dict)
    judged: dict[tuple[tuple[str, str], ...], list[Program]] = {}  # most machines have the same versions
    for machine in machines:
        versions = machine.distribution.programs if machine.distribution is not None else {}
        if (installed := tuple(versions.items())) not in judged:
            judged[installed] = [program for program, _ in unsupported(versions)]
        for program in judged[installed]:
            if program not in unused:
                found[program][machine.name] = versions[program.name]
    for program, versions in found.items():
        yield Problem(
            check=Check.VERSIONS,
            id=f"program/{program.name}",
            summary=f"the installed version of {program.name} is not supported for {program.needed_for}",
            reason=f"{some(f'{name} has {version}' for name, version in versions.items())}, so {program.otherwise}",
            remedy=f"Install {program.name} {program.supported}. To see the installed version",
            fix=" ".join(program.command),
            fix_on=some(versions),
        )


def _differences(machines: Sequence[MachineRecord]) -> Iterator[str]:
    """Kernels and engines that differ from the most common one of their distribution and architecture."""
    groups = defaultdict[tuple[str, str, str], dict[str, list[str]]](dict)
    for one in machines:
        if one.distribution is not None and not one.slot:
            for part, version in (("kernel", one.distribution.kernel), ("engine", one.engine_version)):
                if version:
                    groups[part, one.distribution.name, one.architecture].setdefault(version, []).append(one.name)
    for (part, _, _), versions in groups.items():
        (usual, _names), *others = sorted(versions.items(), key=lambda item: (len(item[1]), item[0]), reverse=True)
        yield from (f"{name} has {part} {version}, not {usual}" for version, names in others for name in names)


def _problem(ident: str, summary: str, reason: str, remedy: str, fix: str) -> Problem:
    return Problem(
        check=Check.VERSIONS, id=ident, summary=summary, reason=reason, remedy=remedy, fix=fix, details=_DETAILS
    )
