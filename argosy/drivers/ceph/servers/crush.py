"""Makes Ceph's CRUSH map follow the storage's record. The methods block, and each step can be repeated.

The hosts stay in Ceph's default tree, and are linked into a second one, which groups them by failure domain.

Building that tree moves no data, and reverting restores the former places. Moving the hosts within one tree would
reshuffle the data at every step, and a host without a site would leave some data with two copies. Ceph's stretch mode
is not used, because it needs four copies, and still a third site.
"""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import unquote

from msgspec import Struct

from argosy_core.rules.storage.cluster import COPIES, Spread, StorageCluster
from argosy_core.rules.storage.spread import wanted_domains

from ...network.programs import run_program
from .connection import Ceph
from .survey import OsdMap

_ROOT = "spread"
_DOMAIN_TYPE = "datacenter"
_DOMAIN_PREFIX = "at-"
_RULES = {Spread.MACHINES: "replicated_rule", Spread.SITES: "sites", Spread.PROVIDERS: "providers"}
#: With Ceph's 50 draws, some data would get no copy in a site that has far fewer members than another.
_TRIES = 250


class _Item(Struct):
    id: int


class _Bucket(Struct):
    id: int
    name: str
    items: list[_Item]


class _Rule(Struct):
    rule_id: int
    rule_name: str


class _Tunables(Struct):
    choose_total_tries: int


class _Dump(Struct):
    buckets: list[_Bucket]
    rules: list[_Rule]
    tunables: _Tunables


class CrushMap:
    """The map as it was when this object was made."""

    def __init__(self, ceph: Ceph) -> None:
        self._ceph = ceph
        self._osd_map = ceph.read(OsdMap, "osd dump")
        dump = ceph.read(_Dump, "osd crush dump")
        self._tries = dump.tunables.choose_total_tries
        rules = {rule.rule_id: rule.rule_name for rule in dump.rules}
        self._rules = {pool.pool_name: rules.get(pool.crush_rule) for pool in self._osd_map.pools}
        names = {bucket.id: bucket.name for bucket in dump.buckets}
        self._children = {
            bucket.name: [names[item.id] for item in bucket.items if item.id in names] for bucket in dump.buckets
        }
        self._hosts = {bucket: self._children[bucket] for bucket in self._children.get(_ROOT, ())}

    @property
    def spread(self) -> Spread:
        """The failure domains that all pools respect."""
        used = set(self._rules.values())
        return next((spread for spread, rule in _RULES.items() if used == {rule}), Spread.MACHINES)

    @property
    def domains(self) -> dict[str, str]:
        """The failure domain of each host that has one."""
        return {host: _domain_of(bucket) for bucket, hosts in self._hosts.items() for host in hosts}

    def follow(self, cluster: StorageCluster, config: Path) -> None:
        """Change what differs from the record. Additions come first, so the rule in use always finds its hosts."""
        if cluster.spread is None:
            return
        wanted = {host: _bucket_of(name) for host, name in wanted_domains(cluster).items() if host in self._children}
        if wanted and self._tries < _TRIES:
            self._raise_tries(config)
        for host, bucket in wanted.items():
            if host not in self._hosts.get(bucket, ()):
                self._ceph.run("osd crush link", name=host, args=[f"root={_ROOT}", f"{_DOMAIN_TYPE}={bucket}"])
        if not cluster.is_spread or len(set(wanted.values())) >= COPIES:
            self._use_rule(cluster.spread)
        self._prune(wanted)

    def _raise_tries(self, config: Path) -> None:
        """No command sets this tunable. The monitors refuse the edited map if theirs has changed meanwhile."""
        file = config.with_name("crush-map")
        command = ["ceph", "-c", str(config), "osd"]
        run_program([*command, "getcrushmap", "-o", str(file)])
        run_program(["crushtool", "-i", str(file), "--set-choose-total-tries", str(_TRIES), "-o", str(file)])
        run_program([*command, "setcrushmap", "-i", str(file), str(self._osd_map.crush_version)])
        file.unlink()

    def _use_rule(self, spread: Spread) -> None:
        rule = _RULES[spread]
        pools = [pool for pool, used in self._rules.items() if used != rule]
        if pools and spread is not Spread.MACHINES:
            self._ceph.run("osd crush rule create-replicated", name=rule, root=_ROOT, type=_DOMAIN_TYPE)
        for pool in pools:
            self._ceph.run("osd pool set", pool=pool, var="crush_rule", val=rule)

    def _prune(self, wanted: dict[str, str]) -> None:
        for bucket, hosts in self._hosts.items():
            for host in hosts:
                if wanted.get(host) != bucket:
                    self._ceph.run("osd crush unlink", name=host, ancestor=bucket)
            if bucket not in wanted.values():
                self._ceph.run("osd crush rm", name=bucket)


def _bucket_of(domain: str) -> str:
    """Escape what Ceph does not accept in a name as a URL would, but with an underscore."""
    return _DOMAIN_PREFIX + re.sub(r"[^A-Za-z0-9.-]", lambda match: "_" + match[0].encode().hex("_"), domain)


def _domain_of(bucket: str) -> str:
    return unquote(bucket.removeprefix(_DOMAIN_PREFIX).replace("_", "%"))
