"""TLS at a host's ``--client-tls`` addresses: with the user's certificate, or one from the cluster's authority.

The latter is for the host's own key, and is valid only for a server: the transport does not accept it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from datetime import datetime
from pathlib import Path

from actors.operator.verbs import identity as identity_verbs
from actors.replica.messages import ReplicaStatus
from argosy.gateway.http.tls import PROTOCOLS, ClientTls
from transport import ca
from transport.identity import IdentityFolder
from transport.tls import IdentityError, write_private
from transport.user_tls import TlsSettings, UserTls

from .certificates import AGAIN_S, CLOCK_S, Ask
from .config import HostConfig
from .membership import HostError

logger = logging.getLogger("argosy.certificates")

_FILE_NAME = "server.crt"
#: Seconds before the first retry; they double up to ``AGAIN_S``.  A host that starts has no links yet.
_FIRST_AGAIN_S = 0.1


def client_tls(config: HostConfig, folder: Path) -> ClientTls | None:
    """None for a host without such addresses; raises :class:`HostError` if the user's files cannot be used."""
    if not config.client_tls:
        return None
    own = folder / "identity"
    certificate = config.tls_certificate or str(own / _FILE_NAME)
    key = config.tls_key or str(own / "host.key")

    def with_certificate(path: str) -> UserTls:
        is_lenient = not config.tls_client_required
        return UserTls(TlsSettings(path, key, config.tls_client_ca, is_lenient, config.tls_crl, protocols=PROTOCOLS))

    try:  # the cluster's certificate may come later
        with_certificate(config.tls_certificate or str(own / "host.crt")).check()
    except IdentityError as error:
        raise HostError(f"--client-tls: {error}") from None
    files = with_certificate(certificate)
    if config.tls_certificate:
        files.check()
    return ClientTls(files, names_users=True)


class ServerCertificate:
    """Has the cluster's authority sign for this host's names: at each start, and when the certificate is due."""

    def __init__(
        self, identity: IdentityFolder, names: list[str], status: Callable[[], Awaitable[ReplicaStatus]], ask: Ask
    ) -> None:
        self._identity = identity
        self._names = names
        self._status = status
        self._ask = ask

    async def run(self) -> None:
        """Until the task is cancelled.  With the authority's key, the first certificate is written at once."""
        validity: ca.Validity | None = None
        pause = _FIRST_AGAIN_S
        problem = ""
        while True:
            try:
                if validity is None or validity.is_due(ca.utc_now()) or not validity.includes(ca.utc_now()):
                    validity = self._keep(await self._signed())
            except Exception as error:  # it is retried
                if pause >= AGAIN_S and str(error) != problem:
                    problem = str(error)
                    logger.warning("no certificate for --client-tls could be signed: %s", problem)
                await asyncio.sleep(pause)
                pause = min(2 * pause, AGAIN_S)
            else:
                problem = ""
                await asyncio.sleep(CLOCK_S)

    async def _signed(self) -> bytes:
        identity = self._identity
        if identity.can_sign:
            return identity.sign_server(identity.request(), self._names, self._end_if_early())
        command = identity_verbs.SERVER(certificate=identity.certificate, request=identity.request(), names=self._names)
        failure: Exception = ConnectionError("no voter is known")
        for voter in (await self._status()).voters:
            try:
                answer = await self._ask(voter, command)
            except Exception as error:  # it is down, or has no key
                failure = error
                continue
            if refused := [name for name in self._names if name not in answer["names"]]:
                logger.warning(
                    "the certificate for --client-tls is not valid for %s: an agent gets one for the name and address "
                    "that it joined with; give it another with --tls-certificate",
                    ", ".join(refused),
                )
            return bytes(answer["certificate"])
        raise failure

    def _end_if_early(self) -> datetime | None:
        """Return the end of the present certificate if it has not begun: it is good if the clock is behind."""
        try:
            present = ca.validity((self._identity.folder / _FILE_NAME).read_bytes())
        except OSError, IdentityError:
            return None
        return present.end if ca.utc_now() < present.start else None

    def _keep(self, certificate: bytes) -> ca.Validity:
        validity = ca.validity(certificate)
        write_private(self._identity.folder / _FILE_NAME, certificate)
        return validity
