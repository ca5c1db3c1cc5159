"""The handlers that enable, show and disable replicated storage.

A change takes three steps: check the machines, store the wanted state in one transaction, and wait while the leader
brings it about. A crash before the transaction changes nothing. After it, the change goes on without the command.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection
from functools import partial

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.storage import (
    ConfigureArguments,
    ConnectArguments,
    DisableArguments,
    EnableArguments,
    MemberRow,
    StorageReport,
)
from actors.replica.messages import TIMED_OUT, ReplicaError
from actors.secret_keys import Encrypt
from actors.storage.access import cluster_of, status_of
from actors.storage.server_requests import Members
from argosy_core.rules.network.records import CONFIG as NETWORK_CONFIG
from argosy_core.rules.records import MACHINES, SECRETS, UNITS, MachineRecord, key_of, name_in
from argosy_core.rules.storage import distances, judgement, membership, releases, spread
from argosy_core.rules.storage.cluster import (
    CLIENT_KEY,
    CLUSTER,
    COPIES,
    FAILURE,
    MONITOR_PORT,
    SERVER_SEED,
    Member,
    Phase,
    Spread,
    StorageCluster,
)
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.membership import Applicant
from argosy_core.rules.storage.server_keys import AES256K, derive_key
from argosy_core.rules.storage.server_port import StorageServers, Survey
from argosy_core.rules.storage.status import STATUS, Health, MemberStatus, StorageStatus
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.troubles.data.storage import of_notices
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item, prefix_end
from kernel.errors import BadRequest, Failed
from transport.handshake import AGENT

from ...call import Call
from ...state.supplied_secrets import read_supplied
from ...state.volumes import own_storage

#: Seconds between two looks at a change that is under way.
POLL_S = 0.2
#: Writes pause while a new disk joins. Only after so many seconds does the command report that as the outcome.
_PEERING_S = 10.0
#: The most machines beside the members that are asked which keys they can use.
_ASKED_MAX = 20
_UNFIT = "these machines cannot store replicas; nothing was changed"
_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}")
_MONITOR = re.compile(r"([0-9]{1,3}(?:\.[0-9]{1,3}){3}|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?")


async def status(call: Call, args: Arguments) -> StorageReport:
    """Return the state of the storage as the leader has last seen it."""
    stored, seen, failure = await call.read(lambda store: [store.live.get(key) for key in (CLUSTER, STATUS, FAILURE)])
    cluster = cluster_of(stored)
    if cluster is None:
        return StorageReport(failure=failure.value.decode() if failure is not None else "")
    known = status_of(seen)
    longest = distances.longest(cluster)
    warnings = [f"{trouble.summary}: {trouble.reason}" for trouble in of_notices(known.notices)]
    for member in cluster.members:
        record = call.fleet.find(MachineRecord, MACHINES, member.machine)
        if record is not None and record.cannot_mount:
            warnings.append(_cannot_mount(member.name, record.cannot_mount))
    return StorageReport(
        state=(known.health if cluster.is_ready else cluster.phase).value,
        reason=known.reason,
        external=cluster.is_external,
        copies=known.copies,
        repaired_percent=known.repaired_percent,
        room=cluster.room,
        size=known.size,
        used=known.used,
        machines=_rows(cluster, known),
        failure=cluster.failure,
        sync=cluster.default_sync is not False,
        warnings=warnings,
        spread=(cluster.spread or Spread.MACHINES).value,
        round_trip_s=longest.round_trip_s if longest is not None else 0.0,
    )


def _cannot_mount(machine: str, why: str) -> str:
    return f"{machine} cannot mount replicated volumes: {why}"


def _rows(cluster: StorageCluster, known: StorageStatus) -> list[MemberRow]:
    """Describe the members of the storage, in the order of their names."""
    by_machine = {seen.machine: seen for seen in known.members}
    rows = []
    for member in cluster.members:
        seen = by_machine.get(member.machine, MemberStatus(member.machine, member.name))
        state: str
        if member.phase is not Phase.READY:
            state = member.phase.value
        elif known.health is Health.UNKNOWN:
            state = "unknown"
        else:
            state = "up" if seen.is_up else "down"
        row = MemberRow(
            machine=member.name,
            state=state,
            device=member.device,
            monitor=member.is_monitor,
            size=member.size,
            used=seen.used,
            problem=seen.problem,
            domain=member.domain,
        )
        rows.append(row)
    return sorted(rows, key=lambda row: row.machine)


async def enable(call: Call, args: EnableArguments) -> StorageReport:
    """Make a new storage or add machines to it, and wait until their servers run."""
    item = await _begin(call)
    random_token = call.host.ports.rng.token
    cluster = cluster_of(item) or StorageCluster(_fsid(random_token()), default_sync=False)
    if cluster.is_external:
        raise Failed("this cluster uses an external Ceph; disconnect it with 'argosy storage disable'")
    replica = await call.status()
    devices = new_members(call, cluster, args, replica.voters)
    if item is not None and membership.is_changing(cluster) and (devices or cluster.phase is Phase.REMOVING):
        raise Failed("the storage's machines are being changed; 'argosy storage status' shows the progress")
    applicants: list[Applicant] = []
    if devices:
        changed, applicants = await _admit(call, cluster, devices, args)
        uses_aes256k = item is None and await _all_have_aes256k(call, applicants)
        seed = (AES256K if uses_aes256k else "") + random_token() + random_token()
        keys = {SERVER_SEED: seed, CLIENT_KEY: derive_key(seed, f"client.{cluster.user}")} if item is None else {}
        await _store(call, item, changed, [await _secret(call, name, value) for name, value in keys.items()])
    report = await _settled(call, args.within)
    if report.state == "disabled" or (report.failure and (devices or membership.is_changing(cluster))):
        raise Failed(report.failure or "the storage was disabled meanwhile")
    deadline = call.actor.now() + _PEERING_S
    while devices and report.state == Health.BLOCKED and call.actor.now() < deadline:
        await call.actor.sleep(POLL_S)
        report = await status(call, args)
    # A machine's own record says so only some time after the storage has become ready.
    unable = [_cannot_mount(one.name, one.fitness.cannot_mount) for one in applicants if one.fitness.cannot_mount]
    return replace(report, warnings=list(dict.fromkeys([*report.warnings, *unable])))


def _default_members(call: Call, voters: Collection[str]) -> list[str]:
    """Return all machines except agents, or only the voters if those are too many. Votes are spread over the sites."""
    machines = [machine for machine, record in call.fleet.machines().items() if record.role != AGENT]
    if len(machines) <= membership.MEMBERS_MAX:
        return machines
    voting = [machine for machine in machines if machine in voters]
    return voting if len(voting) >= COPIES else machines


def new_members(
    call: Call, cluster: StorageCluster, args: EnableArguments, voters: Collection[str] = ()
) -> dict[str, str]:
    """Return the device of each machine to add, by the machine's id. It is empty if the machine will use a file."""
    fleet = call.fleet
    default_device = args.devices.get("", "")
    if not all(path.startswith("/") and path.isprintable() for path in args.devices.values()):
        raise BadRequest("--device: expected an absolute path such as /dev/sdb, or MACHINE=PATH")
    named = {fleet.find_machine(name): path for name, path in args.devices.items() if name}
    chosen = {*map(fleet.find_machine, args.machines), *named}
    if not args.machines and not cluster.members:
        chosen.update(_default_members(call, voters))
    newcomers = [machine for machine in sorted(chosen, key=fleet.machine_name) if cluster.member(machine) is None]
    new = {machine: named.get(machine, default_device) for machine in newcomers}
    for member in cluster.members:
        if chosen and member.machine not in chosen:
            continue
        wants_device = bool(named.get(member.machine, default_device))
        if not member.device and (wants_device or args.size not in (0, member.size)):
            remedy = f"run 'argosy storage disable --machine {member.name}', then enable it again"
            raise BadRequest(f"{member.name} has a disk already; to replace that, {remedy}")
    count = len(cluster.members) + len(new)
    if count > membership.MEMBERS_MAX or (count < COPIES and not cluster.members):
        remedy = "choose them with --machine, or add some with 'argosy machine add --storage'"
        limit = "members_max: " if count > membership.MEMBERS_MAX else ""
        raise BadRequest(
            f"{limit}the storage needs {COPIES} to {membership.MEMBERS_MAX} machines, not {count}; {remedy}"
        )
    return new


