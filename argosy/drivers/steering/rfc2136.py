"""Lexicon's provider for dynamic updates (RFC 2136), with its faults corrected.

In Lexicon 3.25, it cannot list an existing record, takes a refused update for a success, and knows only port 53.
"""

from __future__ import annotations

import socket
from ipaddress import ip_address

import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.tsig
from lexicon._private.providers import ddns
from lexicon.config import ConfigResolver
from lexicon.exceptions import AuthenticationError

from argosy_core.rules.steering.ports import REQUEST_S, Obstacle, SteeringError
from kernel.util.host_port import split_host_port

_EXPECTED = "--credentials: rfc2136 needs ddns_server=IP[:PORT] and auth_token=ALGORITHM:KEY-NAME:SECRET"


class Rfc2136(ddns.Provider):
    """Signs queries as well as updates, so that a key which the server no longer knows is noticed early."""

    def __init__(self, config: ConfigResolver) -> None:
        try:
            super().__init__(config)  # type: ignore[no-untyped-call]
            server = str(self.endpoint or "")
            has_port = server.count(":") == 1 or "]:" in server
            host, self._port = split_host_port(server) if has_port else (server, 53)
            self._host = str(ip_address(host))
        except AttributeError, ValueError:
            raise SteeringError(Obstacle.INVALID, _EXPECTED) from None
        self.zone = self.domain

    def _run_query(self, message: dns.message.Message) -> dns.message.Message:
        wire = self._exchange(message)
        # Knot 3.4 does not sign a refusal, so its code is read before the signature is checked.
        if dns.message.from_wire(wire, question_only=True).rcode() in (dns.rcode.REFUSED, dns.rcode.NOTAUTH):
            raise AuthenticationError
        try:
            response = dns.message.from_wire(wire, keyring=message.keyring, request_mac=message.mac)
        except dns.tsig.PeerError, dns.tsig.BadSignature:
            raise AuthenticationError from None
        if not message.is_response(response):
            raise dns.query.BadResponse
        if response.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
            raise SteeringError(Obstacle.UNAVAILABLE, f"the DNS server answers {dns.rcode.to_text(response.rcode())}")
        return response

    def _exchange(self, message: dns.message.Message) -> bytes:
        with socket.create_connection((self._host, self._port), REQUEST_S) as server, server.makefile("rb") as answer:
            server.sendall(message.to_wire(prepend_length=True))
            return answer.read(int.from_bytes(answer.read(2)))

    def list_records(
        self, rtype: str | None = None, name: str | None = None, content: str | None = None
    ) -> list[dict[str, object]]:
        """The records of one type and name."""
        assert rtype and name
        query = dns.message.make_query(name, rtype)
        query.use_tsig(self.keyring)
        return _records_in(self._run_query(query))

    def transfer(self) -> list[dict[str, object]]:
        """Return all records, if the key may transfer the zone."""
        ((name, key),) = self.keyring.items()
        messages = dns.query.xfr(
            self._host,
            self.domain,
            port=self._port,
            keyring=self.keyring,
            keyname=name,
            keyalgorithm=key.algorithm,
            relativize=False,
            lifetime=REQUEST_S,
        )
        return [record for message in messages for record in _records_in(message)]


def _records_in(message: dns.message.Message) -> list[dict[str, object]]:
    return [
        {"type": dns.rdatatype.to_text(found.rdtype), "name": str(found.name), "ttl": found.ttl, "content": str(data)}
        for found in message.answer
        for data in found
    ]
