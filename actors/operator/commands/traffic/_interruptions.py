"""The command that tells what an application's newest release has cost its visitors."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from fleet.ingress._interruptions import Interruption
from fleet.ingress.records import SERVING
from fleet.records import name_in

from ....ingress.messages import INGRESS, ShowInterruptions
from ..._state.app_records import find_app
from ..._state.ingress import items_below
from ...call import Call
from ...verbs._interruptions import SHOW_HERE, AgesArguments
from ...verbs.app import AppArguments

#: The most ingresses that are asked. All of them see the same instances, but one may have been restarted.
_ASKED_MAX = 3
#: The seconds that they have to answer.
_ANSWER_S = 2.0


async def show_here(call: Call, args: AgesArguments) -> list[Interruption]:
    """Return what this machine's ingress has measured."""
    ingress = call.actor.system.find(INGRESS)
    question = ShowInterruptions(args.name, args.began_s, args.ended_s)
    found: list[Interruption] = await call.ask(ingress, question) if ingress is not None else []
    return found


async def show(call: Call, args: AppArguments) -> list[Interruption]:
    """Return the worst that any ingress has measured of each route, beginning with the worst route."""
    release = find_app(call.fleet, args.name).releases[-1]
    serving = await call.read(lambda store: items_below(store, SERVING), linearizable=False)
    machines = [name_in(SERVING, key) for key in serving][:_ASKED_MAX]
    now = call.wall()
    question = SHOW_HERE(args.name, now - release.began, now - (release.ended or now))
    found: list[Interruption] = []
    for answer in await call.on_all([(machine, question) for machine in machines], _ANSWER_S):
        with suppress(msgspec.ValidationError):  # It has not answered, or has an earlier version.
            found += msgspec.convert(answer, list[Interruption])
    worst: dict[str, Interruption] = {}
    for one in sorted(found, key=lambda one: (-one.refused_s, -one.waited_s, one.route)):
        worst.setdefault(one.route, one)
    return list(worst.values())
