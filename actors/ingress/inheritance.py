"""Passes the floating address, the DNS records and the heartbeat on to a recovered cluster."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from brain import commands
from brain.commands import Compare, Operation
from brain.store import Store
from fleet.ingress.records import CONFIG, IngressConfig
from fleet.notify.heartbeat import HEARTBEAT, Heartbeat
from fleet.steering.records import DNS_SETTINGS, ELECTION, DnsSettings, Election


def inherit(store: Store, replaced: Collection[str], cluster: str) -> tuple[list[Compare], list[Operation]]:
    """Return the transaction that gives ``cluster`` the settings of the ``replaced`` clusters, and of no others.

    The holder's record stays, so the keeper may take the address from a lost machine, but not from a foreign server.
    """
    values: dict[bytes, bytes] = {}
    if (item := store.live.get(ELECTION)) and (election := Election.load(item.value)).cluster in replaced:
        values[ELECTION] = replace(election, cluster=cluster).dump()
    if (item := store.live.get(DNS_SETTINGS)) and (dns := DnsSettings.load(item.value)).cluster in replaced:
        values[DNS_SETTINGS] = replace(dns, cluster=cluster).dump()
    if (item := store.live.get(CONFIG)) and (config := IngressConfig.load(item.value)).acme_dns_cluster in replaced:
        values[CONFIG] = replace(config, acme_dns_cluster=cluster).dump()
    if (item := store.live.get(HEARTBEAT)) and Heartbeat.load(item.value).cluster in replaced:
        values[HEARTBEAT] = Heartbeat(cluster).dump()
    guards = [commands.modified_at(key, store.live[key].mod) for key in values]
    return guards, [commands.put(key, value) for key, value in values.items()]
