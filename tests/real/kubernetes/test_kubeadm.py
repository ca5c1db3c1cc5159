"""kubeadm: its manifest starts the executable, and its preflight checks accept it as an external etcd."""

from __future__ import annotations

import json
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from typing import Any

import yaml

from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.lab.network import in_network

from ... import real_etcd
from ...conformance.environment import etcd_under_test
from ...waiting import wait_until
from ..members import Machines, Members, Program
from .apiserver import VERSION, ApiServer, Client, pod_template, program


def init_phase(machine: Machine, etcd: dict[str, Any], *words: str) -> str:
    """Run a phase of ``kubeadm init``; its output.  It finds no other programs, so it loads no kernel module."""
    node = {"name": machine.name, "criSocket": "unix:///run/no-runtime.sock", "imagePullPolicy": "Never"}
    documents = {
        "InitConfiguration": {"localAPIEndpoint": {"advertiseAddress": machine.address}, "nodeRegistration": node},
        "ClusterConfiguration": {
            "kubernetesVersion": f"v{VERSION}",
            "certificatesDir": str(machine.disk / "pki"),
            "etcd": etcd,
        },
    }
    config = machine.disk / "kubeadm.yaml"
    texts = (json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": k, **body}) for k, body in documents.items())
    config.write_text("\n---\n".join(texts))
    done = machine.run("env", "-i", str(program("kubeadm")), "init", "phase", *words, f"--config={config}")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def passes(machine: Machine, container: dict[str, Any], probe: str) -> bool:
    """Send a probe of the manifest, as the kubelet does."""
    target = container[probe]["httpGet"]
    (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == target["port"])
    with in_network(machine.process), closing(HTTPConnection(target["host"], port, timeout=10)) as connection:
        connection.request("GET", target["path"])
        return connection.getresponse().status == 200


def test_the_manifest_starts_a_member_that_passes_its_probes_and_serves_kubernetes(etcd_machines: Machines) -> None:
    machine = etcd_machines.servers[0]
    phase = partial(init_phase, machine, {"local": {"dataDir": str(machine.disk / "local")}})
    for certificate in ("etcd-ca", "etcd-server", "etcd-peer", "apiserver-etcd-client"):
        phase("certs", certificate)
    phase("etcd", "local")
    manifest = yaml.safe_load(machine.ok("cat", "/etc/kubernetes/manifests/etcd.yaml"))
    (container,) = manifest["spec"]["containers"]
    executable, *options = container["command"]
    assert executable == "etcd"
    member = Program(machine, "local", [etcd_under_test(), *options])
    try:
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            wait_until(probe, lambda: member.assert_running() or passes(machine, container, probe))
        url = manifest["metadata"]["annotations"]["kubeadm.kubernetes.io/etcd.advertise-client-urls"]
        files = ("etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key")
        server = ApiServer(etcd_machines, [url], [machine.disk / "pki" / name for name in files])
        with server.running(), closing(Client(server)) as client:
            path = client.namespace("local") + "/podtemplates"
            assert client.ok("POST", path, pod_template("one", "a")) == client.ok("GET", f"{path}/one")
    finally:
        member.kill()


def complaints_about(members: Members) -> list[str]:
    """The findings of the checks of etcd.  Other checks fail, because the machine has no kubelet and no runtime."""
    machines = members.machines
    certificate, key = map(str, machines.credentials(machines.client))
    endpoints = [members.url(number) for number in members.numbers]
    etcd = {"endpoints": endpoints, "caFile": str(machines.authority), "certFile": certificate, "keyFile": key}
    words = ("preflight", "--dry-run", "--ignore-preflight-errors=all", "--v=1")
    output = init_phase(machines.client, {"external": etcd}, *words)
    assert "validating the external etcd version" in output
    return [line for line in output.splitlines() if "ExternalEtcd" in line]


def test_the_preflight_checks_accept_three_members_as_an_external_etcd(etcd_machines: Machines) -> None:
    with Members(etcd_machines, "external", [etcd_under_test()]).running() as members:
        assert complaints_about(members) == []


def test_the_same_checks_refuse_an_older_etcd(etcd_machines: Machines) -> None:
    with Members(etcd_machines, "older", [real_etcd.program("etcd")], size=1).running() as members:
        (complaint,) = complaints_about(members)
    assert "only supports external etcd version >= 3.5.2" in complaint
