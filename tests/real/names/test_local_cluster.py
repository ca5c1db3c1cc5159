"""The resolver of ``argosy up``, which has no private network: names lead to the instances themselves."""

from __future__ import annotations

from pathlib import Path

import dns.message
import dns.query
from dns.rcode import Rcode

from cli.provision.local_cluster import DNS

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, processes_of, running


def test_names_lead_to_the_instances(tmp_path: Path) -> None:
    with running(tmp_path, 1) as cluster:

        def ask(name: str, kind: str, send=dns.query.udp) -> dns.message.Message:
            return send(dns.message.make_query(name, kind), "127.0.0.1", PATIENCE_S, DNS + cluster.offset + 1)

        def ports() -> set[int]:
            return {record.port for rrset in ask("api.internal", "SRV", dns.query.tcp).answer for record in rrset}

        cluster.submit("api@.service", f"[Service]\nExecStart=/bin/sleep 600\n[X-Argosy]\nPort=http\n{STAYS}\n")
        cluster.start("api@1", "api@2")
        assert not [process for process in processes_of(cluster.dir) if "resolver" in process.command]
        first, second = (cluster.row(f"api@{n}")["ports"]["http"] for n in (1, 2))
        wait_until("both instances", lambda: ports() == {first, second})
        assert [str(record) for record in ask("api", "A").answer[0]] == ["127.0.0.1"]
        assert ask("nothing.internal", "A").rcode() == Rcode.NXDOMAIN
        assert ask("www.example.test", "A").rcode() == Rcode.REFUSED

        (listed,) = cluster.json("service", "list")
        assert (listed["service"], listed["address"]) == ("api", None)
        assert [(one["unit"], one["machine"], one["address"], one["healthy"]) for one in listed["endpoints"]] == [
            ("api@1.service", "m1", f"127.0.0.1:{first}", True),
            ("api@2.service", "m1", f"127.0.0.1:{second}", True),
        ]
        cluster.destroy("api@1")
        wait_until("one instance", lambda: ports() == {second})
        wait_until("the metric", lambda: 'argosy_dns_queries_total{outcome="refused"} 1' in metrics_of(cluster))
    assert not processes_of(cluster.dir)


def metrics_of(cluster) -> str:
    return cluster.http(1, "GET", "/metrics").text
