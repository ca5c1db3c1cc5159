"""Commands about who belongs to the cluster: join tokens, joining, and certificates."""

from __future__ import annotations

import hashlib
import hmac
import re

from msgspec import UNSET, Struct
from msgspec.structs import replace

from actors.operator.verbs.identity import (
    Authorities,
    AuthorityArguments,
    CertificateArguments,
    JoinArguments,
    ServerArguments,
    TokenArguments,
)
from actors.replica.messages import ChangeConfig, ReplicaStatus
from actors.standby.late_writes import lineage_in
from argosy_core.rules.cluster import server_names
from argosy_core.rules.cluster.lineage import Lineage
from argosy_core.rules.cluster.standby import servers
from argosy_core.rules.records import AGENTS, REMOVED, TOKENS, AgentRecord, JoinToken, key_of
from argosy_core.rules.version import VERSION
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Store, prefix_end
from kernel.defects import report_if_defect
from kernel.errors import BadRequest
from transport.handshake import AGENT, CLIENT, MACHINE
from transport.identity import CannotSignError
from transport.tls import IdentityError, fingerprint

from ...access import granted_in, of_certificate
from ...call import Authority, Call
from .returns import check_return, record_return

#: Shortest and longest time that a join token is valid, in seconds.
TOKEN_S_MIN = 60
TOKEN_S_MAX = 7 * 86400
#: Seconds during which adding a member is retried: the cluster changes one member at a time.
ADD_S = 12.0
#: Seconds between two attempts.
ADD_AGAIN_S = 0.3


def _authority(call: Call) -> Authority:
    if call.host.authority is None:
        raise BadRequest("this cluster runs without TLS: it has no certificates, and a host joins without a token")
    return call.host.authority


def _signing_authority(call: Call) -> Authority:
    authority = _authority(call)
    if not authority.can_sign:
        raise CannotSignError
    return authority


async def show_authority(call: Call, args: AuthorityArguments) -> Authorities:
    """The certificates that a new machine is to trust, in PEM.  It needs no quorum."""
    certificates = _authority(call).certificates
    cluster = call.host.cluster
    lineage = await call.read(lineage_in, linearizable=False) if args.with_replaced else Lineage()
    return Authorities(certificates, cluster, VERSION, lineage.of(cluster).ids(cluster)[1:])


# -- joining -------------------------------------------------------------------------------------------


async def make_token(call: Call, args: TokenArguments) -> dict[str, str | int]:
    """Create a join token for one host: an id, a secret, and the digest of the authorities."""
    pin = fingerprint(_authority(call).certificates)
    ttl_s = args.ttl_s
    if not TOKEN_S_MIN <= ttl_s <= TOKEN_S_MAX:
        raise BadRequest(f"--ttl: {TOKEN_S_MIN} to {TOKEN_S_MAX} seconds, not {ttl_s}")
    if args.role not in ("voter", "agent"):
        raise BadRequest(f"--role: voter or agent, not {args.role!r}")
    draw = call.host.ports.rng.token
    ident = draw()[:12]
    secret = draw()
    lease = int(draw()[:15], 16) + 1
    record = JoinToken(_digest(secret.encode()), args.role)
    await call.change(commands.lease_grant(lease, ttl_s * 1000))
    await call.change(commands.put_leased(key_of(TOKENS, ident), record.dump(), lease))
    return {"token": f"{ident}.{secret}.{pin}", "ttl_s": ttl_s}


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


class Joined(Struct):
    """What a machine needs as a member: its id and certificate, and the addresses of other members by id."""

    machine: str
    certificate: bytes
    cluster: str
    role: str
    members: dict[str, str]
    staying: list[str] = []  # of a machine that returns: the volumes that keep their names


async def join(call: Call, args: JoinArguments) -> Joined:
    """Admit a machine that presents a join token.

    The transaction that admits the machine uses up the token, so a token admits one machine.
    """
    authority = _signing_authority(call)
    if args.machine is not UNSET:  # it would keep that id, which its certificate is not for
        raise BadRequest("this cluster assigns the ids of machines: install its version on the new machine first")
    ident, _, secret = args.token.partition(".")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]{0,62}", args.name):
        raise BadRequest(f"--name {args.name!r}: use only letters, digits, '.' and '-'")
    key = key_of(TOKENS, ident)
    request = _digest(args.request)
    earlier = await call.read(lambda store: _admitted_with(store, request)) if args.returns is not None else ""
    new_id = earlier or call.host.ports.rng.token()

    def read(store: Store) -> tuple[JoinToken | None, int, bool]:
        item = store.live.get(key)
        if item is None:
            return None, 0, False
        token = JoinToken.load(item.value)
        return token, item.mod, key_of(REMOVED, token.machine) in store.live

    token, revision, is_removed = await call.read(read)
    used = _used(token, secret, args.role, request, new_id)
    if is_removed:
        raise BadRequest("--token: the machine that it admitted was removed; 'argosy cluster token' makes another")
    if any(known.name == args.name and machine != used.machine for machine, known in call.fleet.machines().items()):
        raise BadRequest(f"--name {args.name}: another machine has this name")
    _check_unique(await call.status(), used, args)
    if args.returns is not None:
        await check_return(call, args.returns)
    try:  # before anything changes: a wrong request uses up no token, and adds no member that never comes
        certificate = authority.sign(args.request, used.machine, AGENT if used.role == "agent" else MACHINE)
    except IdentityError as error:
        raise BadRequest(f"request: {error}") from None
    if used != token:  # else the answer was lost, and the machine asks again
        steps: list[Operation] = [commands.put_leased(key, used.dump(), None)]
        if used.role == "agent":
            steps.append(commands.put(key_of(AGENTS, used.machine), AgentRecord(args.name, args.address).dump()))
        if not await call.transaction([commands.modified_at(key, revision)], steps):
            raise BadRequest("--token: it was used by another machine at the same time")
    if used.role != "agent":
        await _add_learner(call, used.machine, (args.name, args.address, args.url))
    joined = await _welcome(call, used, certificate)
    if args.returns is not None:
        joined.staying = await record_return(call, args.returns, used.machine, args.name, used.role == "agent")
    return joined


