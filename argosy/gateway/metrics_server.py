"""The addresses of ``etcd --listen-metrics-urls``: metrics and health, and never a key."""

from __future__ import annotations

from kernel.address import Address
from metrics.exporter import Exporter

from . import probes, status
from .http.request import Request
from .http.server import HttpServer
from .scrapes import Scrapes


class MetricsServer:
    """Answers from a member's start on, also while it waits for its first quorum."""

    def __init__(self, peer: Address, exporter: Exporter) -> None:
        self._peer = peer
        self._scrapes = Scrapes(exporter)
        self.http = HttpServer(self._dispatch)
        #: whether the member serves its clients
        self.is_serving = False

    def _dispatch(self, request: Request) -> None:
        path = request.path
        if path not in probes.CHECKS and path not in ("/metrics", "/health"):
            request.answer(404, b"404 page not found\n", status.TEXT)
        elif request.method != "GET" and (request.method, path) != ("HEAD", "/metrics"):
            request.answer(405, b"Method Not Allowed\n", status.TEXT, {"Allow": "GET"})
        elif path == "/metrics":
            self._scrapes.answer(request)
        elif path == "/health":
            status.serve_health(self._peer, request, {})
        else:
            probes.serve_probe(self._peer, request, self.is_serving)
