"""The messages that one write costs on real links."""

from __future__ import annotations

from collections import Counter

from prometheus_client.parser import text_string_to_metric_families

from ...waiting import wait_until
from ..cluster import Cluster


def sent(cluster: Cluster) -> Counter[str]:
    """Raft's messages that all hosts have sent, by kind and without heartbeats."""
    total = Counter[str]()
    for number in (1, 2, 3):
        for family in text_string_to_metric_families(cluster.http(number, "GET", "/metrics").text):
            if family.name == "argosy_raft_sent_messages":
                total.update({sample.labels["kind"]: int(sample.value) for sample in family.samples})
    del total["heartbeat"], total["heartbeat_reply"]
    return total


def test_a_lone_write_takes_four_messages_and_two_commit_notices(cluster: Cluster) -> None:
    """A heartbeat during a write may add messages, so writes are repeated until one is undisturbed."""

    def cost_of_a_write() -> Counter[str]:
        leader, before = int(cluster.leader()[1:]), sent(cluster)
        cluster.http(leader, "PUT", "/v2/keys/lone", {"value": "write"})
        return sent(cluster) - before

    wait_until("an undisturbed write", lambda: cost_of_a_write() == {"append": 4, "append_reply": 2})
