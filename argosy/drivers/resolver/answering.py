"""Decides the answer to a query: from the table, after asking the host process, or from another server."""

from __future__ import annotations

import time
from collections.abc import Sequence
from ipaddress import IPv4Network, ip_address

from dns.rcode import Rcode

from argosy_core.rules.network.lookup import Absent, Foreign, Found, Meaning, Unknown, look_up
from argosy_core.rules.network.names_table import Change, Client, Table

from .cache import AnswerCache
from .forwarding import Forwarder
from .host_link import HostLink
from .messages import Query, code_of
from .protocol import OUTCOMES, Address, Listener, Settings
from .quota import Asker

#: Seconds that a query waits for the host process, and one from an unknown container for its networks.
HOST_S = 2.0
CLIENT_S = 1.0
#: Seconds that other servers have to answer; and for a name of one label, which they seldom know.
FORWARD_S = 4.0
FORWARD_LOCAL_S = 1.0
_ANYBODY = Client()


class Answering:
    """The answers of one resolver, for clients that may ask."""

    def __init__(self, settings: Settings, table: Table) -> None:
        self.cache = AnswerCache()
        self.host = HostLink(settings, table, self._on_change)
        self.queries = dict.fromkeys(OUTCOMES, 0)
        self._table = table
        self._own = {listener.address for listener in settings.listeners}
        self._forwarder = Forwarder(self._own)

    def _on_change(self, change: Change) -> None:
        if change.scope is not None or change.networks:
            self.cache.clear()
        for service in change.services:
            self.cache.drop(service)

    def asker(self, source: str) -> Asker:
        """Whose share of the resolver a client uses."""
        return Asker(source, self._table.scope.clients.get(source, _ANYBODY).application or source)

    def at_once(self, source: str, query: Query) -> bytes:
        """The answer, if the table has it; otherwise nothing."""
        found = None if self._is_stranger(source) else self._meaning(source, query)
        if not isinstance(found, Found):
            return b""
        reply = self._counted("answered", query.answer(found))
        if not query.is_tcp:
            self.cache.add(source, query.data, reply, found.services)
        return reply

    async def later(self, listener: Listener, source: str, query: Query) -> bytes:
        """The answer to any query."""
        began = time.monotonic()
        while self._is_stranger(source) and await self.host.wait("", began + CLIENT_S):
            pass
        meaning = self._meaning(source, query)
        while isinstance(meaning, Unknown) and not self._is_absent(meaning):
            if not await self.host.wait(meaning.service, began + HOST_S):
                break
            meaning = self._meaning(source, query)
        if isinstance(meaning, Found):
            return self._counted("answered", query.answer(meaning))
        servers = self._servers(listener, source)
        application = self.asker(source).application
        if isinstance(meaning, Foreign):
            if not servers and self._is_stranger(source):  # it should ask again
                return self._counted("failed", query.error(Rcode.SERVFAIL))
            if not servers:
                return self._counted("refused", query.error(Rcode.REFUSED))
            reply = await self._forwarder.ask(source, servers, query, FORWARD_S, application)
            return self._counted("forwarded", reply) if reply else self._counted("failed", query.error(Rcode.SERVFAIL))
        is_absent = isinstance(meaning, Absent) or self._is_absent(meaning)
        if isinstance(meaning, Unknown) and meaning.may_be_foreign:  # companies and clouds use .internal too
            is_qualified = "." in query.name
            seconds = FORWARD_S if is_qualified else FORWARD_LOCAL_S
            reply = await self._forwarder.ask(source, servers, query, seconds, application)
            if reply and code_of(reply) == Rcode.NOERROR:
                return self._counted("forwarded", reply)
            if is_qualified and servers and not (reply and code_of(reply) == Rcode.NXDOMAIN):
                is_absent = False  # clients try again after a failure, but believe a denial
        if is_absent:
            return self._counted("nxdomain", query.error(Rcode.NXDOMAIN))
        return self._counted("failed", query.error(Rcode.SERVFAIL))

    def _counted(self, outcome: str, reply: bytes) -> bytes:
        self.queries[outcome] += 1
        return reply

    def _meaning(self, source: str, query: Query) -> Meaning:
        return look_up(self._table, self._table.scope.clients.get(source, _ANYBODY), query.name)

    def _is_absent(self, unknown: Unknown) -> bool:
        return bool(unknown.service) and self.host.is_absent(unknown.service)

    def _is_stranger(self, source: str) -> bool:
        """Whether a query comes from a container on the bridge that the table does not list yet."""
        scope = self._table.scope
        if source in scope.clients or not (own := scope.subnet_of(source)):
            return False
        address = ip_address(source)
        subnet = IPv4Network(own)
        return address in subnet and address not in (subnet[1], subnet[-2])  # the bridge, and the probe

    def _servers(self, listener: Listener, source: str) -> Sequence[Address]:
        """Where a client's queries for other names go.  An unknown one with a confined, even address may be sealed."""
        client = self._table.scope.clients.get(source, _ANYBODY)
        if client.is_internal or (self._is_stranger(source) and int(ip_address(source)) % 2 == 0):
            return ()
        if client.servers:  # a loopback address would be the machine's here, not the container's
            return [(server, 53) for server in client.servers if not ip_address(server).is_loopback]
        if listener.forwarders is not None:
            return listener.forwarders
        is_container = source != listener.address[0]  # The machine's processes have that address.
        if is_container and not self._own.issuperset(listener.engine_servers):
            return listener.engine_servers
        return self._forwarder.machine_servers()
