"""``argosy start --join``: a voter admits this host with a token, and signs its certificate."""

from __future__ import annotations

import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from actors.operator.verbs import identity as identity_verbs
from actors.operator.verbs.identity import Authorities, JoinArguments
from argosy_core.rules import window
from argosy_core.rules.version import UNNAMED, VERSION
from argosy_core.rules.volumes.returned import Return
from kernel.errors import BadRequest
from kernel.util import presence
from transport import tls
from transport.client import Client, ClientTimeout, Credentials, UnreachableError
from transport.errors import RemoteError
from transport.handshake import AGENT
lazy from transport import ca

from .agent_name import save_name
from .config import HostConfig
from .membership import HostError, Membership

#: Seconds for which the join is retried while no voter can admit this host, and between two rounds.
JOIN_S = 15.0
RETRY_S = 0.5
#: Timeouts in seconds for fetching the cluster's authority, and for the admission.
AUTHORITY_S = 10.0
ADMIT_S = 20.0


@dataclass(frozen=True, slots=True)
class _Token:
    """What ``argosy cluster token`` prints."""

    secret: str  # with its id; for the voter
    authority: str  # fingerprint of the cluster's authority; for this host

    @classmethod
    def parse(cls, text: str) -> _Token:
        if not text:
            raise HostError(
                "--token is missing: a host needs one to join; 'argosy cluster token' on a member prints it"
            )
        secret, _, authority = text.rpartition(".")
        ident, _, rest = secret.partition(".")
        if not (ident and rest and len(authority) == 64):
            raise HostError(
                "--token: a token has the form ID.SECRET.DIGEST; 'argosy cluster token' on a member prints a new one"
            )
        return cls(secret, authority)


def join_cluster(config: HostConfig, folder: Path) -> Membership:
    """Make an empty data directory that of a member."""
    membership, _ = request_admission(config, folder)
    settle(config, folder, membership)
    return membership


def settle(config: HostConfig, folder: Path, membership: Membership) -> None:
    """Record an admission in the data directory that has its certificate."""
    membership.save(folder)
    save_name(folder, config.name if membership.role == AGENT else "")
    (folder / "identity" / "host.csr").unlink(missing_ok=True)


def clusters_at(config: HostConfig, seconds: float) -> tuple[str, list[str]]:
    """Return the id of the token's cluster, and those that it has replaced; raises :class:`HostError`."""
    token = _Token.parse(config.token)
    reasons = []
    for address in config.join:
        try:
            answer = _authority_at(address, token, seconds, with_replaced=True)
        except (UnreachableError, ClientTimeout, RemoteError) as error:
            reasons.append(str(error))
        else:
            return answer.cluster, answer.replaced
    raise HostError(f"--join: {'; '.join(reasons)}")


def request_admission(config: HostConfig, folder: Path, returns: Return | None = None) -> tuple[Membership, list[str]]:
    """Get a certificate from the first voter at ``--join`` that admits this host.

    Also return the volumes that keep their names on a machine that ``returns``.
    """
    token = _Token.parse(config.token)
    request = _signing_request(folder / "identity")
    until = time.monotonic() + JOIN_S
    while True:
        reasons = []
        may_wait = False
        for address in config.join:
            try:
                return _join_at(address, config, folder, token, request, returns)
            except (UnreachableError, ClientTimeout, RemoteError) as error:
                if isinstance(error, RemoteError) and error.code == BadRequest.code:
                    raise HostError(f"--join: {error}") from None
                reasons.append(str(error) if address in str(error) else f"{address}: {error}")
                may_wait |= not isinstance(error, UnreachableError)
        if not may_wait or time.monotonic() > until:
            raise HostError(f"--join: {'; '.join(reasons)}")
        time.sleep(RETRY_S)


def _signing_request(identity_dir: Path) -> bytes:
    """Make a request for a certificate, or reuse that of an interrupted attempt: its token admits only that one."""
    identity_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
    kept = identity_dir / "host.csr"
    if not presence.exists(kept):
        request, key = ca.make_request()
        tls.write_private(identity_dir / "host.key", key)
        tls.write_private(kept, request)
    return kept.read_bytes()


def _join_at(
    address: str, config: HostConfig, folder: Path, token: _Token, request: bytes, returns: Return | None
) -> tuple[Membership, list[str]]:
    identity_dir = folder / "identity"
    tls.write_private(identity_dir / "ca.crt", _authority_at(address, token, AUTHORITY_S).certificate)
    guest = Client([address], Credentials(identity_dir / "ca.crt"), guest=True)
    name, transport, url = config.member
    wanted_role = config.role if config.role == AGENT else ""
    join = identity_verbs.JOIN.of(
        JoinArguments(token.secret, name, transport, url, request, wanted_role, returns=returns)
    )
    admission = guest.ask(join, ADMIT_S)
    guest.close()
    tls.write_private(identity_dir / "host.crt", admission["certificate"])
    role = admission["role"]
    membership = Membership(
        admission["machine"], admission["cluster"], True, role == "voter", admission["members"], role
    )
    return membership, admission.get("staying", [])


def _authority_at(address: str, token: _Token, seconds: float, with_replaced: bool = False) -> Authorities:
    """The certificate of a cluster's authority, fetched without TLS and compared with the token."""
    client = Client([address], Credentials(), guest=True)
    with closing(client):
        answer = identity_verbs.AUTHORITY.read(
            client.ask(identity_verbs.AUTHORITY(with_replaced=with_replaced), seconds)
        )
    if refusal := window.refusal_to_install(VERSION, {address: answer.version or UNNAMED}):
        raise UnreachableError(refusal)
    try:  # encoded again, as the digest covers it: parsers of PEM differ in what they ignore
        answer.certificate = b"".join(ca.split(answer.certificate))
    except tls.IdentityError as error:
        raise UnreachableError(f"{address}: {error}") from None
    if tls.fingerprint(answer.certificate) != token.authority:
        raise UnreachableError(f"{address}: --token: the cluster at --join is not the one this token is for")
    return answer
