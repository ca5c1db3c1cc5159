"""Asks the ingresses whether they have applied the opening or closing of a maintenance window."""

from __future__ import annotations

from transport.router import Router

from ...operator.verbs.traffic import ingress as ingress_verbs
from ...store_client import StoreClient
from ..ingress_polls import BATCH_MAX, ask_ingresses, serving_machines

#: The seconds after which one poll starts no further batch, so that silent ingresses cannot hold up its caller.
_POLL_S_MAX = 3.0


async def lagging_ingresses(
    actor: StoreClient, router: Router, here: str, app: str, is_on: bool, confirmed: set[str] | None = None
) -> list[str]:
    """Return the ids of the serving machines whose HAProxy is not known to have applied the change of a window.

    The machines are asked in batches. Those that there was no time to ask are in the result too.

    A caller that polls should pass the same set as ``confirmed`` each time. The machines that have applied the change
    are added to it and not asked again, so each poll costs less and gets further.
    """
    if confirmed is None:
        confirmed = set()
    serving = await serving_machines(actor)
    pending = [machine for machine in serving if machine not in confirmed]
    command = ingress_verbs.CHECK_MAINTENANCE_HERE(app, is_on)
    deadline = actor.now() + _POLL_S_MAX
    for start in range(0, len(pending), BATCH_MAX):
        if actor.now() >= deadline:
            break
        batch = pending[start : start + BATCH_MAX]
        answers = await ask_ingresses(actor, router, here, batch, command)
        confirmed.update(machine for machine, answer in zip(batch, answers, strict=True) if answer is True)
    return [machine for machine in pending if machine not in confirmed]