async def _admit(
    call: Call, cluster: StorageCluster, devices: dict[str, str], args: EnableArguments
) -> tuple[StorageCluster, list[Applicant]]:
    """Examine machines, and return the record with them as members. Raise :class:`Failed` with all objections."""
    fleet = call.fleet
    members = _members(call)
    if not await call.read(lambda store: NETWORK_CONFIG in store.live):
        raise Failed("replicated storage needs the private network; run 'argosy network enable' first")
    if not cluster.members and (taken := [unit for unit in STORAGE_UNITS if key_of(UNITS, unit) in fleet.items(UNITS)]):
        raise Failed(f"the unit name {taken[0]} is reserved for the storage; destroy that unit first")
    lost = [fleet.machine_name(machine) for machine in devices if not fleet.is_alive(machine)]
    if lost:
        raise Failed(f"{', '.join(lost)}: {judgement.LOST}; start it, or choose others with --machine")
    records = fleet.machines()
    if not cluster.members:
        cluster = replace(cluster, spread=spread.widest([labels_of(call, machine) for machine in devices]))
    applicants = []
    for machine, device in devices.items():
        applicant = await members.examine(machine, records[machine], device)
        domain = spread.domain_of(cluster.spread, labels_of(call, machine))
        applicants.append(dataclasses.replace(applicant, domain=domain))
    size = args.size // 1024**2 * 1024**2 if args.size else membership.default_size(cluster, applicants)
    objections = [text for applicant in applicants for text in membership.objections(cluster, applicant, size)]
    objections += releases.objections(
        status_of(fleet.items(STATUS).get(STATUS)) if cluster.members else None, applicants
    )
    if objections:
        raise Failed("\n".join([_UNFIT, *objections]))
    applicants = await _with_distances(call, cluster, applicants)
    changed = membership.admit(cluster, applicants, size, call.wall())
    objection = distances.objection(cluster, changed, args.accept_distance)
    if objection:
        raise Failed(f"{_UNFIT}\n{objection}")
    return changed, applicants


