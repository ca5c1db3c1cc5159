"""What the leader's actors for steering share with each other, and with the commands that configure them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import ClassVar

import msgspec

from argosy_core.rules.cluster.keyring import SecretError
from argosy_core.rules.ingress.floating import PEERS_MAX
from argosy_core.rules.ingress.records import CONFIG, SERVING, IngressConfig
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.records import MACHINES, ORDERS, SECRETS, MachineRecord, Orders, key_of, name_in
from argosy_core.rules.steering.election import Candidate
from argosy_core.rules.steering.ports import Obstacle, Providers, SteeringError
from argosy_core.rules.steering.records import Election
from kernel.actor import Ref
from transport.router import Router

from ..leader.leader_actor import LeaderActor
from ..operator.verbs.traffic import steering as steering_verbs
from ..operator.verbs.traffic.steering import Inspection
from ..ports import Ports
from ..replica.messages import Range
from ..secret_keys import Decrypt
from ..store_client import StoreClient
from ..stored_verdicts import EVIDENCE, Find, verdict_on

#: Seconds for a machine to list its addresses, for a read of the store, and for decrypting a secret.
_INSPECT_S = 5.0
READ_S = 6.0
_SECRET_S = 15.0
#: The most addresses of one machine that are considered.
_ADDRESSES_MAX = 16
#: The most characters of a machine's problem that are kept.
_PROBLEM_CHARS_MAX = 300
#: Consecutive failures after which one that may pass by itself is reported.
FAILURES_REPORTED = 3


def candidates_of(serving: Iterable[bytes], config: IngressConfig, find: Find) -> dict[str, Candidate]:
    """The first machines whose ingress serves.  ``find`` gets an item by its prefix and its key."""
    found: dict[str, Candidate] = {}
    for key in sorted(serving):
        machine = name_in(SERVING, key)
        item = find(MACHINES, key_of(MACHINES, machine))
        if item is None:
            continue
        record = MachineRecord.load(item.value)
        stored = find(ORDERS, key_of(ORDERS, machine))
        orders = Orders.load(stored.value) if stored is not None else Orders()
        metadata = orders.merged(record.metadata)
        verdict = verdict_on(machine, record, find)
        is_leaving = verdict.is_draining or verdict.shuts_down or not is_selected(config, metadata)
        is_suspect = verdict.is_quarantined or orders.is_on_probation
        found[machine] = Candidate(record.name, is_leaving or is_suspect, metadata, verdict)
        if len(found) == PEERS_MAX:
            break
    return found


async def read_secret(actor: StoreClient, name: str) -> bytes:
    """The value of a secret, on a voter."""
    _, found = await actor.ask(actor.raft_ref, Range(key_of(SECRETS, name), linearizable=True), READ_S)
    if not found:
        raise SteeringError(Obstacle.DENIED, f"the secret {name} is not stored")
    try:
        values = await actor.ask(actor.system.find("secret-keys"), Decrypt({name: found[0][1].value}), _SECRET_S)
    except SecretError:
        raise SteeringError(
            Obstacle.DENIED,
            "the stored credentials cannot be decrypted; give them again, or run 'argosy secret recover'",
        ) from None
    return bytes(values[name])


async def inspect_all(
    actor: StoreClient, router: Router, here: str, machines: Iterable[str], election: Election | None
) -> dict[str, Inspection]:
    """What each of the machines that answer says about itself."""
    asked = list(machines)
    command = steering_verbs.INSPECT_HERE(election)
    questions = [(_control(actor, router, here, machine), command) for machine in asked]
    answers = await actor.ask_all(questions, _INSPECT_S) if asked else []
    found = {}
    for machine, answer in zip(asked, answers, strict=True):
        with suppress(ValueError):  # an error instead of an answer, or nonsense from an agent
            inspection = msgspec.convert(answer, Inspection)
            addresses = [str(ip_address(address)) for address in inspection.addresses[:_ADDRESSES_MAX]]
            found[machine] = Inspection(addresses, inspection.problem[:_PROBLEM_CHARS_MAX])
    return found


def _control(actor: StoreClient, router: Router, here: str, machine: str) -> object:
    return actor.system.find("control") if machine == here else router.ref(machine, "control")


class SteeringActor(LeaderActor):
    """The base of the leader's actors that act on the health of the ingress machines."""

    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (CONFIG, SERVING, *EVIDENCE)
    gather_s = 0.05

    def __init__(
        self, machine: str, cluster: str, providers: Providers, ports: Ports, raft_ref: Ref, router: Router
    ) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._cluster = cluster
        self._providers = providers
        self._router = router

    def _candidates(self) -> dict[str, Candidate]:
        item = self.items(CONFIG).get(CONFIG)
        if item is None:
            return {}
        config = IngressConfig.load(item.value)
        return candidates_of(self.items(SERVING), config, lambda prefix, key: self.items(prefix).get(key))

    def _is_member(self, machine: str) -> bool:
        return key_of(MACHINES, machine) in self.items(MACHINES)

    def _control_of(self, machine: str) -> object:
        return _control(self, self._router, self._machine, machine)

    async def _inspect(self, machines: Iterable[str], election: Election | None) -> Mapping[str, Inspection]:
        """Ask these machines about themselves, except for stalled ones, which would only delay a failover."""
        stalled = {machine for machine, candidate in self._candidates().items() if candidate.verdict.is_stalled}
        asked = [machine for machine in machines if machine not in stalled]
        return await inspect_all(self, self._router, self._machine, asked, election)
