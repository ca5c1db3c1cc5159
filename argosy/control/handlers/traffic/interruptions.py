"""The commands that tell what an operation has cost the visitors of applications."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from actors.ingress.messages import INGRESS, ShowInterruptions, ShowLoads
from actors.operator.command import Command
from actors.operator.verbs.apps.app import AppArguments
from actors.operator.verbs.traffic.interruptions import SHOW_HERE, AgesArguments, Loads, RecentArguments
from argosy_core.rules.ingress.outages.interruptions import Interruption, combined
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import name_in

from ...call import Call
from ...state.app_records import find_app
from ...state.ingress import items_below

#: The most ingresses that are asked. All of them see the same instances, but each has its own visitors.
_ASKED_MAX = 8
#: The seconds that they have to answer.
_ANSWER_S = 2.0


async def show_here(call: Call, args: AgesArguments) -> list[Interruption]:
    """Return what this machine's ingress has measured."""
    ingress = call.actor.system.find(INGRESS)
    question = ShowInterruptions(args.name, args.began_s, args.ended_s)
    found: list[Interruption] = await call.ask(ingress, question) if ingress is not None else []
    return found


async def load_here(call: Call, args: AppArguments) -> Loads:
    """Return how many requests this machine's ingress has forwarded to an application, and how many were answered."""
    ingress = call.actor.system.find(INGRESS)
    return Loads(await call.ask(ingress, ShowLoads(args.name)) if ingress is not None else {})


async def show(call: Call, args: AppArguments) -> list[Interruption]:
    """Return what an application's newest release has cost."""
    release = find_app(call.fleet, args.name).releases[-1]
    now = call.wall()
    return await _worst(call, SHOW_HERE(args.name, now - release.began, now - (release.ended or now)))


async def show_recent(call: Call, args: RecentArguments) -> list[Interruption]:
    """Return what the last seconds have cost, in which a command has waited for its operation."""
    return await _worst(call, SHOW_HERE(args.name, args.seconds, 0.0))


async def _worst(call: Call, question: Command) -> list[Interruption]:
    """Return the worst that any ingress has measured of each route, beginning with the worst route."""
    serving = await call.read(lambda store: items_below(store, SERVING), linearizable=False)
    machines = [name_in(SERVING, key) for key in serving][:_ASKED_MAX]
    found: list[Interruption] = []
    for answer in await call.on_all([(machine, question) for machine in machines], _ANSWER_S):
        with suppress(msgspec.ValidationError):  # It has not answered.
            found += msgspec.convert(answer, list[Interruption])
    by_route: dict[str, list[Interruption]] = {}
    for one in found:
        by_route.setdefault(one.route, []).append(one)
    return sorted(map(combined, by_route.values()), key=lambda one: (-one.refused_s, -one.waited_s, one.route))
