"""Members that run as the console script ``etcd``, and clients of their v2 and v3 APIs."""

from __future__ import annotations

import base64
import json
import shutil
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from argosy.cli.provision import local_cluster

from ..answers import Answer
from ..conformance.environment import etcd_under_test
from ..conformance.servers import Stream, plain_variables
from ..waiting import PATIENCE_S, wait_until
from . import exits
from .cluster import port_offset

#: Seconds within which a healthy peer answers anything that need not wait.
ANSWER_S = 8.0
#: Seconds within which a cluster has a leader again, or an event has come.
SOON_S = PATIENCE_S
#: Strings in a log that indicate a failure.
BROKEN = ("Traceback", " failed", "CRITICAL")
ALL = {"key": "AA==", "range_end": "AA=="}


def b64(data: bytes | str) -> str:
    """Bytes as the gateway takes them."""
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def text(data: str) -> str:
    """Decode a base64 string as text."""
    return base64.b64decode(data).decode()


def prefix(start: str) -> dict[str, str]:
    """The range of all keys with a prefix."""
    return {"key": b64(start), "range_end": b64(start[:-1].encode() + bytes([ord(start[-1]) + 1]))}


class Peers:
    """``etcd`` processes, each of which may be killed and started again."""

    def __init__(self, folder: Path, offset: int, founders: int, more: int = 0) -> None:
        self.folder = folder
        self.founders = founders
        self.client_ports = [local_cluster.HTTP + n + offset for n in range(1, founders + more + 1)]
        self.links = [local_cluster.TRANSPORT + n + offset for n in range(1, founders + more + 1)]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self._seen: dict[int, int] = {}

    # -- processes -----------------------------------------------------------------------------

    def data(self, number: int) -> Path:
        """The data directory of a peer."""
        return self.folder / f"m{number}"

    def log(self, number: int) -> Path:
        """Where a peer's log goes."""
        return self.folder / f"m{number}.log"

    def start(self, number: int, existing: bool = False) -> None:
        """Start a peer, for the first time or again."""
        client, peer = f"http://127.0.0.1:{self.client_ports[number]}", f"http://127.0.0.1:{self.links[number]}"
        members = sorted({*range(self.founders), number})
        bound: list[str | Path] = ["setpriv", "--pdeathsig", "KILL", "--"] if shutil.which("setpriv") else []
        command: list[str | Path] = [
            *bound,
            etcd_under_test(),
            "--name",
            f"m{number}",
            "--data-dir",
            self.data(number),
            "--listen-client-urls",
            client,
            "--advertise-client-urls",
            client,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster",
            ",".join(f"m{n}=http://127.0.0.1:{self.links[n]}" for n in members),
            "--initial-cluster-state",
            "existing" if existing else "new",
            "--initial-cluster-token",
            self.folder.name,
        ]
        with self.log(number).open("ab") as output:
            self.processes[number] = subprocess.Popen(
                command,
                cwd=self.folder,
                env=plain_variables(),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        exits.watch(f"member {number}", self.processes[number], Path(output.name))

    def kill(self, number: int) -> None:
        """SIGKILL, and wait for the end."""
        process = self.processes.pop(number)
        process.send_signal(signal.SIGKILL)
        process.wait(PATIENCE_S)

    def kill_all(self) -> None:
        """Kill all peers."""
        for number in list(self.processes):
            self.kill(number)

    def rss_mb(self, number: int) -> float:
        """Resident memory of a peer."""
        for line in Path(f"/proc/{self.processes[number].pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) / 1024
        raise AssertionError("no VmRSS")

    # -- requests --------------------------------------------------------------------------------

    def ask(
        self,
        number: int,
        method: str,
        target: str,
        body: bytes | None = None,
        headers: dict[str, str] | None = None,
        seconds: float = ANSWER_S,
    ) -> Answer:
        """One request to a peer, on a connection of its own; raises when no answer comes."""
        connection = HTTPConnection("127.0.0.1", self.client_ports[number], timeout=seconds)
        try:
            connection.request(method, target, body, headers or {})
            return Answer.read(connection.getresponse(), errors="backslashreplace")
        finally:
            connection.close()

    def v3(self, number: int, path: str, message: Any, token: str = "", seconds: float = ANSWER_S) -> Answer:
        """One message to the gateway; bytes are sent as they are."""
        body = message if isinstance(message, bytes) else json.dumps(message).encode()
        headers = {"Authorization": token} if token else {}
        return self.ask(number, "POST", f"/v3/{path}", body, headers, seconds)

    def did(self, number: int, path: str, message: Any, token: str = "") -> Any:
        """As :meth:`v3`, but the request must succeed; returns its JSON."""
        answer = self.v3(number, path, message, token)
        assert answer.status == 200, f"{path} {message}: {answer.status} {answer.text}"
        return answer.json()

    def v2(
        self,
        number: int,
        method: str,
        key: str,
        form: dict[str, str] | None = None,
        login: tuple[str, str] | None = None,
    ) -> Answer:
        """One request to ``/v2/keys``; a form goes into the body."""
        headers = {"Content-Type": "application/x-www-form-urlencoded"} if form is not None else {}
        if login is not None:
            headers["Authorization"] = "Basic " + b64(":".join(login))
        body = urlencode(form).encode() if form is not None else None
        return self.ask(number, method, f"/v2/keys{key}", body, headers)

    def put(self, number: int, key: str, value: str = "", **more: Any) -> int:
        """A v3 put; its revision."""
        answer = self.did(number, "kv/put", {"key": b64(key), "value": b64(value), **more})
        return int(answer["header"]["revision"])

    def keys(self, number: int, start: str) -> list[dict[str, Any]]:
        """All pairs below a prefix, in order of creation."""
        asked = {**prefix(start), "sort_target": "CREATE", "sort_order": "ASCEND"}
        found: list[dict[str, Any]] = self.did(number, "kv/range", asked).get("kvs", [])
        return found

    def stream(self, number: int, target: str, message: Any = None, token: str = "") -> Stream:
        """An answer that does not end: v3 with a message (or documents, as bytes), v2 without."""
        if message is None:
            return Stream(self.client_ports[number], "GET", target, None, {})
        body = message if isinstance(message, bytes) else json.dumps(message).encode()
        return Stream(self.client_ports[number], "POST", target, body, {"Authorization": token} if token else {})

    @contextmanager
    def watch(self, number: int, *messages: dict[str, Any], token: str = "") -> Iterator[Watcher]:
        """A v3 watch stream; each message is one document."""
        body = b"\n".join(json.dumps(m).encode() for m in messages)
        with self.stream(number, "/v3/watch", body, token) as stream:
            yield Watcher(stream)

    # -- status ----------------------------------------------------------------------------------

    def await_whole(self) -> None:
        """Wait until every running peer says that it is healthy."""
        for number in self.processes:
            wait_until(f"peer {number}", partial(self.is_healthy, number))

    def is_healthy(self, number: int) -> bool:
        """Whether a peer reports that it is healthy."""
        return self.ask(number, "GET", "/health").status == 200

    def members(self, number: int) -> list[str]:
        """The ids of all members, as one peer knows them."""
        return [m["ID"] for m in self.did(number, "cluster/member/list", {})["members"]]

    def status(self, number: int) -> Any:
        """The status that a peer reports."""
        return self.did(number, "maintenance/status", {})

    def leader(self) -> int:
        """The number of the peer that all agree leads."""

        def poll() -> list[int]:
            found = {n: self.status(n) for n in self.processes}
            leaders = {s.get("leader") for s in found.values()}
            return [n for n, s in found.items() if leaders == {s["header"]["member_id"]}]

        return wait_until("one leader", poll)[0]

    def move_leadership(self, source: int, target: int) -> None:
        """Transfer the leadership, and wait until the target leads."""
        member = self.status(target)["header"]["member_id"]
        self.did(source, "maintenance/transfer-leadership", {"targetID": member})
        wait_until("the new leader", lambda: self.leader() == target)

    def mark(self) -> None:
        """Ignore what has been logged so far."""
        self._seen = {n: self.log(n).stat().st_size for n in range(len(self.client_ports)) if self.log(n).exists()}

    def complaints(self) -> list[str]:
        """Lines since the mark that indicate a failure."""
        found = []
        for number in range(len(self.client_ports)):
            if self.log(number).exists():
                said = self.log(number).read_bytes()[self._seen.get(number, 0) :].decode(errors="replace")
                found += [f"m{number}: {line}" for line in said.splitlines() if any(w in line for w in BROKEN)]
        return found


class Watcher:
    """The reading end of a v3 watch stream."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self.messages: list[dict[str, Any]] = []

    def message(self, seconds: float = SOON_S) -> dict[str, Any]:
        """The next message."""
        line = self._stream.line(seconds)
        assert line is not None, f"no message within {seconds} s; before: {self.messages[-3:]}"
        found: dict[str, Any] = json.loads(line)
        self.messages.append(found)
        result: dict[str, Any] = found.get("result", found)
        return result

    def created(self) -> int:
        """Wait until the watch is created; returns its revision."""
        result = self.message()
        assert result.get("created") and not result.get("canceled"), result
        return int(result["header"]["revision"])

    def events(self, count: int) -> list[dict[str, Any]]:
        """The next ``count`` events."""
        found: list[dict[str, Any]] = []
        while len(found) < count:
            found += self.message().get("events", [])
        assert len(found) == count, found
        return found


@contextmanager
def running(folder: Path, founders: int, more: int = 0) -> Iterator[Peers]:
    """Running peers, which are killed afterwards."""
    with port_offset(founders + more) as offset:
        peers = Peers(folder, offset, founders, more)
        try:
            for number in range(founders):
                peers.start(number)
            peers.await_whole()
            yield peers
        finally:
            peers.kill_all()


@contextmanager
def undisturbed(peers: Peers) -> Iterator[Peers]:
    """Wait until the peers are healthy, and assert afterwards that they logged no failure."""
    peers.await_whole()
    peers.mark()
    yield peers
    assert peers.complaints() == []


def create(start: str, **more: Any) -> dict[str, Any]:
    """A request for a watch of a prefix."""
    return {"create_request": {**prefix(start), **more}}


class Background:
    """A blocking call in its own thread."""

    def __init__[T](self, call: Callable[[], T]) -> None:
        self.result: Any = None
        self.error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, args=(call,), daemon=True)
        self._thread.start()

    def _run(self, call: Callable[[], Any]) -> None:
        try:
            self.result = call()
        except (OSError, HTTPException, AssertionError) as error:
            self.error = error

    @property
    def waits(self) -> bool:
        """Whether there is no answer yet."""
        return self._thread.is_alive()

    def join(self, seconds: float = SOON_S) -> Any:
        """The answer."""
        self._thread.join(seconds)
        assert not self._thread.is_alive(), "no answer in time"
        if self.error is not None:
            raise self.error
        return self.result


class OpenRequest:
    """A request whose body comes in chunks and stays open; its answer is read meanwhile."""

    def __init__(self, port: int, path: str, *headers: str) -> None:
        self._raw = socket.create_connection(("127.0.0.1", port), timeout=SOON_S)
        head = [f"POST {path} HTTP/1.1", "Host: x", "Transfer-Encoding: chunked", *headers, "", ""]
        self._raw.sendall("\r\n".join(head).encode())
        self._got = b""
        self.status = 0

    def send(self, document: Any) -> None:
        """One chunk; bytes are sent as they are."""
        body = document if isinstance(document, bytes) else json.dumps(document).encode()
        self.send_raw(b"%x\r\n%b\r\n" % (len(body), body))

    def send_raw(self, data: bytes) -> None:
        """Send bytes without chunk framing."""
        self._raw.sendall(data)

    def end(self) -> None:
        """The last chunk: no more of the body."""
        self.send_raw(b"0\r\n\r\n")

    def message(self, seconds: float = SOON_S) -> Any:
        """The next line that is JSON: a message of the stream, or a whole answer of an error."""
        self._raw.settimeout(seconds)
        while True:
            *lines, self._got = self._got.split(b"\n")
            for n, line in enumerate(lines):
                if line.startswith(b"HTTP/1.1 "):
                    self.status = int(line.split()[1])
                elif line.startswith(b"{"):
                    self._got = b"\n".join([*lines[n + 1 :], self._got])
                    return json.loads(line)
            if self._got.startswith(b"{") and self._got.endswith(b"}"):  # an error body has no final newline
                with suppress(ValueError):  # or it is a piece of a message that ends like one
                    found = json.loads(self._got)
                    self._got = b""
                    return found
            data = self._raw.recv(65536)
            assert data, "the connection is closed"
            self._got += data

    def ended(self) -> bool:
        """Whether the connection is closed without a further message."""
        self._raw.settimeout(SOON_S)
        rest = self._got
        while data := self._raw.recv(65536):
            rest += data
        return b"{" not in rest

    def close(self) -> None:
        """Close the connection."""
        self._raw.close()

    def __enter__(self) -> OpenRequest:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
