"""Addresses in ``HealthCheck=``, from the unit file to the socket."""

from __future__ import annotations

import asyncio
import socket

import pytest

from argosy.drivers.units.probes import Prober
from argosy_core.rules.unitfile import parser
from argosy_core.rules.workloads import Probe

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")


def probe_of(check: str, port: int = 0) -> Probe:
    spec, _ = parser.load("u.service", f"[Service]\nExecStart=/bin/a\n[X-Argosy]\nPort=http\nHealthCheck={check}")
    assert spec.health is not None
    return Probe(spec.health.kind, spec.health.target, {"PORT": str(port)}, 60.0)


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="this machine has no IPv6")
@pytest.mark.parametrize("check", ["http://[::1]:PORT/well", "http://:PORT/well", "tcp://[::1]:PORT", "tcp://:PORT"])
def test_a_unit_that_listens_on_ipv6_alone_is_checked(check: str) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = await reader.read(1000)
        is_right = request.startswith(b"GET /well ") and b"\r\nHost: [::1]:" in request
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n" if is_right else b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()
        answered.set()

    async def ask() -> tuple[bool, str]:
        async with await asyncio.start_server(answer, "::1", 0) as server:
            verdict = await Prober(lambda _: None).run(probe_of(check, server.sockets[0].getsockname()[1]))
            if verdict[0]:
                await answered.wait()
            return verdict

    answered = asyncio.Event()
    assert asyncio.run(ask()) == (True, "HTTP 200" if check.startswith("http") else "connected")


@pytest.mark.parametrize(
    ("check", "told"),
    [
        ("tcp://::1:80", "brackets"),
        ("tcp://[::g]:80", "not an IPv6 address"),
        ("tcp://[::1:80", "brackets"),
        ("tcp://[::1]", "a port is missing"),
    ],
)
def test_a_wrong_address_is_refused(check: str, told: str) -> None:
    with pytest.raises(ValueError, match=told):
        probe_of(check)


def test_a_check_that_cannot_be_started_fails() -> None:
    passed, told = asyncio.run(Prober(lambda _: None).run(probe_of("tcp://:PORT", 70_000)))
    assert not passed and "port" in told
