"""Commands about who may operate the fleet, and about the audit log."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.access import ACCESS_S, AuditLogArguments, GrantArguments, NameArguments
from argosy_core.rules.apps.project import ProjectError, check_name
from argosy_core.rules.cluster.standby import servers
from argosy_core.rules.records import ACCESS, AUDIT, REFUSALS, Access, AuditEntry, Role, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import Store, prefix_end
from kernel.errors import BadRequest, Failed, Missing
from transport.handshake import CLIENT
from transport.identity import CannotSignError

from ...access import FOUNDER, GRANTS_MAX, TOKEN_PREFIX, digest, granted_in
from ...audit import ENTRIES_MAX
from ...call import Call
from ...refusals import REFUSALS_MAX

#: The most unit patterns of one name.
PATTERNS_MAX = 100
#: The longest unit pattern, in characters.
PATTERN_CHARS_MAX = 256
#: The shortest and the longest grant, in seconds.
ACCESS_S_MIN = 60
ACCESS_S_MAX = 3650 * 86400


class GrantedCertificate(Struct):
    """A certificate, and what else a client needs to connect."""

    certificate: bytes
    authorities: bytes
    endpoints: list[str]
    ends: float


async def grant(call: Call, args: GrantArguments) -> GrantedCertificate | dict[str, str | float]:
    """Give a name a role; its certificate and its token of earlier grants have the new role, too."""
    args.check()
    name = args.name
    request = args.request
    authority = call.host.authority
    if name == FOUNDER:
        raise BadRequest(f"{FOUNDER} is the name in the cluster's first certificate; choose another")
    asked = _asked(args, call.wall())
    if request is not None and authority is None:
        raise BadRequest("this cluster runs without TLS and has no certificates; --token gives access to its HTTP API")
    if request is not None and authority is not None and not authority.can_sign:
        raise CannotSignError
    random = call.host.ports.rng.token()
    key = key_of(ACCESS, name)

    def read(store: Store) -> tuple[Access | None, int, int]:
        item = store.live.get(key)
        count = sum(1 for _ in store.range(ACCESS, prefix_end(ACCESS)))
        return granted_in(store)(name), item.mod if item is not None else 0, count

    before, revision, count = await call.read(read)
    if before is None and count >= GRANTS_MAX:
        raise Failed(f"grants_max: {GRANTS_MAX} names have access already; remove one with 'argosy access revoke NAME'")
    known = before or asked
    granted = replace(asked, certificate=known.certificate, token=known.token)
    certificate = b""
    if request is None or authority is None:
        granted = replace(granted, token=digest(random))
    else:
        granted = replace(granted, certificate=granted.certificate or random[:12])
        # before anything is stored: a wrong request changes nothing
        certificate = authority.sign(request, f"{name}.{granted.certificate}", CLIENT)
    if not await call.transaction([commands.modified_at(key, revision)], [commands.put(key, granted.dump())]):
        raise Failed(f"the access of {name} was changed by somebody else at the same time; try again")
    if request is None or authority is None:
        return {"token": f"{TOKEN_PREFIX}.{name}.{random}", "ends": granted.ends}
    status = await call.status()
    endpoints = [
        status.info[voter].address for voter in servers(status.voters, status.learners) if voter in status.info
    ]
    return GrantedCertificate(certificate, authority.certificates, endpoints, granted.ends)


def _asked(args: GrantArguments, now: float) -> Access:
    """The access that is to be granted; raises :class:`BadRequest`."""
    if args.role not in list(Role):
        raise BadRequest(f"--role: expected one of {', '.join(Role)}, not {args.role!r}")
    role = Role(args.role)
    ttl_s = args.ttl_s or ACCESS_S
    units = tuple(args.units)
    if not ACCESS_S_MIN <= ttl_s <= ACCESS_S_MAX:
        raise BadRequest(f"--ttl: {ACCESS_S_MIN} to {ACCESS_S_MAX} seconds, not {ttl_s}")
    if (role is Role.OPERATOR) != bool(units or args.applications or args.previews):
        raise BadRequest(
            "--units: the operator role needs a unit pattern, like 'api@*', or --app or --previews; other roles accept "
            "none of these"
        )
    applications = _applications("--app", args.applications)
    previews = _applications("--previews", args.previews)
    if len(units) > PATTERNS_MAX or not all(0 < len(pattern) <= PATTERN_CHARS_MAX for pattern in units):
        raise BadRequest(f"--units: at most {PATTERNS_MAX} patterns of 1 to {PATTERN_CHARS_MAX} characters")
    return Access(role, round(now + ttl_s, 3), units, applications=applications, previews=previews)


def _applications(option: str, names: list[str]) -> tuple[str, ...]:
    if len(names) > PATTERNS_MAX:
        raise BadRequest(f"{option}: at most {PATTERNS_MAX} applications")
    try:
        return tuple(map(check_name, names))
    except ProjectError as error:
        raise BadRequest(f"{option}: {error}") from None


async def revoke(call: Call, args: NameArguments) -> bool:
    """Revoke the access of a name."""
    args.check()
    key = key_of(ACCESS, args.name)
    if args.name == FOUNDER:  # the cluster's first certificate needs no record, so it gets one that has ended
        await call.change(commands.put(key, Access(Role.ADMINISTRATOR, 0.0).dump()))
    elif not await call.transaction([commands.compare(key, "version", "!=", 0)], [commands.delete(key)]):
        raise Missing(f"unknown name {args.name}: it has no access")
    return True


class AccessRow(Struct):
    """A name's role and its kinds of credentials; ``ends`` is a Unix time."""

    name: str
    role: Role
    units: tuple[str, ...]
    ends: float
    state: str
    certificate: bool
    token: bool
    applications: tuple[str, ...]
    previews: tuple[str, ...] = ()


async def list_access(call: Call, _: Arguments) -> list[AccessRow]:
    """All names that have access."""

    def read(store: Store) -> dict[str, Access]:
        return {name_in(ACCESS, k): Access.load(i.value) for k, i in store.range(ACCESS, prefix_end(ACCESS))}

    found = await call.read(read)
    authority = call.host.authority
    now = call.wall()
    if authority is not None and FOUNDER not in found:
        found = {FOUNDER: Access(Role.ADMINISTRATOR, authority.ends()["authority"]), **found}
    return [
        AccessRow(
            name=name,
            role=access.role,
            units=access.units,
            ends=access.ends,
            state="valid" if access.ends > now else "ended",
            certificate=bool(access.certificate) or name == FOUNDER,
            token=bool(access.token),
            applications=access.applications,
            previews=access.previews,
        )
        for name, access in found.items()
    ]


class AuditLines(Struct):
    """Entries of the audit log, and the last revision that they cover."""

    rows: list[AuditEntry]
    revision: int


async def show_log(call: Call, args: AuditLogArguments) -> AuditLines:
    """The audit log."""
    lines = args.lines or 50
    since = args.since
    if not 0 < lines <= ENTRIES_MAX + REFUSALS_MAX:
        raise BadRequest(f"--lines: 1 to {ENTRIES_MAX + REFUSALS_MAX}, not {lines}")

    def read(store: Store) -> AuditLines:
        found = sorted(
            (key.rpartition(b"/")[2], item.value)  # the last part of a key begins with the time
            for prefix in ((AUDIT, REFUSALS) if args.refused else (AUDIT,))
            for key, item in store.range(prefix, prefix_end(prefix))
            if since is None or item.mod > since
        )
        kept = found[-lines:] if since is None else found
        return AuditLines([AuditEntry.load(value) for _, value in kept], store.revision)

    return await call.read(read)