def _admitted_with(store: Store, request: str) -> str:
    """Return the machine that another token has admitted with this request: it was interrupted, and got a new token."""
    tokens = (JoinToken.load(item.value) for _, item in store.range(TOKENS, prefix_end(TOKENS)))
    machines = (token.machine for token in tokens if token.request == request)
    return next((machine for machine in machines if key_of(REMOVED, machine) not in store.live), "")


def _check_unique(status: ReplicaStatus, token: JoinToken, args: JoinArguments) -> None:
    """Refuse the name or address of another member. Agents may repeat an address, as behind NAT."""
    for member in sorted({*status.voters, *status.learners}.intersection(status.info) - {token.machine}):
        info = status.info[member]
        remedy = f"choose another, or run 'argosy machine remove {member}' if that member is gone for good"
        if info.name == args.name:
            raise BadRequest(f"--name {args.name}: another member has this name; {remedy}")
        if info.address == args.address and token.role != "agent":
            raise BadRequest(f"--transport {args.address}: the member {info.name} has this address; {remedy}")


def _used(token: JoinToken | None, secret: str, role: str, request: str, machine: str) -> JoinToken:
    """The token after this request has used it, for a machine with this id; raises :class:`BadRequest`."""
    if (
        token is None
        or not hmac.compare_digest(token.hash, _digest(secret.encode()))
        or token.request not in ("", request)
    ):
        raise BadRequest("--token: unknown, used up or expired; 'argosy cluster token' makes another")
    if role == "agent" and token.role != "agent":
        raise BadRequest("--role agent: this token admits a voter; 'argosy cluster token --role agent' makes another")
    return token if token.machine else replace(token, machine=machine, request=request)


async def _add_learner(call: Call, machine: str, info: tuple[str, str, str]) -> None:
    until = call.actor.now() + ADD_S
    while True:
        try:
            await call.ask(call.actor.raft_ref, ChangeConfig("add_learner", machine, info))
            return
        except Exception as error:
            report_if_defect(error)
            if call.actor.now() >= until:
                raise
        await call.actor.sleep(ADD_AGAIN_S)


async def _welcome(call: Call, token: JoinToken, certificate: bytes) -> Joined:
    status = await call.status()
    members = {member: info.address for member, info in status.info.items() if member != token.machine}
    if token.role == "agent":
        members = {
            member: address for member, address in members.items() if member in servers(status.voters, status.learners)
        }
    return Joined(token.machine, certificate, call.host.cluster, token.role, members)


# -- certificates --------------------------------------------------------------------------------------


def _holder(call: Call, args: CertificateArguments | ServerArguments) -> tuple[str, str]:
    """The (name, role) in a certificate."""
    try:
        return _authority(call).holder(args.certificate, args.request)
    except IdentityError as error:
        raise BadRequest(f"certificate: {error}") from None


async def renew(call: Call, args: CertificateArguments) -> dict[str, bytes]:
    """Renew a certificate for a year, unless its machine was removed or its client's access has ended."""
    name, role = _holder(call, args)
    authority = _signing_authority(call)
    if role not in (MACHINE, AGENT, CLIENT):
        raise BadRequest(f"certificate: unknown role {role!r}")

    def read(store: Store) -> bool:
        if role == CLIENT:
            of_certificate(name, granted_in(store), call.wall())
        return role != AGENT or key_of(AGENTS, name) in store.live

    is_known = await call.read(read)
    if role == MACHINE:  # after a linearizable read the peer knows every earlier change of members
        status = await call.status()
        is_known = name in status.voters or name in status.learners
    if not is_known:
        raise BadRequest(f"certificate: {role} {name} was removed from this cluster")
    return {"certificate": authority.sign(args.request, name, role), "authorities": authority.certificates}


class ServerCertificate(Struct):
    """A certificate for HTTP and gRPC, and the names that it is valid for."""

    certificate: bytes
    names: list[str]


async def sign_server(call: Call, args: ServerArguments) -> ServerCertificate:
    """Sign the certificate with which a machine serves clients; an agent gets only its own names."""
    machine, role = _holder(call, args)
    authority = _signing_authority(call)
    if problems := server_names.problems(args.names):
        raise BadRequest(f"names: {problems[0]}")
    admitted = await call.read(lambda store: store.live.get(key_of(AGENTS, machine)))
    status = await call.status()
    if role == AGENT and admitted is not None:
        names = server_names.of_agent(args.names, AgentRecord.load(admitted.value), status.info.values())
    elif role == MACHINE and (machine in status.voters or machine in status.learners):
        names = args.names
    else:
        raise BadRequest(f"certificate: {role} {machine} is not a machine of this cluster")
    if not names:
        raise BadRequest("names: this machine may not have a certificate for any of these names")
    return ServerCertificate(authority.sign_server(args.request, names), names)


async def show_keys(call: Call, args: CertificateArguments) -> dict[str, bytes]:
    """Give the authorities' keys to a voter, or to the standby of an only voter, so that it can admit machines."""
    name, role = _holder(call, args)
    status = await call.status()
    if role != MACHINE or name not in servers(status.voters, status.learners):
        raise BadRequest(f"only voters can receive the certificate authority's key, and {role} {name} is not a voter")
    authority = _authority(call)
    return {"authorities": authority.certificates, "keys": authority.keys}