async def _with_distances(call: Call, cluster: StorageCluster, applicants: list[Applicant]) -> list[Applicant]:
    alive = [member for member in cluster.members if call.fleet.is_alive(member.machine)]
    measured: list[Applicant] = []
    for applicant in applicants:
        measured.append(await _members(call).with_distances(applicant, [*alive, *measured]))
    return measured


def labels_of(call: Call, machine: str) -> dict[str, str]:
    """Return a machine's current labels. One that has left the cluster has none."""
    record = call.fleet.find(MachineRecord, MACHINES, machine)
    return call.fleet.orders(machine).merged(record.metadata) if record is not None else {}


async def _all_have_aes256k(call: Call, members: list[Applicant]) -> bool:
    """Return whether the members, and the other machines that have Ceph's clients, can use the safe type of key."""
    fleet = call.fleet
    chosen = {member.machine for member in members}
    if not all(member.fitness.has_aes256k for member in members):
        return False
    others = [
        (machine, record)
        for machine, record in fleet.machines().items()
        if machine not in chosen and fleet.is_alive(machine)
    ]
    for machine, record in others[:_ASKED_MAX]:
        fitness = (await _members(call).examine(machine, record, "")).fitness
        if fitness.has_clients and not fitness.has_aes256k:
            return False
    return True


