"""Reads the settings of the ingress, the records of its steering, and who holds its floating address."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from msgspec.structs import replace

from actors.ingress.steering import candidates_of
from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy_core.rules.ingress.floating import FLOATING, FLOATING_UNIT, Floating, Holding
from argosy_core.rules.ingress.records import CONFIG, SERVING, IngressConfig
from argosy_core.rules.steering.election import Candidate
from argosy_core.rules.steering.records import (
    DNS_SETTINGS,
    DNS_STATE,
    ELECTION,
    HOLDER,
    STEERING,
    UNCONFIRMED,
    DnsSettings,
    DnsState,
    Election,
    Holder,
)
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end

from ..call import Call

#: Seconds that a machine has to say whether it holds the address.
ANSWER_S = 3.0


def items_below(store: Store, prefix: bytes) -> dict[bytes, Item]:
    """The items with a prefix."""
    return dict(store.range(prefix, prefix_end(prefix)))


def config_of(item: Item | None) -> IngressConfig | None:
    """The stored settings; None while the ingress is disabled."""
    return IngressConfig.load(item.value) if item is not None else None


class Steering:
    """The records of steering, and the machines that serve, at one revision."""

    def __init__(self, store: Store) -> None:
        self.items = dict(store.range(STEERING, prefix_end(STEERING)))
        values = {key: item.value for key, item in self.items.items()}
        self.election = Election.load(values[ELECTION]) if ELECTION in values else None
        self.holder = Holder.load(values[HOLDER]) if HOLDER in values else Holder()
        self.dns = DnsSettings.load(values[DNS_SETTINGS]) if DNS_SETTINGS in values else None
        self.dns_state = DnsState.load(values[DNS_STATE]) if DNS_STATE in values else DnsState()
        item = store.live.get(CONFIG)
        self.config = IngressConfig.load(item.value) if item is not None else None
        if item is not None:
            self.items[CONFIG] = item
        self.candidates: dict[str, Candidate] = {}
        if self.config is not None:
            serving = (key for key, _ in store.range(SERVING, prefix_end(SERVING)))
            self.candidates = candidates_of(serving, self.config, lambda prefix, key: store.live.get(key))

    def unchanged(self, *keys: bytes) -> list[commands.Compare]:
        """The conditions that these records are still as they were read."""
        return [commands.modified_at(key, self.items[key].mod if key in self.items else 0) for key in keys]

    def problems(self, cluster: str) -> dict[str, str]:
        """Why the ``address`` or the ``records`` would not follow a failover now, and any damage to the ``zone``."""
        found = {}
        if self.election is not None:
            found["address"] = self.holder.problem if self.election.cluster == cluster else UNCONFIRMED
        if self.dns is not None:
            found["records"] = self.dns_state.problem if self.dns.cluster == cluster else UNCONFIRMED
            found["zone"] = self.dns_state.damage
        return {subject: problem for subject, problem in found.items() if problem}

    def holdings(self, cluster: str) -> dict[str, Holding]:
        """The part of each serving machine in the elected address, by name."""
        if self.election is None:
            return {}
        holder = self.holder
        found = {}
        for machine, candidate in self.candidates.items():
            if self.election.cluster != cluster:
                state = "unknown"
            elif machine == holder.chosen:
                state = "moving" if holder.is_moving else "holding"
            elif holder.servers.get(machine) == "" or candidate.verdict.is_ingress_silent:
                state = "unready"
            else:
                state = "standby" if holder.problem or (holder.chosen and machine in holder.servers) else "starting"
            found[candidate.name] = Holding(state)
        return found


async def holdings(call: Call, within: float = ANSWER_S, linearizable: bool = True) -> Mapping[str, Holding]:
    """The part of each machine that is up and may hold the address, by name."""
    item = await call.read(lambda store: store.live.get(FLOATING), linearizable=linearizable)
    if item is None:
        return {}
    asked = list(filter(call.fleet.is_alive, Floating.load(item.value).peers))
    command = ingress_verbs.HOLDING_HERE(revision=item.mod)
    answers = await call.on_all([(machine, command) for machine in asked], within)
    found = {}
    for machine, answer in zip(asked, answers, strict=True):
        try:
            holding = msgspec.convert(answer, Holding)
        except msgspec.ValidationError:  # an error, or nonsense from an agent
            holding = Holding("unknown", "it has not said whether it holds the floating address")
        if (state := call.fleet.states_of(FLOATING_UNIT).get(machine)) is not None and state.problem:
            holding = replace(holding, problem=state.problem)
        found[call.fleet.machine_name(machine)] = holding
    return found
