"""Asks the ingresses whether they have followed the opening or closing of a maintenance window."""

from __future__ import annotations

from brain.store import prefix_end
from fleet.ingress.records import SERVING
from fleet.records import name_in
from transport.router import Router

from ..operator.verbs import ingress as ingress_verbs
from ..replica.messages import Query
from ..store_client import StoreClient

#: The most ingresses that are asked, and the seconds that they have to answer.
_ASKED_MAX = 32
_ANSWER_S = 2.0


async def lagging_ingresses(actor: StoreClient, router: Router, here: str, app: str, is_on: bool) -> list[str]:
    """Return the ids of the serving machines whose HAProxy is not known to have followed."""
    query = Query(lambda store: list(store.range(SERVING, prefix_end(SERVING), limit=_ASKED_MAX)), linearizable=False)
    machines = [name_in(SERVING, key) for key, _ in await actor.ask(actor.raft_ref, query, _ANSWER_S)]
    if not machines:
        return []
    command = ingress_verbs.CHECK_MAINTENANCE_HERE(app, is_on)
    controls = [
        actor.system.find("control") if machine == here else router.ref(machine, "control") for machine in machines
    ]
    answers = await actor.ask_all([(control, command) for control in controls], _ANSWER_S)
    return [machine for machine, answer in zip(machines, answers, strict=True) if answer is not True]
