"""Renews a running host's certificate, and gives voters the keys of the cluster's authorities.

A voter fetches the authorities and their keys from the other voters, and signs its own certificate; an agent
asks a voter.  The standby of an only voter gets the keys too.
New connections use the new certificate, existing ones stay open.
"""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from actors.operator.command import Command
from actors.operator.verbs import identity as identity_verbs
from actors.operator.verbs.identity import CertificateArguments
from argosy_core.rules.cluster.standby import servers
from metrics.sample import Sample
from transport import ca, tls
from transport.handshake import AGENT, MACHINE
from transport.identity import IdentityFolder

logger = logging.getLogger("argosy.certificates")

#: Seconds between two checks, and before a failed one is retried.
CHECK_S = 3600.0
AGAIN_S = 5.0
#: Seconds between two checks whether this host has become a voter, and needs the authority's key.
VOTE_S = 1.0
#: Seconds between two looks at the wall clock, which may be set at any time.
CLOCK_S = 10.0

#: Ask the control actor of a machine; raises the error that it answers with.
Ask = Callable[[str, Command], Awaitable[Any]]


class CertificateKeeper:
    """Keeps the certificates in a host's identity folder and TLS contexts current."""

    def __init__(
        self,
        identity: IdentityFolder,
        machine: str,
        role: str,
        contexts: tuple[ssl.SSLContext, ...],
        status: Callable[[], Awaitable[Any]],
        ask: Ask,
        on_change: Callable[[], None],
    ) -> None:
        """``status``: this host's view of the cluster; ``on_change``: called after a renewal."""
        self._identity = identity
        self._machine = machine
        self._role = role
        self._contexts = contexts
        self._status = status
        self._ask = ask
        self._on_change = on_change
        self._last_error = ""
        self.ends = identity.ends()
        self._validity = ca.validity(identity.certificate)

    def certificate_end(self) -> float:
        """When this host's certificate expires, in seconds since 1970."""
        return self.ends["certificate"]

    def metrics(self) -> Iterator[Sample]:
        """How long this host's certificate and the cluster's authority are valid."""
        for name, end in self.ends.items():
            label = "host" if name == "certificate" else name
            yield Sample("argosy_certificate_remaining_seconds", end - time.time(), (label,))

    async def run(self) -> None:
        """Check periodically until the task is cancelled."""
        loop = asyncio.get_running_loop()
        due = 0.0
        while True:
            try:
                self.follow_clock()
                status = await self._status()
                is_due = loop.time() >= due or self._lacks_key(status)
                if is_due and status.voters:  # a host that just joined knows none yet
                    await self.check(status)
                    due = loop.time() + CHECK_S
                self._last_error = ""
                may_lack_key = self._role != AGENT and not self._identity.has_keys
                await (asyncio.sleep(VOTE_S) if may_lack_key or not due else self._await_next_check())
            except Exception as error:  # the check is retried
                if str(error) != self._last_error:
                    logger.warning("the certificates could not be checked: %s", error)
                self._last_error = str(error)
                await asyncio.sleep(AGAIN_S)

    async def _await_next_check(self) -> None:
        """Return early if the clock is set to a time at which this host's certificate is not valid."""
        for _ in range(math.ceil(CHECK_S / CLOCK_S)):
            await asyncio.sleep(CLOCK_S)
            if not self._validity.includes(ca.utc_now()):
                return

    def follow_clock(self) -> None:
        """Replace this host's certificate if the clock has been set to a time at which it is not valid."""
        if self._identity.follow_clock(self._machine, AGENT if self._role == AGENT else MACHINE):
            logger.warning(
                "this host's certificate was valid from %s to %s, and has been replaced: the clock is or was wrong",
                self._validity.start.date(),
                self._validity.end.date(),
            )
            self._reload()

    def _lacks_key(self, status: Any) -> bool:
        return self._machine in servers(status.voters, status.learners) and not self._identity.has_keys

    async def check(self, status: Any) -> None:
        """Fetch and renew what is due; raises the last failure."""
        others = [voter for voter in status.voters if voter != self._machine]
        votes = self._machine in status.voters
        refusal: Exception | None = None
        if self._machine not in servers(status.voters, status.learners):
            is_new = await self._fetch_authorities(others)
        else:
            try:
                is_new = await self._fetch_keys(others)
            except Exception as error:  # The certificate can be renewed without the keys.
                refusal = error
                is_new = await self._fetch_authorities(others)
        if votes and status.leader == self._machine and self._identity.succeed():
            logger.info("the cluster's authority ends soon: a new one was created, which takes over in a year")
            is_new = True
        if self._identity.is_due():
            await self._renew([self._machine] if self._identity.can_sign else others)
            is_new = True
        if is_new:
            self._reload()
        if refusal is not None:
            raise refusal

    def _reload(self) -> None:
        for context in self._contexts:
            tls.load_into(context, self._identity.folder)
        self.ends = self._identity.ends()
        self._validity = ca.validity(self._identity.certificate)
        self._on_change()

    async def _fetch_keys(self, others: list[str]) -> bool:
        """Fetch the authorities and their keys from the other voters; returns whether one was new."""
        proof = CertificateArguments(self._identity.certificate, self._identity.request())
        is_new = False
        failure: Exception | None = None
        for voter in others:
            try:
                answer = await self._ask(voter, identity_verbs.AUTHORITY_KEYS.of(proof))
            except Exception as error:  # it is down
                failure = error
                continue
            is_new |= self._identity.trust(answer["authorities"], answer["keys"])
        if failure is not None and not self._identity.can_sign:
            raise failure
        return is_new

    async def _fetch_authorities(self, voters: list[str]) -> bool:
        answer = await self._ask_any(voters, identity_verbs.AUTHORITY())
        return self._identity.trust(answer["certificate"])

    async def _renew(self, signers: list[str]) -> None:
        proof = CertificateArguments(self._identity.certificate, self._identity.request())
        answer = await self._ask_any(signers, identity_verbs.RENEW.of(proof))
        self._identity.trust(answer["authorities"])
        self._identity.renew(answer["certificate"])
        logger.info("this host's certificate was renewed")

    async def _ask_any(self, machines: list[str], command: Command) -> Any:
        """Ask the machines in turn, and return the first answer."""
        failure: Exception = ConnectionError("no voter is known")
        for machine in machines:
            try:
                return await self._ask(machine, command)
            except Exception as error:
                failure = error
        raise failure
