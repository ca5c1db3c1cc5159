"""Accepts the order to take over, and hands it to the host. A standby has no quorum, so nothing here needs one."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.backups.standby import ChoiceArguments, OrderArguments, Standing
from actors.standby.others import other_machines
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.standby.orders import Order, Orders, missing_options, options_of
from argosy_core.rules.standby.takeover import ordered
from kernel.errors import Failed

from ...call import Call
from . import takeovers


def _orders(call: Call) -> Orders:
    if call.host.ports.orders is None:
        raise Failed("this member runs only the store, and cannot take over; see 'argosy cluster recover --help'")
    return call.host.ports.orders


async def show_standing(call: Call, args: Arguments) -> Standing:
    """Tell whether this host is the standby of an only voter, and what has become of its order."""
    orders = _orders(call)
    status = await call.status()
    others = await call.read_last_known(lambda store: other_machines(store, status.info, status.id))
    standbys = [] if status.external else heirs(status.voters, status.learners)
    return Standing(
        name=status.name_of(status.id),
        voters=[status.name_of(voter) for voter in status.voters],
        standbys={status.name_of(standby): status.info[standby].address for standby in standbys},
        others=list(others.values()),
        is_ordered=orders.is_pending,
        dropped=orders.dropped,
    )


async def probe(call: Call, args: Arguments) -> list[str]:
    """Return the names of the other machines whose hosts answer this one."""
    standing = await show_standing(call, args)
    names: list[str] = await call.actor.outcome(partial(_orders(call).probe, standing.others))
    return names


async def take_over(call: Call, args: OrderArguments) -> None:
    """Order the takeover, if its plan is still the one that the administrator has confirmed."""
    logged = call.logged
    if logged is None:
        raise Failed("only an administrator can order a takeover, with 'argosy cluster takeover'")
    plan = await takeovers.plan(call, ChoiceArguments(args.choices))
    if plan.digest != args.digest:
        raise Failed("the plan has changed since it was shown; repeat the command to see the new one")
    if missing := missing_options(plan, args.choices):
        raise Failed(f"the takeover needs a decision; add {' and '.join(missing)}")
    status = await call.status()
    standing = await show_standing(call, args)
    entry = replace(logged.entry, about="; ".join([f"from {plan.first}", *options_of(args.choices)]))
    order = Order(call.host.cluster, plan.standby, ordered(plan, call.caller, call.wall()), logged.key.decode(), entry)
    await call.actor.outcome(partial(_orders(call).place, order, standing.others, status.bytes))
    logged.is_stored = True  # The recovery writes it.
