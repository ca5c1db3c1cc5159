"""What the store costs a container, beside the same requests on the loopback of its machine."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

from argosy.cli.demo.lab.network import in_network
from argosy_core.rules.store_endpoint import ADDRESS
from tests.real.network.images import MUSL
from tests.real.network.site import missing, running_site

from ..lab import Lab, MissingError
from ..table import Row

_UNIT = f"[Container]\nImage={MUSL}\nExec=sleep infinity\nRunInit=yes\n[X-Argosy]\nKeys=/bench write\n"
_ROUNDS = 15
_REQUESTS = 200
_GOAL = 1.2


class _Client:
    """Two connections from one network namespace. The second one watches a key of its own."""

    def __init__(self, stack: ExitStack, process: Path, address: tuple[str, int], folder: str) -> None:
        self._requests, watching = (stack.enter_context(closing(HTTPConnection(*address))) for _ in range(2))
        with in_network(process):
            for connection in (self._requests, watching):
                connection.connect()
                connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._key = f"/v2/keys/{folder}/key"
        self._watched = f"/v2/keys/{folder}/watched"
        watching.request("GET", f"{self._watched}?wait=true&stream=true")
        self._events = watching.getresponse()
        self.write()

    def _ask(self, method: str, path: str) -> None:
        self._requests.request(method, path)
        response = self._requests.getresponse()
        text = response.read()
        assert response.status < 300, text

    def read(self) -> None:
        self._ask("GET", self._key)

    def write(self) -> None:
        self._ask("PUT", f"{self._key}?value=1")

    def watch(self) -> None:
        """Write the watched key, and wait for the event."""
        self._ask("PUT", f"{self._watched}?value=1")
        assert self._events.readline()


def _microseconds(request: Callable[[], None]) -> float:
    began = time.perf_counter()
    for _ in range(_REQUESTS):
        request()
    return (time.perf_counter() - began) / _REQUESTS * 1e6


def _row(work: str, inside: Callable[[], None], outside: Callable[[], None]) -> Row:
    rounds = sorted(
        ((_microseconds(inside), _microseconds(outside)) for _ in range(_ROUNDS)), key=lambda r: r[0] / r[1]
    )
    ours, peer = rounds[_ROUNDS // 2]
    ratio = median(first / second for first, second in rounds)
    return Row(work, f"{ours:.0f} µs", f"loopback {peer:.0f} µs", f"{ratio:.2f}", f"at most {_GOAL}", ratio <= _GOAL)


def requests(lab: Lab) -> list[Row]:
    """A read, a write and the delivery of a watch from a container, on one server."""
    if reason := missing():
        raise MissingError(reason)
    folder = lab.folder / "container-store"
    folder.mkdir()
    with running_site(folder, agents=0) as site, ExitStack() as stack:
        site.submit({"client.container": _UNIT})
        site.ok("unit", "start", "client")
        inside = _Client(stack, site.process_of("client"), ADDRESS, "bench")
        outside = _Client(stack, site[1].process, ("127.0.0.1", site.port(1)), "unnamed")
        return [
            _row("a read from a container", inside.read, outside.read),
            _row("a write from a container", inside.write, outside.write),
            _row("a write and its event in a container", inside.watch, outside.watch),
        ]
