"""The resolver of ``argosy up``, which has no private network: names lead to the instances themselves."""

from __future__ import annotations

from pathlib import Path

import dns.message
import dns.query
import pytest
from dns.rcode import Rcode

from argosy.cli.provision.local_cluster import DNS
from argosy.host.config import ConfigError, load

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, processes_of, running


@pytest.mark.slow("It adds little to the merge check.")
def test_the_settings_of_the_resolver() -> None:
    def settings(**flags: object) -> tuple[object, object]:
        config = load(None, {"data-dir": "/data", **flags})
        return config.dns_address, config.dns_forwarders

    assert settings() == (None, None)
    assert settings(dns="[::1]:5301", dns_forward=["none"]) == (("::1", 5301), ())
    assert settings(dns_forward=["2001:db8::1", "192.0.2.1:54"])[1] == (("2001:db8::1", 53), ("192.0.2.1", 54))
    for address in ("0.0.0.0:53", "192.0.2.1:53", "localhost:53", "127.0.0.1:0", "127.0.0.1:x"):
        with pytest.raises(ConfigError, match=r"--dns: .* is not a loopback address"):
            settings(dns=address)
    for servers in (["dns.test"], ["none", "192.0.2.1"], ["192.0.2.1:70000"]):
        with pytest.raises(ConfigError, match=r"--dns-forward: .* is not an IP address"):
            settings(dns_forward=servers)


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
        refused = 'argosy_dns_queries_total{outcome="refused"} 1'
        wait_until("the metric", lambda: refused in cluster.http(1, "GET", "/metrics").text)
    assert not processes_of(cluster.dir)
