"""A stand-in for a container: a network namespace on the bridge, whose packets pass the same rules as a container's.

The namespace has no name and no process.  It belongs to one thread, and disappears with it, also if the host is killed.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import queue
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import SUBNET_PREFIX, bridge_address, hardware_address, probe_address
from argosy_core.rules.network.records import BRIDGE

from ..machine.linux import CLONE_NEWNET, libc
from .links import run_batch
from .programs import PROGRAM_S_MAX

#: The TCP port on which a probe accepts connections, and the name of its port on the bridge.
PROBE_PORT = 7002
PROBE_INTERFACE = "argosy-probe"
#: Seconds after its last use at which the probe is removed.
IDLE_S = 60.0


class Probe:
    """Its methods block."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = None
        self._work: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._subnet = ""
        self._listener: socket.socket | None = None

    @property
    def is_open(self) -> bool:
        """Whether the namespace exists."""
        return self._thread is not None and self._thread.is_alive()

    def open(self, subnet: str, mtu: int) -> None:
        """Create the namespace; one that exists is kept, because another check may be using it."""
        if self.is_open and subnet == self._subnet:
            self._inside(self._drain)
            run_batch([f"link set {PROBE_INTERFACE} master {BRIDGE} up"])
            return
        self._work.put(None)
        self._work = queue.SimpleQueue()
        self._subnet = ""
        self._thread = threading.Thread(target=self._serve, args=(self._work,), name="argosy-probe", daemon=True)
        self._thread.start()
        self._inside(_enter_new_namespace)
        with contextlib.suppress(NetworkError):  # the kernel removes that of an earlier namespace with a delay
            run_batch([f"link delete {PROBE_INTERFACE}"])
        address = probe_address(subnet)
        peer = f"name eth0 mtu {mtu} address {hardware_address(address)} netns {self._thread.native_id}"
        run_batch([f"link add {PROBE_INTERFACE} mtu {mtu} master {BRIDGE} up type veth peer {peer}"])
        self._inside(lambda: self._configure(subnet))
        self._subnet = subnet

    def new_socket(self, kind: int, protocol: int = 0) -> socket.socket:
        """A socket in the namespace, which any thread can use."""
        return self._inside(lambda: socket.socket(socket.AF_INET, kind, protocol))

    def _configure(self, subnet: str) -> None:
        own = f"{probe_address(subnet)}/{SUBNET_PREFIX}"
        run_batch(
            [f"address add {own} dev eth0", "link set eth0 up", f"route add default via {bridge_address(subnet)}"]
        )
        self._listener = socket.create_server(("", PROBE_PORT))
        self._listener.setblocking(False)

    def _drain(self) -> None:
        """Make room in the listener's queue; the kernel alone completes the connections."""
        assert self._listener is not None
        with contextlib.suppress(OSError):
            while True:
                self._listener.accept()[0].close()

    def _inside[T](self, work: Callable[[], T]) -> T:
        result: Future[T] = Future()

        def run() -> None:
            try:
                result.set_result(work())
            except Exception as error:
                result.set_exception(error)

        self._work.put(run)
        return result.result(PROGRAM_S_MAX)

    def _serve(self, requests: queue.SimpleQueue[Callable[[], None] | None]) -> None:
        listener = None
        with contextlib.suppress(queue.Empty):
            while (work := requests.get(timeout=IDLE_S)) is not None:
                work()
                listener = self._listener
        if listener is not None:
            listener.close()


def _enter_new_namespace() -> None:
    if libc.unshare(CLONE_NEWNET):
        raise NetworkError(f"the probe needs a network namespace: {os.strerror(ctypes.get_errno())}")
