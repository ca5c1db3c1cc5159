"""Single members of an ``etcd`` program, ours or the real one, that a test starts and stops with flags of its own."""

from __future__ import annotations

import base64
import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from argosy.cli.provision import local_cluster

from .. import real_etcd
from ..answers import Answer
from ..host_logs import HOST_LOGS
from ..waiting import wait_until
from . import suite
from .servers import plain_variables

#: Seconds for a request, and for a program to end.
SLOW_S = 60


def b64(data: bytes | str) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def ask(port: int, method: str, target: str, body: bytes | None = None, **headers: str) -> Answer:
    """One request; the status is 0 if nothing listens."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=SLOW_S)) as connection:
        try:
            connection.request(method, target, body, headers)
            return Answer.read(connection.getresponse())
        except ConnectionError as error:
            return Answer(0, {}, str(error))


class Member:
    """Member ``number``, from 1, on the ports of a local cluster's machine."""

    def __init__(self, home: Path, offset: int, number: int = 1) -> None:
        self.name = f"m{number}"
        self.port = local_cluster.HTTP + number + offset
        self.spare_port = local_cluster.GRPC + number + offset
        self.url = f"http://127.0.0.1:{self.port}"
        self.peer_url = f"http://127.0.0.1:{local_cluster.TRANSPORT + number + offset}"
        self.home = home
        self.data = home / self.name
        self.log = home / f"{self.name}.log"
        self.token = ""
        home.mkdir(exist_ok=True)

    @property
    def flags(self) -> list[str]:
        """The flags of a cluster of this member alone; later ones override them."""
        return [
            f"--name={self.name}",
            f"--data-dir={self.data}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={self.name}={self.peer_url}",
        ]

    @contextmanager
    def started(self, *command: str | Path) -> Iterator[subprocess.Popen[bytes]]:
        """Run a command, and stop it in an orderly way afterwards."""
        with suite.started(list(command), self.home, plain_variables(), self.log) as process:
            HOST_LOGS.follow(self.log)
            yield process
            process.send_signal(signal.SIGTERM)
            process.wait(SLOW_S)

    @contextmanager
    def running(self, program: Path, *flags: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run ``program`` as this member, and wait until it is healthy."""
        with self.started(program, *self.flags, *flags) as process:
            self.await_health()
            yield process

    def await_health(self) -> None:
        wait_until(f"{self.name} to be healthy (see {self.log})", lambda: self.get("/health").status == 200)

    def get(self, target: str, **headers: str) -> Answer:
        return ask(self.port, "GET", target, **headers)

    def attempt(self, path: str, /, **message: Any) -> Answer:
        """One message to the JSON gateway."""
        headers = {"Authorization": self.token} if self.token else {}
        return ask(self.port, "POST", f"/v3/{path}", json.dumps(message).encode(), **headers)

    def call(self, path: str, /, **message: Any) -> dict[str, Any]:
        """The answer to a message that must succeed; its header is replaced by the revision."""
        answer = self.attempt(path, **message)
        assert answer.status == 200, answer.text
        fields = answer.json()
        return {"revision": int(fields.pop("header").get("revision", 0)), **fields}

    def put(self, key: bytes | str, value: bytes | str, **more: Any) -> int:
        return self.call("kv/put", key=b64(key), value=b64(value), **more)["revision"]

    def everything(self, revision: int = 0) -> dict[str, Any]:
        return self.call("kv/range", key=b64("\0"), range_end=b64("\0"), revision=revision)

    def log_in(self, name: str, password: str) -> None:
        self.token = ""
        self.token = self.call("auth/authenticate", name=name, password=password)["token"]

    def etcdctl(self, *words: str | Path) -> subprocess.CompletedProcess[bytes]:
        """Run the ``etcdctl`` of 3.5."""
        command = [real_etcd.program("etcdctl"), f"--endpoints={self.url}", f"--command-timeout={SLOW_S}s"]
        command += [f"--dial-timeout={SLOW_S}s", *words]
        return subprocess.run(command, capture_output=True, env=plain_variables(), check=False)


def initial_cluster(members: list[Member]) -> str:
    return "--initial-cluster=" + ",".join(f"{member.name}={member.peer_url}" for member in members)
