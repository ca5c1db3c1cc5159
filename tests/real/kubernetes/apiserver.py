"""kube-apiserver from conda-forge, on the loopback address of the clients' machine, and a client of it."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any, Literal

from ... import conda, real_etcd
from ...answers import Answer
from ...waiting import PATIENCE_S, wait_until
from ..members import Machines, Members, Program, long_options

VERSION = "1.34.3"


def program(name: Literal["kube-apiserver", "kubeadm"]) -> Path:
    return conda.program("kubernetes", f"kubernetes-server={VERSION}", name)


def install() -> None:
    """Download Kubernetes and etcd.  That is impossible later, on the clients' machine, which has no route out."""
    program("kube-apiserver")
    real_etcd.program("etcd")


class ApiServer:
    """``credentials``: the files of etcd's authority, and of the certificate and key with which it is called."""

    def __init__(self, machines: Machines, urls: Sequence[str], credentials: Sequence[Path], port: int = 6443) -> None:
        self.machines = machines
        self.port = port
        self.token = secrets.token_hex(8)
        self._etcd = dict(zip(("etcd-cafile", "etcd-certfile", "etcd-keyfile"), credentials, strict=True))
        self._urls = urls

    @classmethod
    def on(cls, members: Members, port: int = 6443) -> ApiServer:
        machines = members.machines
        credentials = (machines.authority, *machines.credentials(machines.client))
        return cls(machines, [members.url(number) for number in members.numbers], credentials, port)

    @contextmanager
    def running(self, *more: str) -> Iterator[ApiServer]:
        """Start it with further options, and wait until it is ready."""
        machine = self.machines.client
        certificate, key = self.machines.credentials(machine)
        tokens = machine.disk / f"tokens-{self.port}.csv"
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        options = {
            **self._etcd,
            "etcd-servers": ",".join(self._urls),
            "bind-address": "127.0.0.1",
            "secure-port": self.port,
            "advertise-address": machine.address,
            "tls-cert-file": certificate,
            "tls-private-key-file": key,
            "token-auth-file": tokens,
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": certificate,
            "service-account-signing-key-file": key,
            "service-cluster-ip-range": "10.96.0.0/24",
        }
        command = [program("kube-apiserver"), *long_options(options), *more]
        self.process = Program(machine, f"kube-apiserver-{self.port}", command)
        try:
            self.await_ready()
            yield self
        finally:
            self.process.kill()

    def await_ready(self) -> None:
        with closing(Client(self)) as client:

            def is_ready() -> bool:
                self.process.assert_running()
                return client.request("GET", "/readyz").status == 200

            wait_until("kube-apiserver to be ready", is_ready)


class Client:
    """An administrator with one connection, which is opened again after an error."""

    def __init__(self, server: ApiServer) -> None:
        self._headers = {"Authorization": f"Bearer {server.token}", "Content-Type": "application/json"}
        self._connection = HTTPSConnection("127.0.0.1", server.port, context=server.machines.https, timeout=PATIENCE_S)

    def close(self) -> None:
        self._connection.close()

    def send(self, method: str, path: str, body: Any = None) -> HTTPResponse:
        """A request whose response the caller reads."""
        try:
            self._connection.request(method, path, None if body is None else json.dumps(body).encode(), self._headers)
            return self._connection.getresponse()
        except OSError, HTTPException:
            self.close()
            raise

    def request(self, method: str, path: str, body: Any = None) -> Answer:
        return Answer.read(self.send(method, path, body))

    def ok(self, method: str, path: str, body: Any = None) -> Any:
        """A request that must succeed; its object.  While a cache is being filled, the server asks to repeat it."""

        def accepted() -> list[Answer]:
            answer = self.request(method, path, body)
            return [] if answer.status == 429 or (method, answer.status) == ("GET", 504) else [answer]

        (answer,) = accepted() or wait_until(f"{method} {path} to be accepted", accepted)
        assert answer.status in (200, 201), f"{method} {path}: {answer.status} {answer.text}"
        return answer.json()

    def namespace(self, name: str) -> str:
        """Create a namespace; returns its path."""
        self.ok("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        return f"/api/v1/namespaces/{name}"


def pod_template(name: str, mark: str, revision: int = 0) -> dict[str, Any]:
    """An object like a small pod.  For this kind, the answer to a deletion names the deletion's revision."""
    metadata = {"name": name, "annotations": {"mark": mark}, **({"resourceVersion": str(revision)} if revision else {})}
    container = {"name": "web", "image": "example.test/web:1", "ports": [{"containerPort": 80}]}
    return {"metadata": metadata, "template": {"spec": {"containers": [container]}}}


def revision_of(document: dict[str, Any]) -> int:
    """The ``resourceVersion`` of an object or a list, which is a revision of etcd."""
    return int(document["metadata"]["resourceVersion"])
