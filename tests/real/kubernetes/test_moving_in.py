"""A cluster of Kubernetes moves from etcd to Argosy with a snapshot."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any

from ... import real_etcd
from ...conformance.environment import etcd_under_test
from ...waiting import wait_until
from ..cluster import argosy_command
from ..load import b64
from ..members import Machines, Members, long_options
from .apiserver import ApiServer, Client, pod_template, revision_of

NAMESPACE = "/api/v1/namespaces/shop"
WIDGETS = "/apis/example.test/v1/namespaces/shop/widgets"
DEFINITION = {
    "metadata": {"name": "widgets.example.test"},
    "spec": {
        "group": "example.test",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        ],
    },
}
#: What a starting kube-apiserver writes about itself.
REWRITTEN = {"leases", "endpoints", "endpointslices"}


def populate(client: Client) -> None:
    """Objects that were created, updated and deleted, a large one, one with a lease, and one of a custom kind."""
    client.namespace("shop")
    templates = f"{NAMESPACE}/podtemplates"
    for number in range(30):
        created = client.ok("POST", templates, pod_template(f"web-{number}", "first"))
        if number % 3 == 1:
            client.ok("PUT", f"{templates}/web-{number}", pod_template(f"web-{number}", "second", revision_of(created)))
        elif number % 3 == 2:
            client.ok("DELETE", f"{templates}/web-{number}")
    client.ok(
        "POST", f"{NAMESPACE}/secrets", {"metadata": {"name": "large"}, "data": {"a": b64(bytes(range(256)) * 3000)}}
    )
    client.ok("POST", f"{NAMESPACE}/services", {"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}})
    client.ok("POST", f"{NAMESPACE}/events", {"metadata": {"name": "started"}, "involvedObject": {"namespace": "shop"}})
    client.ok("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    widget = {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "one"}}
    wait_until("the custom kind", lambda: client.request("POST", WIDGETS, widget).status == 201)


def all_objects(client: Client) -> dict[str, list[Any]]:
    """Those of every kind that is stored, by the path of its list."""

    def groups() -> list[str]:
        found = [group["preferredVersion"]["groupVersion"] for group in client.ok("GET", "/apis")["groups"]]
        return found if "example.test/v1" in found and client.request("GET", WIDGETS).status == 200 else []

    objects = {}
    for group in ["/api/v1", *(f"/apis/{version}" for version in wait_until("the custom kind", groups))]:
        for kind in client.ok("GET", group)["resources"]:
            if "watch" in kind["verbs"] and kind["name"] not in REWRITTEN:
                objects[f"{group}/{kind['name']}"] = client.ok("GET", f"{group}/{kind['name']}")["items"]
    return objects


def lease_of_the_event(members: Members) -> tuple[str, str]:
    """Its id, and the seconds for which it was granted."""
    (pair,) = members.request(0, "/v3/kv/range", {"key": b64("/registry/events/shop/started")}).json()["kvs"]
    return pair["lease"], members.request(0, "/v3/lease/timetolive", {"ID": pair["lease"]}).json()["grantedTTL"]


def save(members: Members, snapshot: Path) -> None:
    machines = members.machines
    certificate, key = machines.credentials(machines.client)
    options = long_options({"endpoints": members.url(0), "cacert": machines.authority, "cert": certificate, "key": key})
    options.append("--dial-timeout=60s")
    machines.client.ok("env", "-i", str(real_etcd.program("etcdctl")), *options, "snapshot", "save", str(snapshot))


def test_a_snapshot_of_etcd_is_restored_and_serves_the_same_objects(etcd_machines: Machines, tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot.db"
    with Members(etcd_machines, "old", [real_etcd.program("etcd")], size=1).running() as old:
        with ApiServer.on(old).running() as server, closing(Client(server)) as client:
            populate(client)
            before = all_objects(client)
            last = revision_of(client.ok("GET", f"{NAMESPACE}/podtemplates"))
        lease = lease_of_the_event(old)
        save(old, snapshot)
    assert len(before["/api/v1/podtemplates"]) == 20

    new = Members(etcd_machines, "new", [etcd_under_test()])
    for number in new.numbers:
        restore = ("cluster", "snapshot", "restore", str(snapshot), *long_options(new.identity(number)))
        etcd_machines.servers[number].ok(argosy_command(), *restore)
    with new.running(), ApiServer.on(new).running() as server, closing(Client(server)) as client:
        assert all_objects(client) == before
        assert lease_of_the_event(new) == lease
        known = before["/api/v1/podtemplates"][0]
        name = known["metadata"]["name"]
        update = ("PUT", f"{NAMESPACE}/podtemplates/{name}", pod_template(name, "moved", revision_of(known)))
        assert revision_of(client.ok(*update)) > last
        assert client.request(*update).status == 409
        new.assert_unbroken()
