"""Commands about sessions: programs that an operator runs inside a unit, on the unit's machine."""

from __future__ import annotations

import math
from typing import Any

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.unit import EnterArguments, ExchangeArguments
from actors.replica.messages import KeepAlive
from actors.unit.messages import Enter, Exchange
from actors.unit.sessions import WAIT_S_MAX
from argosy_core.rules.records import UNITS, key_of
from argosy_core.rules.scheduling.relief import machine_of_relief
from kernel.defects import suppress_and_report
from kernel.errors import ArgosyError, BadRequest, Failed, Missing, code_of

from ...call import Call

#: The most arguments of one command, and the longest argument in characters.
WORDS_MAX = 1000
WORD_CHARS_MAX = 131_072
#: Rows and columns of a terminal, at most.
SIZE_MAX = 65_535
#: Input for a full buffer is offered again after these seconds, before its client has to send it once more.
_BUSY_PAUSES_S = tuple(0.001 * 2**step for step in range(10))


async def enter(call: Call, args: EnterArguments) -> dict[str, str]:
    """Run a command inside a unit that runs: the unit's full name, the id of its machine, and the session."""
    fleet = call.fleet
    unit = fleet.unit_name(args.unit)
    running = sorted(machine for machine, state in fleet.states_of(unit).items() if state.active != "inactive")
    if args.machine:
        only = fleet.find_machine(args.machine) if running else ""
        running = [machine for machine in running if machine == only]
    elif len(running) > 1:  # It may be moving, and then the instance that serves is meant.
        places = fleet.placements_of(unit)
        serving = places.keys() - {machine_of_relief(places)}
        running = [machine for machine in running if machine in serving] or running
    if not running:
        if not fleet.states_of(unit) and fleet.unit(unit) is None:
            raise Missing(f"unknown unit {unit}")
        there = f" on {args.machine}" if args.machine else ""
        raise Failed(f"{unit} does not run{there}; 'argosy unit why {unit}' says why")
    if len(running) > 1:
        raise BadRequest(f"{unit} runs on several machines; --machine: {', '.join(map(fleet.machine_name, running))}")
    session = await call.on(running[0], unit_verbs.ENTER_HERE.of(EnterArguments(unit, args.argv, args.size)))
    return {"unit": unit, "machine": running[0], "session": session}


async def exchange(call: Call, args: ExchangeArguments) -> Any:
    """Send input to a session, and receive its output."""
    wait = _wait(args.wait or 0.0)
    if args.wait is None:  # a client sends input or a sign of life every few seconds
        call.actor.start_task(renew_lease(call, args.unit))
    return await call.on(args.machine, unit_verbs.EXCHANGE_HERE.of(args), wait + 6.0)


async def renew_lease(call: Call, unit: str) -> None:
    """Keep a one-off container, whose client is still there."""
    if (item := call.fleet.items(UNITS).get(key_of(UNITS, unit))) is not None and item.lease:
        with suppress_and_report():  # there is no leader; the next attempt comes before the lease ends
            await call.ask(call.actor.raft_ref, KeepAlive([item.lease]))


async def enter_here(call: Call, args: EnterArguments) -> Any:
    """Run a command inside a unit on this machine."""
    argv = tuple(args.argv)
    if not argv or len(argv) > WORDS_MAX or max(map(len, argv)) > WORD_CHARS_MAX or any("\0" in word for word in argv):
        raise BadRequest(f"a command has 1 to {WORDS_MAX} words of at most {WORD_CHARS_MAX} characters")
    return await call.ask(call.supervisor(args.unit), Enter(argv, checked_size(args.size)))


async def exchange_here(call: Call, args: ExchangeArguments) -> Any:
    """Send input to a session on this machine, and receive its output."""
    wait = None if args.wait is None else _wait(args.wait)
    message = Exchange(args.session, args.data, args.is_over, checked_size(args.size), wait, args.closes)
    for pause in _BUSY_PAUSES_S:
        try:
            return await call.ask(call.supervisor(args.unit), message, (wait or 0.0) + 5.0)
        except ArgosyError as error:
            if code_of(error) != "input_busy":
                raise
        await call.actor.sleep(pause)
    return await call.ask(call.supervisor(args.unit), message, (wait or 0.0) + 5.0)


def _wait(seconds: float) -> float:
    """Clamp the seconds that an exchange waits for output."""
    if not math.isfinite(seconds):
        raise BadRequest("wait: a number of seconds")
    return min(max(seconds, 0.0), WAIT_S_MAX)


def checked_size(size: tuple[int, int] | None) -> tuple[int, int] | None:
    """The size of a terminal, if it is valid."""
    if size is not None and not all(0 < number <= SIZE_MAX for number in size):
        raise BadRequest(f"a terminal has 1 to {SIZE_MAX} rows and columns, not {size[0]} and {size[1]}")
    return size
