"""An ACME server and a name service for the simulator.  Keys and certificates are real."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from argosy.drivers.ingress import x509
from argosy.drivers.ingress.issuer import HostIssuer
from argosy_core.rules.ingress.certificates.issuer import Account, AcmeError, Issued, Pending, Window
from argosy_core.rules.ingress.certificates.records import Source
from argosy_core.rules.ingress.records import IngressConfig
from kernel.sim import SimMachine

from .fleet import Fleet

#: Virtual seconds that each call of the issuer takes.
CALL_S = 0.05


@dataclasses.dataclass
class Order:
    host: str
    replaces: str
    status: str = "pending"
    key: bytes = b""  # with which it was finalized


class AcmeServer:
    """What all machines reach.  Each request takes an order one state further."""

    def __init__(self) -> None:
        self.orders: list[Order] = []
        self.requests: Counter[str] = Counter()  # by method of the issuer, probes included
        self.unreachable: set[str] = set()  # host names that the server cannot validate
        self.hidden: set[str] = set()  # those that the leader cannot reach
        self.error: AcmeError | None = None  # the answer to every request
        self.window: Window | None = None
        self.authority, self.key = x509.new_authority(1_600_000_000.0)

    def issued(self, host: str) -> int:
        return sum(order.host == host and bool(order.key) for order in self.orders)

    def request(self, method: str) -> None:
        self.requests[method] += 1
        if self.error is not None:
            raise self.error


class SimIssuer(HostIssuer):
    """The issuer of one simulated machine.  A request takes effect halfway through its call."""

    def __init__(self, machine: SimMachine, server: AcmeServer) -> None:
        self._machine = machine
        self._server = server

    def call(self, work: Callable[[], Any], done: Callable[[Any, BaseException | None], None]) -> None:
        def run() -> None:
            try:
                outcome = work(), None
            except (AcmeError, ValueError) as error:
                outcome = None, error
            self._machine.later(CALL_S / 2, lambda: done(*outcome))

        self._machine.later(CALL_S / 2, run)

    def thumbprint(self, key: bytes) -> str:
        return "thumbprint"

    def probe(self, host: str, thumbprint: str) -> str:
        self._server.requests["probe"] += 1
        return f"{host} does not resolve" if host in self._server.hidden | self._server.unreachable else ""

    def order(self, account: Account, host: str, replaces: str) -> str:
        self._server.request("order")
        self._server.orders.append(Order(host, replaces))
        return str(len(self._server.orders) - 1)

    def token(self, account: Account, url: str) -> str:
        self._server.request("token")
        return f"token-{url}" if self._server.orders[int(url)].status == "pending" else ""

    def advance(self, account: Account, url: str, host: str, key: bytes) -> Issued | Pending:
        server = self._server
        server.request("advance")
        order = server.orders[int(url)]
        if order.status == "invalid":
            raise AcmeError(f"validation failed: no address for {host}", is_refusal=True)
        if order.status == "valid":
            assert key == order.key, "the key of the order was lost"
            issued = x509.sign(server.authority, server.key, host, self._machine.wall())
            return Issued(replace(issued.record, source=Source.ACME, renewal_id=f"order-{url}"), issued.pem)
        if order.status == "ready":
            order.status, order.key = "valid", key
        else:
            order.status = "invalid" if host in server.unreachable else "ready"
        return Pending(0.0)

    def order_by_dns(self, account: Account, host: str, settings: bytes) -> Issued:
        self._server.request("order by DNS")
        if (settings, account.eab_key) != (b"TOKEN=right", b"binding"):
            raise AcmeError("lego failed: access denied", is_refusal=True)
        issued = x509.sign(self._server.authority, self._server.key, host, self._machine.wall())
        return Issued(replace(issued.record, source=Source.ACME), issued.pem)

    def window(self, config: IngressConfig, renewal_id: str) -> Window | None:
        self._server.request("window")
        return self._server.window


def add_issuers(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> AcmeServer:
    """Give each machine an issuer from its next start on; returns the server that they reach."""
    server, ports_of = AcmeServer(), fleet._ports

    def with_issuer(machine: SimMachine) -> Any:
        ports, *rest = ports_of(machine)
        return dataclasses.replace(ports, issuer=SimIssuer(machine, server)), *rest

    monkeypatch.setattr(fleet, "_ports", with_issuer)
    return server
