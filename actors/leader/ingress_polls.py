"""Sends a question to the machines that run an ingress."""

from __future__ import annotations

from collections.abc import Sequence

from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import name_in
from argosy_core.store.store import prefix_end
from transport.router import Router

from ..operator.command import Command
from ..replica.messages import Query
from ..store_client import StoreClient

#: The maximum number of ingresses that are asked at the same time.
BATCH_MAX = 32
#: The seconds that the ingresses of one batch have to answer.
_ANSWER_S = 2.0


async def serving_machines(actor: StoreClient) -> list[str]:
    """Return the ids of the machines whose ingress may be sending requests."""
    query = Query(lambda store: [key for key, _ in store.range(SERVING, prefix_end(SERVING))], linearizable=False)
    return [name_in(SERVING, key) for key in await actor.ask(actor.raft_ref, query, _ANSWER_S)]


async def ask_ingresses(
    actor: StoreClient, router: Router, here: str, machines: Sequence[str], command: Command
) -> Sequence[object]:
    """Return the answer or the error of each machine. ``here`` is the id of the actor's own machine."""
    controls = [
        actor.system.find("control") if machine == here else router.ref(machine, "control") for machine in machines
    ]
    answers: list[object] = await actor.ask_all([(control, command) for control in controls], _ANSWER_S)
    return answers
