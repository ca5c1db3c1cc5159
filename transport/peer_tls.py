"""TLS between members of the executable ``etcd``, whose certificates name hosts instead of machine ids.

As in etcd, a member's certificate must be for the host that was dialed, and for the address that it connects from.
"""

from __future__ import annotations

import asyncio
import socket
from dataclasses import dataclass

from .subjects import Subject
from .user_tls import UserTls

#: DNS names of one certificate that are looked up.
LOOKUPS_MAX = 16


@dataclass(frozen=True, slots=True)
class PeerTls:
    """Both ends of a member's links."""

    server: UserTls
    client: UserTls
    #: whether a certificate must be for the address that a link comes from
    checks_addresses: bool = True
    #: Whether a certificate that names no host is accepted.  Clients have such certificates, and with kubeadm the
    #: same authority signs theirs.
    accepts_nameless: bool = False

    def refusal_of_server(self, subject: Subject | None, host: str) -> str:
        """Why the member that was dialed at ``host`` is not accepted; empty if it is."""
        if subject is None:  # not verified, as configured
            return ""
        return subject.wrong_host(host) or self.client.refusal(subject)

    async def refusal_of_client(self, subject: Subject | None, address: str) -> str:
        """Why a link from an IP address is not accepted; empty if it is."""
        if subject is None:  # none was asked for
            return ""
        if (refusal := self.server.refusal(subject)) or not self.checks_addresses:
            return refusal
        if not subject.addresses and not subject.dns_names:
            if self.accepts_nameless:
                return ""
            return (
                f"the certificate of {subject.common_name!r} names no host, like that of a client; "
                "--peer-cert-allowed-cn admits it"
            )
        if subject.is_for(address) or await _resolves_to(subject, address):
            return ""
        return (
            f"a peer connects from {address} with a certificate for {subject.names}; add the address to it, "
            "or pass --peer-skip-client-san-verification"
        )


async def _resolves_to(subject: Subject, address: str) -> bool:
    """Whether a DNS name of the certificate has this address, or a wildcard matches the address' own name."""
    loop = asyncio.get_running_loop()
    names = [name for name in subject.dns_names if not name.startswith("*.")][:LOOKUPS_MAX]
    address = address.removeprefix("::ffff:")

    async def has_address(name: str) -> bool:
        return any(found[4][0] == address for found in await loop.getaddrinfo(name, None, type=socket.SOCK_STREAM))

    async def has_name() -> bool:
        return subject.is_for((await loop.getnameinfo((address, 0), socket.NI_NAMEREQD))[0])

    lookups = [loop.create_task(has_address(name)) for name in names]
    if len(names) < len(subject.dns_names):
        lookups.append(loop.create_task(has_name()))
    try:
        for lookup in asyncio.as_completed(lookups):  # a name that times out must not delay one that matches
            try:
                if await lookup:
                    return True
            except OSError, UnicodeError:
                continue
        return False
    finally:
        for task in lookups:
            task.cancel()
        await asyncio.gather(*lookups, return_exceptions=True)
