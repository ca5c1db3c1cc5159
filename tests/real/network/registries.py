"""One registry for all machines of a site."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import ThreadingHTTPServer

from argosy.cli.demo.lab.network import in_network

from ..registry import Registry
from .machine import Machine
from .site import Site


class SiteRegistry(Registry):
    """Listens at the same loopback address on each machine, where engines need no TLS."""

    def __init__(self) -> None:
        super().__init__()
        self.listeners: dict[Machine, ThreadingHTTPServer] = {}

    def attach(self, machine: Machine) -> None:
        with in_network(machine.process):
            listener = ThreadingHTTPServer(self.server_address, lambda *request: self.finish_request(*request[:2]))
        self.listeners[machine] = listener
        threading.Thread(target=listener.serve_forever, daemon=True).start()

    def detach(self, machine: Machine) -> None:
        """Call this before the machine loses power: a socket would keep its network alive."""
        listener = self.listeners.pop(machine)
        listener.shutdown()
        listener.server_close()


@contextmanager
def registry_on(site: Site) -> Iterator[SiteRegistry]:
    """Yield a registry that all machines reach."""
    with SiteRegistry() as registry:
        try:
            for machine in site.machines.values():
                registry.attach(machine)
            yield registry
        finally:
            for machine in list(registry.listeners):
                registry.detach(machine)
