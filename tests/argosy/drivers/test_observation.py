"""The observation of a container, for which this process stands in."""

from __future__ import annotations

import os
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import msgspec

from argosy.drivers.containers.access.observation import observe
from argosy.drivers.units.listeners import open_ports
from argosy_core.rules.sessions import Observation, Observe, PageRequest


class Redirect(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append((self.path, self.headers["Host"], self.headers["X-Forwarded-Proto"]))
        self.send_response(302)
        self.send_header("Location", "/login")
        self.end_headers()

    def log_message(self, *args):
        """The requests are collected instead."""


def observed(pid, *requests):
    found = {"State": {"Pid": pid}, "NetworkSettings": {"Networks": {"own": {"IPAddress": "127.0.0.1"}}}}
    sockets = []
    with ThreadPoolExecutor(1) as pool:
        pool.submit(observe, SimpleNamespace(call=lambda *_: found), "", Observe(requests), sockets.append).result()
    with sockets[0] as connected, connected.makefile("rb") as output:
        return msgspec.json.decode(output.read(), type=Observation)


def test_a_route_is_requested_once_with_its_host_and_a_closed_port_has_no_status():
    with HTTPServer(("127.0.0.1", 0), Redirect) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        server.requests = []
        threading.Thread(target=server.handle_request, daemon=True).start()
        seen = observed(
            os.getpid(),
            PageRequest("shop.test/api", server.server_port, "shop.test", "/api/", "https"),
            PageRequest("other.test", closed.getsockname()[1], "other.test", "/", "http"),
        )
    assert (seen.is_running, seen.statuses) == (True, {"shop.test/api": 302})
    assert server.requests == [("/api/", "shop.test", "https")]


def test_a_container_that_has_ended_shows_nothing():
    assert observed(0) == Observation()


def test_only_a_process_s_own_ports_beyond_loopback_count():
    with (
        socket.create_server(("", 0)) as public,
        socket.create_server(("127.0.0.1", 0)) as private,
        socket.socket(type=socket.SOCK_DGRAM) as datagrams,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as neighbour,
    ):
        datagrams.bind(("", 0))
        ports = open_ports(os.getpid(), [])
        assert {f"{public.getsockname()[1]}/tcp", f"{datagrams.getsockname()[1]}/udp"} <= set(ports)
        assert f"{private.getsockname()[1]}/tcp" not in ports
        assert open_ports(neighbour.pid, []) == ()
