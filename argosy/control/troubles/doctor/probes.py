"""Measures from this host whether other hosts answer, and what their clocks show."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from argosy_core.rules.troubles.infrastructure.links import Reading, reading
from kernel.mailbox import Promise

from ...call import Call

#: Questions to one host; the quickest answer counts.
ROUNDS = 3
#: Seconds for one answer, and before a question that had none is repeated once.
ANSWER_S = 2.0
AGAIN_S = 0.3
#: The longest that all this takes.
PROBE_S = (2 + ROUNDS) * ANSWER_S + AGAIN_S


class Probe(NamedTuple):
    """What is known of one host."""

    answers: bool
    clock: Reading | None = None


async def probe_all(call: Call, machines: Iterable[str], rounds: int = ROUNDS) -> dict[str, Probe]:
    """Probe machines by their ids, all at once, and read each clock so many times."""

    async def run(machine: str, result: Promise) -> None:
        result.reply(await _probe(call, machine, rounds))

    results = {machine: Promise() for machine in machines}
    for machine, result in results.items():
        call.actor.start_task(run(machine, result))
    return {machine: await result for machine, result in results.items()}


async def _probe(call: Call, machine: str, rounds: int) -> Probe:
    if machine == call.host.machine:
        return Probe(True, Reading(0.0, 0.0))
    if not await _answers(call, machine):
        if call.fleet.is_outdated:  # The report of an outage must not wait.
            return Probe(False)
        await call.actor.sleep(AGAIN_S)
        if not await _answers(call, machine):
            return Probe(False)
    clock = call.host.ports.clock
    readings = []
    for _ in range(rounds):
        sent = clock.wall()
        began = clock.monotonic()
        (answer,) = await call.on_all([(machine, trouble_verbs.CLOCK_HERE())], ANSWER_S)
        if not isinstance(answer, float) or not 0 < answer < 2**40:  # an error, or nonsense from an agent
            break
        readings.append(reading(sent, answer, clock.monotonic() - began))
    return Probe(True, min(readings, key=lambda one: one.error_s, default=None))


async def _answers(call: Call, machine: str) -> bool:
    (answer,) = await call.on_all([(machine, cluster_verbs.VERSION())], ANSWER_S)
    return not isinstance(answer, Exception)
