"""Asks the ingresses whether they have applied the opening or closing of a maintenance window."""

from __future__ import annotations

from brain.store import prefix_end
from fleet.ingress.records import SERVING
from fleet.records import name_in
from transport.router import Router

from ..operator.verbs import ingress as ingress_verbs
from ..replica.messages import Query
from ..store_client import StoreClient

#: The maximum number of ingresses that are asked at the same time.
_BATCH_MAX = 32
#: The seconds that the ingresses of one batch have to answer.
_ANSWER_S = 2.0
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
    query = Query(lambda store: [key for key, _ in store.range(SERVING, prefix_end(SERVING))], linearizable=False)
    serving = [name_in(SERVING, key) for key in await actor.ask(actor.raft_ref, query, _ANSWER_S)]
    pending = [machine for machine in serving if machine not in confirmed]
    command = ingress_verbs.CHECK_MAINTENANCE_HERE(app, is_on)
    deadline = actor.now() + _POLL_S_MAX
    for start in range(0, len(pending), _BATCH_MAX):
        if actor.now() >= deadline:
            break
        batch = pending[start : start + _BATCH_MAX]
        controls = [
            actor.system.find("control") if machine == here else router.ref(machine, "control") for machine in batch
        ]
        answers = await actor.ask_all([(control, command) for control in controls], _ANSWER_S)
        confirmed.update(machine for machine, answer in zip(batch, answers, strict=True) if answer is True)
    return [machine for machine in pending if machine not in confirmed]
