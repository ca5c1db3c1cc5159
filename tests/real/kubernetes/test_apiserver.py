"""kube-apiserver on three members with TLS: the features that depend on etcd's version, and faults under load."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import closing

import pytest

from ...conformance.environment import etcd_under_test
from ...histories.check import assert_correct
from ...waiting import wait_until
from ..member_faults import inject
from ..members import Machines, Members
from .apiserver import ApiServer, Client, pod_template, revision_of
from .workload import Workload


@pytest.fixture(scope="module")
def members(etcd_machines: Machines) -> Iterator[Members]:
    with Members(etcd_machines, "kubernetes", [etcd_under_test()]).running() as made:
        yield made


@pytest.fixture(scope="module")
def server(members: Members) -> Iterator[ApiServer]:
    with ApiServer.on(members).running() as made:
        yield made


@pytest.fixture
def client(server: ApiServer) -> Iterator[Client]:
    with closing(Client(server)) as made:
        yield made


def reads_from_the_cache(client: Client) -> int:
    """Consistent lists of pod templates that did not fall back to etcd."""
    labels = 'fallback="false",group="",resource="podtemplates",success="true"'
    metrics = client.request("GET", "/metrics").text
    found = re.search(rf"^apiserver_watch_cache_consistent_read_total{{{labels}}} (\d+)", metrics, re.MULTILINE)
    return int(found[1]) if found else 0


def test_a_consistent_list_is_served_from_the_cache(client: Client) -> None:
    """After a write of another kind, only a progress notification tells the cache that it is up to date."""
    namespace, before = client.namespace("cached"), reads_from_the_cache(client)
    created = client.ok("POST", f"{namespace}/podtemplates", pod_template("one", "a"))
    other = client.ok("POST", f"{namespace}/configmaps", {"metadata": {"name": "other"}})

    def is_cached() -> bool:
        listed = client.ok("GET", f"{namespace}/podtemplates")
        assert revision_of(listed) >= revision_of(other)
        assert [revision_of(item) for item in listed["items"]] == [revision_of(created)]
        return reads_from_the_cache(client) > before

    wait_until("a list from the cache", is_cached)


def test_a_list_is_streamed(client: Client) -> None:
    namespace = client.namespace("streamed")
    for name in ("one", "two"):
        client.ok("POST", f"{namespace}/podtemplates", pod_template(name, "a"))
    other = client.ok("POST", f"{namespace}/configmaps", {"metadata": {"name": "other"}})
    client.ok("GET", f"{namespace}/podtemplates")  # until the cache is filled, a watch is refused
    query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    with client.send("GET", f"{namespace}/podtemplates?{query}") as stream:
        assert stream.status == 200, stream.read()
        *added, end = (json.loads(stream.readline()) for _ in range(3))
    assert sorted((e["type"], e["object"]["metadata"]["name"]) for e in added) == [("ADDED", "one"), ("ADDED", "two")]
    assert end["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
    assert revision_of(end["object"]) >= revision_of(other)


def test_objects_lists_and_watches_stay_correct_through_kills_and_partitions(
    server: ApiServer, members: Members
) -> None:
    with Workload(server, members).running() as workload:
        workload.await_writes(20)
        for fault in ("leader killed", "leader isolated", "follower killed", "follower isolated", "all killed"):
            inject(fault, members, workload)
    assert_correct(workload.history)
    watched = [response for w in workload.history.watches if w.client == "informer" for response in w.responses]
    assert any(response.events for response in watched)
    members.assert_unbroken()
    server.await_ready()