async def connect(call: Call, args: ConnectArguments) -> StorageReport:
    """Keep volumes in a Ceph that the operator runs; given again, it changes the monitors and the room."""
    item = await _begin(call)
    cluster = external_cluster(args)
    value = (await read_supplied(call, args.value_secret)).encode() if args.value_secret else args.value.strip()
    if not re.fullmatch(rb"[A-Za-z0-9+/=]{20,200}", value):
        raise BadRequest(
            f"--key-file: it must hold only the key, as 'ceph auth get-key client.{cluster.user}' prints it"
        )
    key = value.decode()
    cluster = replace(cluster, fsid=await call.actor.outcome(partial(_servers(call).check_external, cluster, key)))
    old = cluster_of(item)
    cluster = replace(cluster, default_sync=False if old is None else old.default_sync)
    if old is not None:
        if replace(old, external_monitors=cluster.external_monitors, external_room=args.size) != cluster:
            raise Failed("this cluster has another storage, user or pool; run 'argosy storage disable' first")
    seen: StorageStatus = await call.actor.outcome(partial(_servers(call).survey_external, cluster, key))
    await _store(call, item, cluster, [await _secret(call, CLIENT_KEY, key), commands.put(STATUS, seen.dump())])
    return await status(call, args)


def external_cluster(args: ConnectArguments) -> StorageCluster:
    """Return the record of an external Ceph without its fsid, or raise :class:`BadRequest`."""
    user = args.user.removeprefix("client.")
    matches = [_MONITOR.fullmatch(text) for text in args.monitors]
    if not 0 < len(matches) <= membership.MEMBERS_MAX or not all(matches):
        raise BadRequest(
            f"--monitor: expected 1 to {membership.MEMBERS_MAX} IP addresses such as 10.0.0.1:{MONITOR_PORT}"
        )
    if not all(_NAME.fullmatch(name) for name in (user, args.pool, args.file_system or "none")):
        raise BadRequest("--user, --pool and --file-system: use at most 64 letters, digits and _ . -")
    if args.size < membership.GIB:
        raise BadRequest("--size: at least 1G")
    monitors = tuple(match[1] + (match[2] or f":{MONITOR_PORT}") for match in matches if match)
    cluster = StorageCluster(_fsid("0" * 32), Phase.READY, user, args.pool, args.file_system)
    return replace(cluster, external_monitors=monitors, external_room=args.size)


async def configure(call: Call, args: ConfigureArguments) -> StorageReport:
    """Change the default for new volumes."""
    await call.fleet.wait_until_ready()
    item = await _stored(call)
    cluster = cluster_of(item)
    if cluster is None:
        raise Failed("replicated storage is not enabled; see 'argosy storage enable'")
    await _store(call, item, replace(cluster, default_sync=args.sync), [])
    return await status(call, args)


async def disable(call: Call, args: DisableArguments) -> StorageReport:
    """Remove the storage, or one member of it, and wait until the machines have deleted their copies."""
    await call.fleet.wait_until_ready()
    item = await _stored(call)
    cluster = cluster_of(item)
    if cluster is None:
        return StorageReport()
    if args.machine:
        machine = call.fleet.find_machine(args.machine)
        if cluster.member(machine) is None:
            raise BadRequest(f"{args.machine} stores no replicas; 'argosy storage status' lists the machines that do")
        await check_removal(call, machine)
        await _store(call, item, replace(membership.with_phase(cluster, [machine], Phase.REMOVING), failure=""), [])
    else:
        await _store(call, item, replace(membership.dissolve(cluster), failure=""), [], await _holds_no_volume(call))
    return await _settled(call, args.within)


