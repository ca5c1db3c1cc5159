"""The command that tests the private network with real packets, and its two parts on each machine."""

from __future__ import annotations

from functools import partial

import msgspec
from msgspec import Struct

from actors.network.attachments import ATTACHMENTS
from actors.network.overlay import NETWORK_ACTOR, NOT_ENABLED, PROBLEM, Reconcile
from actors.network.service_names import TRANSLATION
from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic import network as network_verbs
from actors.operator.verbs.traffic.network import CheckArguments, NetworkRow, TargetsArguments
from argosy_core.rules.network.check import MACHINES_MAX, Finding, Result, Step, Target, pairs
from argosy_core.rules.network.port import NetworkError
from kernel.errors import BadRequest, Failed

from ...call import Call
from .network import overlay_of, status

#: Seconds that a machine has to open its probe, and to test its paths.
PREPARE_S = 15.0
CHECK_S = 35.0
_LOST = "the machine is lost; start it, or run 'argosy machine remove'"


class CheckRow(Struct):
    """The outcome of one step, on a machine or on its path to a peer."""

    machine: str
    peer: str
    step: Step
    result: Result
    detail: str


async def check(call: Call, args: CheckArguments) -> list[CheckRow]:
    """Test a bounded number of machines and paths.  A machine that is not set up is not tested further."""
    everyone = await status(call, args)
    if not everyone:
        raise Failed(NOT_ENABLED)
    chosen = _choose(call, everyone, args.machines)
    rows = [
        CheckRow(
            row.machine, "", Step.SETUP, Result.SKIPPED if row.state == "off" else Result.FAILED, row.detail or _LOST
        )
        for row in chosen
        if row.state in ("off", "lost")
    ]
    asked = [row for row in chosen if row.state not in ("off", "lost")]
    answers = await call.on_all([(row.id, network_verbs.PREPARE_CHECK_HERE()) for row in asked], PREPARE_S)
    targets: dict[str, Target] = {}
    for row, answer in zip(asked, answers, strict=True):
        if isinstance(answer, Exception):
            rows.append(CheckRow(row.machine, "", Step.SETUP, Result.FAILED, str(answer)))
        else:
            rows.append(CheckRow(row.machine, "", Step.SETUP, Result.OK, ""))
            targets[row.id] = Target(row.machine, row.subnet, answer is True)
    requests = [
        (machine, network_verbs.CHECK_HERE(targets=tuple(targets[peer] for peer in peers)))
        for machine, peers in pairs(list(targets)).items()
    ]
    for (machine, _), answer in zip(requests, await call.on_all(requests, CHECK_S), strict=True):
        name = targets[machine].name
        rows += [CheckRow(name, found.peer, found.step, found.result, found.detail) for found in _findings(answer)]
    rows.sort(key=lambda row: row.machine)
    if not args.machines and len(chosen) < len(everyone):
        detail = (
            f"{len(everyone) - len(chosen)} of {len(everyone)} machines were not tested; name those that you suspect"
        )
        rows.append(CheckRow("", "", Step.SETUP, Result.SKIPPED, detail))
    return rows


def _choose(call: Call, everyone: list[NetworkRow], names: tuple[str, ...]) -> list[NetworkRow]:
    """The named machines; or a sample, up to half of which are machines that report trouble."""
    if len(names) > MACHINES_MAX:
        raise BadRequest(f"machines_max: one check can cover {MACHINES_MAX} machines, but {len(names)} were selected")
    if names:
        named = {call.fleet.find_machine(name) for name in names}
        return [row for row in everyone if row.id in named]
    if len(everyone) <= MACHINES_MAX:
        return everyone
    shuffled = sorted(everyone, key=lambda _: call.host.ports.rng.below(2**30))
    troubled = [row for row in shuffled if row.state in ("failed", "pending")][: MACHINES_MAX // 2]
    return (troubled + [row for row in shuffled if row not in troubled])[:MACHINES_MAX]


def _findings(answer: object) -> list[Finding]:
    if isinstance(answer, Exception):
        return [Finding(Step.SETUP, Result.FAILED, detail=f"the test did not finish: {answer}")]
    try:
        return msgspec.convert(answer, list[Finding])
    except msgspec.ValidationError:
        return [Finding(Step.SETUP, Result.FAILED, detail="its answer is invalid")]


async def prepare_here(call: Call, _: Arguments) -> bool:
    """Open this machine's probe; returns whether it has one.  Raises :class:`Failed` if its network is not set up."""
    overlay = overlay_of(call)
    problem = await call.ask(call.actor.system.find(NETWORK_ACTOR), Reconcile(), PREPARE_S)
    if problem := problem or call.actor.system.problems.text_of(ATTACHMENTS).removeprefix(PROBLEM):
        raise Failed(problem)
    return bool(await call.actor.outcome(partial(overlay.call, overlay.open_probe)))


async def check_here(call: Call, args: TargetsArguments) -> list[Finding]:
    """Test this machine's resolver, and its paths to some others."""
    findings: list[Finding] = await call.actor.outcome(partial(overlay_of(call).check, args.targets))
    problem = call.actor.system.problems.text_of(TRANSLATION)
    if (names := call.host.ports.names) is not None:
        try:
            await call.actor.outcome(names.check)
        except NetworkError as error:  # the resolver knows best why it does not answer
            problem = str(error)
    if problem:
        others = [finding for finding in findings if finding.step is not Step.NAMES]
        return [*others, Finding(Step.NAMES, Result.FAILED, detail=problem)]
    return findings
