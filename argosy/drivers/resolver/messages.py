"""Reads DNS queries and encodes their answers."""

from __future__ import annotations

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rrset
from dns.rcode import Rcode
from dns.rdataclass import IN
from dns.rdatatype import RdataType

from argosy_core.rules.network.lookup import Found, Target

#: Seconds for which clients may keep a virtual address.  The addresses of instances must not be kept at all.
STABLE_TTL_S = 10
HEADER_BYTES = 12
#: The largest answers: over UDP without EDNS (RFC 1035), with it (DNS flag day 2020), and over TCP.
PLAIN_BYTES_MAX = 512
EDNS_BYTES_MAX = 1232
TCP_BYTES_MAX = 65535


class BadQuery(Exception):
    """A message that cannot be answered; ``reply`` says so, and is empty if it deserves none."""

    def __init__(self, data: bytes, code: Rcode) -> None:
        super().__init__(code.name)
        is_query = len(data) >= HEADER_BYTES and not data[2] & 0x80  # answering an answer could go on forever
        self.reply = data[:2] + bytes([data[2] & 0x79 | 0x80, code]) + bytes(8) if is_query else b""


def code_of(reply: bytes) -> int:
    """The response code in the header of a message."""
    return reply[3] & 0x0F


class Query:
    """A query with one question; the constructor raises :class:`BadQuery` for any other message."""

    def __init__(self, data: bytes, is_tcp: bool) -> None:
        try:
            self._message = message = dns.message.from_wire(data)
        except dns.exception.DNSException, ValueError:
            raise BadQuery(data, Rcode.FORMERR) from None
        if message.opcode() != dns.opcode.QUERY:
            raise BadQuery(data, Rcode.NOTIMP)
        if message.flags & dns.flags.QR or len(message.question) != 1:
            raise BadQuery(data, Rcode.FORMERR)
        self._question = message.question[0]
        if self._question.rdclass != IN or self._question.rdtype in (RdataType.AXFR, RdataType.IXFR):
            raise BadQuery(data, Rcode.NOTIMP)
        self.data = data
        self.is_tcp = is_tcp
        #: in lower case, without the final dot
        self.name = self._question.name.to_text(omit_final_dot=True).lower()

    def error(self, code: Rcode) -> bytes:
        """An answer without records."""
        response = self._response()
        response.set_rcode(code)
        return self._encode(response)

    def answer(self, found: Found) -> bytes:
        """The records of the type that was asked for.  Without any, the name still exists: musl relies on that."""
        response = self._response()
        name = self._question.name
        kind = self._question.rdtype
        response.flags |= dns.flags.AA
        if kind == RdataType.SRV:
            targets = {target: host for target in found.targets if (host := _host(target)) is not None}
            records = [f"0 1 {target.port} {host}" for target, host in targets.items()]
            response.answer += [dns.rrset.from_text_list(name, 0, IN, kind, records)] if records else []
            for address, host in {target.address: host for target, host in targets.items() if target.address}.items():
                response.additional.append(dns.rrset.from_text(host, 0, IN, _type_of(address), address))
        elif kind == RdataType.PTR:
            if found.pointer and (pointer := _host(Target(found.pointer, 0, ""))) is not None:
                response.answer.append(dns.rrset.from_text(name, 0, IN, kind, pointer.to_text()))
        else:
            kind = RdataType.A if kind == RdataType.ANY else kind
            addresses = [address for address in found.addresses if _type_of(address) == kind]
            ttl = STABLE_TTL_S if found.is_stable else 0
            response.answer += [dns.rrset.from_text_list(name, ttl, IN, kind, addresses)] if addresses else []
        return self._encode(response)

    def _response(self) -> dns.message.Message:
        return dns.message.make_response(self._message, recursion_available=True, our_payload=EDNS_BYTES_MAX, pad=0)

    def _encode(self, response: dns.message.Message) -> bytes:
        offered = self._message.payload if self._message.edns >= 0 else 0
        limit = TCP_BYTES_MAX if self.is_tcp else min(max(offered, PLAIN_BYTES_MAX), EDNS_BYTES_MAX)
        return response.to_wire(max_size=limit, prefer_truncation=True)


def _type_of(address: str) -> RdataType:
    return RdataType.AAAA if ":" in address else RdataType.A


def _host(target: Target) -> dns.name.Name | None:
    """None if a machine advertises something that is no host name."""
    try:
        return dns.name.from_text(target.host.encode())
    except dns.exception.DNSException:
        return None
