"""Passes the floating address, the DNS records and the heartbeat on to a recovered cluster."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from argosy_core.rules.ingress.floating import FLOATING
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.notify.heartbeat import HEARTBEAT, Heartbeat
from argosy_core.rules.records import MACHINES, key_of
from argosy_core.rules.steering.records import DNS_SETTINGS, ELECTION, HOLDER, DnsSettings, Election, Holder
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Store


def inherit(store: Store, replaced: Collection[str], cluster: str) -> tuple[list[Compare], list[Operation]]:
    """Return the transaction that gives ``cluster`` the settings of the ``replaced`` clusters, and of no others.

    The holder's record stays, so the keeper may take the address from a lost machine, but not from a foreign server.
    """
    values: dict[bytes, bytes] = {}
    if (item := store.live.get(ELECTION)) and (election := Election.load(item.value)).cluster in replaced:
        values[ELECTION] = replace(election, cluster=cluster).dump()
        if item := store.live.get(HOLDER):
            holder = Holder.load(item.value)
            lost = {one: server for one, server in holder.servers.items() if key_of(MACHINES, one) not in store.live}
            values[HOLDER] = replace(holder, lost_servers=holder.lost_servers | lost).dump()
    if (item := store.live.get(DNS_SETTINGS)) and (dns := DnsSettings.load(item.value)).cluster in replaced:
        values[DNS_SETTINGS] = replace(dns, cluster=cluster).dump()
    if (item := store.live.get(CONFIG)) and (config := IngressConfig.load(item.value)).acme_dns_cluster in replaced:
        values[CONFIG] = replace(config, acme_dns_cluster=cluster).dump()
    if (item := store.live.get(HEARTBEAT)) and Heartbeat.load(item.value).cluster in replaced:
        values[HEARTBEAT] = Heartbeat(cluster).dump()
    return _transaction(store, values)


def reclaim(store: Store, returned: Collection[str], cluster: str) -> tuple[list[Compare], list[Operation]]:
    """Return the transaction that takes back what the ``returned`` machines may have claimed as the former cluster.

    Writing the settings again makes their keepers check the address and the records at once, or repeat their command.
    """
    values: dict[bytes, bytes] = {}
    if (item := store.live.get(ELECTION)) and Election.load(item.value).cluster == cluster:
        values[ELECTION] = item.value
        if item := store.live.get(HOLDER):
            holder = Holder.load(item.value)
            servers = {server for machine, server in holder.lost_servers.items() if machine in returned}
            values[HOLDER] = replace(holder, released_by=tuple(sorted({*holder.released_by, *servers}))).dump()
    if (item := store.live.get(DNS_SETTINGS)) and DnsSettings.load(item.value).cluster == cluster:
        values[DNS_SETTINGS] = item.value
    if item := store.live.get(FLOATING):
        values[FLOATING] = item.value
    return _transaction(store, values)


def _transaction(store: Store, values: dict[bytes, bytes]) -> tuple[list[Compare], list[Operation]]:
    guards = [commands.modified_at(key, store.live[key].mod) for key in values]
    return guards, [commands.put(key, value) for key, value in values.items()]