async def _holds_no_volume(call: Call) -> Compare:
    """Return a guard that holds while the storage is empty, or raise :class:`Failed` if it has a volume."""
    end = prefix_end(REPLICATED)
    keys = await call.read(lambda store: [key for key, _ in store.range(REPLICATED, end, 0, 1)])
    if keys:
        remedy = "'argosy volume list' shows all volumes, and 'argosy volume localize' takes one out"
        raise Failed(f"the storage still holds the volume {name_in(REPLICATED, keys[0])}; {remedy}")
    return commands.compare_range(REPLICATED, end, "version", "=", 0)


async def check_removal(call: Call, machine: str) -> None:
    """Raise :class:`Failed` unless a new survey shows that the storage can do without a machine."""
    cluster = await own_storage(call)
    if cluster is None or (member := cluster.member(machine)) is None or member.phase is Phase.REMOVING:
        return
    others = [other for other in cluster.members if other != member and call.fleet.is_alive(other.machine)]
    try:
        survey = await _members(call).tend(others)
        refusal = judgement.removal_refusal(cluster, survey, machine) or _rule_refusal(call, cluster, survey, member)
    except Failed as error:
        refusal = f"the monitors do not answer ({error})"
    if refusal:
        raise Failed(f"the replicated storage needs {member.name}: {refusal}; see 'argosy storage status'")


def _rule_refusal(call: Call, cluster: StorageCluster, survey: Survey, member: Member) -> str:
    """A member whose disk does not work gives the rule nothing, and must leave before it can be replaced."""
    is_up = any(disk.is_up for disk in survey.disks if disk.number == member.number)
    shortage = spread.shortage_without(cluster, member.machine)
    if not (shortage and is_up and call.fleet.is_alive(member.machine)):
        return ""
    return f"{shortage}; first add a member in its place, or let copies share a site with '{spread.REVERT}'"


def _fsid(digits: str) -> str:
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:32]))


def _members(call: Call) -> Members:
    return Members(call.actor, call.host.router, call.host.ports.clock, call.host.machine)


def _servers(call: Call) -> StorageServers:
    if call.host.ports.storage_servers is None:
        raise Failed("this host runs only the store, and has no replicated storage")
    return call.host.ports.storage_servers


async def _begin(call: Call) -> Item | None:
    """Check that the cluster can have replicated storage, and return its stored record, if any."""
    _servers(call)
    await call.fleet.wait_until_ready()
    return await _stored(call)


async def _stored(call: Call) -> Item | None:
    return await call.read(lambda store: store.live.get(CLUSTER))


async def _secret(call: Call, name: str, value: str) -> Operation:
    stored = await call.ask(call.actor.system.find("secret-keys"), Encrypt(name, value.encode()), 15.0)
    return commands.put(key_of(SECRETS, name), stored)


async def _store(
    call: Call, item: Item | None, cluster: StorageCluster, more: list[Operation], *guards: Compare
) -> None:
    """Replace the record ``item`` with ``cluster``, together with ``more`` writes, or raise :class:`Failed`."""
    guard = commands.modified_at(CLUSTER, item.mod if item is not None else 0)
    steps = [commands.put(CLUSTER, cluster.dump()), commands.delete(FAILURE), *more]
    if not await call.transaction([guard, *guards], steps):
        raise Failed("the storage has changed meanwhile, so nothing was done; try again")


async def _settled(call: Call, seconds: float) -> StorageReport:
    """Wait until the leader has finished changing the members, and return the storage's state."""
    deadline = call.actor.now() + seconds
    call.repeat_reads_until(deadline)
    while (cluster := cluster_of(await _stored(call))) is not None and membership.is_changing(cluster):
        if call.actor.now() >= deadline:
            reason = (await status(call, Arguments())).reason or "the machines have not finished"
            raise ReplicaError(
                TIMED_OUT, f"{reason}; the cluster continues, and 'argosy storage status' shows the progress"
            )
        await call.actor.sleep(POLL_S)
    return await status(call, Arguments())
