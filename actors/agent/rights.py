"""What an agent may read and change in the store: its own records and lease, and no more.

A compromised agent can lie about its own units; it cannot place one elsewhere, read another machine's
secrets or revoke its lease, change an application's key, or take part in a decision.  Pure, except that it
reads the store, which knows the units and the lease of each machine.
"""

from __future__ import annotations

import json
import re
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network
from typing import Any, NamedTuple

import msgspec
from msgspec import to_builtins

from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.lineage import LINEAGE
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.deploy.rollout import Phase
from argosy_core.rules.endpoints import is_valid, stays_in
from argosy_core.rules.files.records import version_in
from argosy_core.rules.images.holders import HOLDERS, ImageHolders
from argosy_core.rules.network import attachments
from argosy_core.rules.network.records import (
    CONFIG,
    MEMBERS,
    NETWORK,
    PEERS,
    SUBNETS,
    MemberRecord,
    NetworkConfig,
    PeerRecord,
    SubnetRecord,
    names_in_member_key,
)
from argosy_core.rules.records import (
    AGENTS,
    ALIVE,
    BY_UPDATER,
    ENDPOINTS,
    LOCKS,
    MACHINES,
    MOUNTS_MARK,
    ORDERS,
    PLACES,
    RELEASES,
    ROLLOUTS,
    ROLLOUTS_OF_RELEASES,
    SECRETS,
    STATES,
    TRUST,
    UPDATE_POLICY,
    UPDATES,
    VERSIONS,
    VOLUMES,
    AliveRecord,
    EndpointRecord,
    MachineRecord,
    Orders,
    Record,
    StateRecord,
    UpdateStatus,
    key_of,
    name_in,
    names_in,
    names_in_endpoint_key,
)
from argosy_core.rules.records.sides import unit_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, STORAGE
from argosy_core.rules.unitfile import names, parser, secrets
from argosy_core.rules.updates.rounds import ROUND
from argosy_core.store import commands, kv, locks
from argosy_core.store.commands import Command, Compare, CompareView, LockView, Operation, PutView, TxnView
from argosy_core.store.store import OWN_PREFIX, Store, StoreError, is_well_formed, prefix_end
from transport.handshake import AGENT

from ..store_client import to_json
from . import ingress_rights, volume_rights
from .errors import NotAllowed
from .own_keys import has_lease, is_own, is_own_endpoint, own_keys

#: Ranges that every agent may read: leases of machines, endpoints, releases, the reboot lock, storage, the network.
_SHARED = (
    ALIVE,
    STALLS,
    ENDPOINTS,
    RELEASES,
    ROLLOUTS_OF_RELEASES,
    TRUST,
    UPDATES,
    UPDATE_POLICY,
    ROUND,
    LOCKS,
    locks.SEMAPHORES,
    STORAGE,
    NETWORK,
    LINEAGE,
)
#: Placements whose unit files are kept parsed, of all agents that ask here.
CLAIMS_MAX = 4_096
#: Longest time to live of an agent's lease.
LEASE_MS_MAX = 60_000
#: What a file must contain whose service is not named after its unit; the header [Service] does not count.
_SERVICE_KEY = re.compile(rb"Service(?!\])|Application")
#: Decisions on the reboot lock that a machine may ask for, for itself.
_LOCK_VERBS = ("acquire", "release", "phase")


def check_range(agent: str, key: Any, end: Any) -> None:
    """Raise :class:`NotAllowed` unless an agent may read these keys."""
    if type(key) is not bytes or (end is not None and type(end) is not bytes):
        raise NotAllowed("the bounds of a range must be byte strings")
    keys, prefixes = own_keys(agent)
    if end is None and (key.startswith(prefixes) or key in keys or key == key_of(AGENTS, agent) or secret_named(key)):
        return
    if end is None and (version_in(key) or application_named(key)):  # see uses_file() and has_files_of()
        return
    for prefix in (
        *_SHARED,
        *ingress_rights.READABLE,
        *keys,
        *prefixes,
        key_of(PLACES, agent, ""),
        key_of(VOLUMES, agent, ""),
    ):
        if key.startswith(prefix) and (end is None or key < end <= prefix_end(prefix)):
            return
    raise NotAllowed(f"machine {agent} may not read {key.decode('utf-8', 'replace')}")


def check_watch(agent: str, key: Any, end: Any) -> None:
    """Raise :class:`NotAllowed` unless an agent may watch these keys."""
    check_range(agent, key, end)
    if secret_named(key):
        raise NotAllowed("an agent may read secrets, but not watch them")
    if version_in(key):
        raise NotAllowed("an agent may read shipped files, but not watch them")
    if application_named(key):
        raise NotAllowed("an agent may read the progress of a deployment, but not watch it")


def is_own_member(agent: str, key: bytes) -> bool:
    """Whether a key is that of the member record of a container on this machine."""
    return key.startswith(MEMBERS) and key.isascii() and names_in_member_key(key).machine == agent


def secret_named(key: bytes) -> str:
    """The secret whose key this is; empty for any other key."""
    return key[len(SECRETS) :].decode("utf-8", "replace") if key.startswith(SECRETS) else ""


def application_named(key: bytes) -> str:
    """The application whose key this is; empty for any other key."""
    return key[len(APPS) :].decode("utf-8", "replace") if key.startswith(APPS) else ""


def _machine(store: Store, agent: str) -> parser.MachineSpecifiers:
    """What specifiers in unit files stand for on an agent."""
    alive = store.live.get(key_of(ALIVE, agent))
    about = json.loads(alive.value) if alive is not None else {}
    record = store.live.get(key_of(MACHINES, agent))
    architecture = json.loads(record.value).get("architecture", "") if record is not None else ""
    return parser.MachineSpecifiers(agent, about.get("name", ""), about.get("boot_id", ""), architecture=architecture)


class _Claims(NamedTuple):
    """What the file of a placed unit entitles its machine to."""

    announcement: bytes = b""  # the key
    secrets: frozenset[str] = frozenset()  # and logins
    service: str = ""
    networks: frozenset[str] = frozenset()
    files: frozenset[str] = frozenset()  # versions


@lru_cache(CLAIMS_MAX)
def _claims(unit: str, placement: bytes, machine: parser.MachineSpecifiers) -> _Claims:
    """Return the rights that follow from a placement. They include what the unit's previous run needs to restart."""
    try:
        record = json.loads(placement)
        runs = [record, record["previous"]] if "previous" in record else [record]
        specs = [parser.load_shared(unit, run["content"].removeprefix(MOUNTS_MARK), machine) for run in runs]
    except ValueError:
        return _Claims()
    containers = [spec.container for spec in specs if spec.container is not None]
    return _Claims(
        announcement=specs[0].announcement.encode(),
        secrets=frozenset(name for spec in specs for name in parser.secret_names(spec)),
        service=specs[0].service,
        networks=frozenset(network.name for container in containers for network in container.private_networks),
        files=frozenset(spec.file_versions.get(file.source, "") for spec in specs for file in spec.files),
    )


def uses_secret(store: Store, agent: str, name: str) -> bool:
    """Whether the file of a unit that is placed on a machine names a secret, or an image of a login's registry."""
    prefix = key_of(PLACES, agent) + b"/"
    machine = _machine(store, agent)
    if name != CLIENT_KEY:
        # Unpacking and parsing take long, so the files that spell the name out come first.
        for key, item in store.live.containing(prefix, prefix_end(prefix), name.encode()):
            if name in _claims(key[len(prefix) :].decode(), item.value, machine).secrets:
                return True
    if ingress_rights.uses_secret(store, agent, name) or volume_rights.serves_with(store, agent, name):
        return True
    if name == CLIENT_KEY:
        return volume_rights.is_client(store, agent)
    placed = {key[len(prefix) :].decode(): item.value for key, item in store.range(prefix, prefix_end(prefix))}
    if any(
        name in _claims(unit, value, machine).secrets
        for unit, value in placed.items()
        if b"Secret" in value or b"Image" in value  # reading a file for the first time takes long
    ):
        return True
    if not secrets.is_login(name):
        return False
    return _receives_image(store, agent, name) or any(
        name in _claims(unit, file, machine).secrets for unit in placed for file in _next_files(store, unit)
    )


def _receives_image(store: Store, agent: str, login: str) -> bool:
    """Whether a unit with an image of a login's registry moves to a machine as soon as that has pulled it."""
    for key, item in store.range(HOLDERS, prefix_end(HOLDERS)):
        if b'"receivers"' in item.value and agent in ImageHolders.load(item.value).receivers:
            if secrets.login_of(secrets.registry_of(name_in(HOLDERS, key))) == login:
                return True
    return False


def uses_file(store: Store, agent: str, version: str) -> bool:
    """Whether a unit that is placed on a machine has this version of a shipped file."""
    prefix = key_of(PLACES, agent) + b"/"
    machine = _machine(store, agent)
    digest = version.rpartition("/")[2].encode()
    return any(
        version in _claims(key[len(prefix) :].decode(), item.value, machine).files
        for key, item in store.range(prefix, prefix_end(prefix))
        if digest in item.value
    )


def has_files_of(store: Store, agent: str, owner: str) -> bool:
    """Whether a unit that is placed on a machine has a shipped file of this owner."""
    prefix = key_of(PLACES, agent) + b"/"
    machine = _machine(store, agent)
    return any(
        version.partition("/")[0] == owner
        for key, item in store.range(prefix, prefix_end(prefix))
        if b"FileVersion" in item.value
        for version in _claims(key[len(prefix) :].decode(), item.value, machine).files
    )


def _next_files(store: Store, unit: str) -> list[bytes]:
    """The file that a rollout brings a unit: its machine fetches the image before the unit is placed with it."""
    for owner in {unit, names.parse(unit).template} - {""}:
        item = store.live.get(key_of(ROLLOUTS, owner))
        kept = store.live.get(key_of(VERSIONS, owner))
        if item is not None and kept is not None and not Phase((record := json.loads(item.value))["phase"]).is_over:
            return [to_json(version) for version in json.loads(kept.value) if version["hash"] == record["to"]]
    return []


def announces(store: Store, agent: str, key: bytes) -> bool:
    """Whether a unit that is placed on a machine is announced with this key."""
    prefix = key_of(PLACES, agent) + b"/"
    machine = _machine(store, agent)
    for place, item in store.range(prefix, prefix_end(prefix)):
        unit = names.parse(place[len(prefix) :].decode())
        is_named_so = key.endswith(f"/{unit.instance or unit.prefix}".encode())
        if is_named_so and _claims(unit.full, item.value, machine).announcement == key:
            return True
    return False


def _may_put_endpoint(store: Store, agent: str, key: bytes) -> bool:
    """Whether a unit that is placed on a machine names the service in a key.

    A record that exists may be rewritten: a unit is withdrawn after its placement has changed or is gone.
    """
    if key in store.live:
        return True
    service, _, name = names_in_endpoint_key(key)
    unit = unit_of(name)
    placed = store.live.get(key_of(PLACES, agent, unit))
    if placed is None:
        return False
    if _SERVICE_KEY.search(placed.value) is None:  # reading a file for the first time takes long
        return service == names.parse(unit).prefix
    return service == _claims(unit, placed.value, _machine(store, agent)).service


def _leads_home(store: Store, agent: str, put: PutView) -> bool:
    """Whether an endpoint record has no address of the private network but those of its machine."""
    assert put.value is not None, "check_command has read the record"
    record = EndpointRecord.load(put.value)
    config = store.live.get(CONFIG)
    subnet = store.live.get(key_of(SUBNETS, agent))
    if config is None:
        return not record.container_address
    own = SubnetRecord.load(subnet.value).subnets if subnet is not None else ("",)
    return any(stays_in(record, one, NetworkConfig.load(config.value)) for one in own)


def _may_put_member(store: Store, agent: str, put: PutView) -> bool:
    """Whether a unit that is placed on a machine names the network in a key, and the address is that machine's."""
    network, _, name = names_in_member_key(put.key)
    unit = unit_of(name)
    placed = store.live.get(key_of(PLACES, agent, unit))
    subnet = store.live.get(key_of(SUBNETS, agent))
    if placed is None or subnet is None or put.value is None:
        return False
    address = IPv4Address(MemberRecord.load(put.value).address)
    is_own_address = any(address in IPv4Network(one) for one in SubnetRecord.load(subnet.value).subnets)
    return is_own_address and network in _claims(unit, placed.value, _machine(store, agent)).networks


def permitted(store: Store, agent: str, command: Command, granted: int) -> Command:
    """The form in which an agent may commit a command that has passed :func:`check_command`.

    Fields that an agent does not decide keep their stored values: see :func:`_with_stored_fields`.  In a transaction,
    changes to application keys that are not its announcements are dropped, as are endpoint records of units that are
    not placed on it with that service: they are merely late, and the states of its units must still be written.  Raises
    :class:`NotAllowed` for another machine's lease, and when no operation is left; ``StoreError`` for a lease that does
    not exist.
    """
    name = commands.name_of(command)
    if name == commands.TXN:
        return _permitted_txn(store, agent, TxnView(command), granted)
    if name in (commands.PUT, commands.DELETE):
        return _permitted_write(store, agent, Operation(command), granted)
    if name == commands.LEASE_REVOKE:
        leases = commands.LeaseRevokeView(command).leases
        if not all(has_lease(store, agent, lease, granted) for lease in leases):
            raise NotAllowed(f"machine {agent} may revoke only its own lease")
    return command


def _permitted_write(store: Store, agent: str, write: Operation, granted: int) -> Operation:
    key = commands.key_of(write)
    if not _may_write(store, agent, write, granted):
        raise NotAllowed(f"machine {agent} may not change {key.decode('utf-8', 'replace')}")
    if key.startswith(ORDERS) or (key.startswith(MACHINES) and key not in store.live):
        raise NotAllowed(f"machine {agent} must change its orders, and register, in a transaction")
    return _with_stored_fields(store, write)


def _permitted_txn(store: Store, agent: str, txn: TxnView, granted: int) -> Operation:
    success = [step for step in txn.success if _may_write(store, agent, step, granted)]
    failure = [step for step in txn.failure if _may_write(store, agent, step, granted)]
    if not (success or failure) and (txn.success or txn.failure):
        raise NotAllowed(f"machine {agent} may not change any of these keys")
    if any(_has_stored_fields(step) for step in failure):
        raise NotAllowed(f"machine {agent} may change its record and its orders only if all comparisons hold")
    guards = [_unchanged(store, commands.key_of(step)) for step in success if _has_stored_fields(step)]
    return commands.txn(txn.compares + guards, [_with_stored_fields(store, step) for step in success], failure)


def _has_stored_fields(write: Operation) -> bool:
    return commands.key_of(write).startswith((MACHINES, ORDERS))


def _unchanged(store: Store, key: bytes) -> Compare:
    """A comparison that holds as long as the fields that :func:`_with_stored_fields` read are current."""
    item = store.live.get(key)
    if key.startswith(MACHINES):  # only the agent writes it, and its metadata never change
        return commands.created_at(key, item.create if item is not None else 0)
    return commands.modified_at(key, item.mod if item is not None else 0)


def _with_stored_fields(store: Store, write: Operation) -> Operation:
    """An agent's write, in which the fields that it may not decide are taken from the store.

    These are its role; its metadata once it has joined, since units with secrets may be placed by them; and what an
    operator or the leader ordered.
    """
    if not _has_stored_fields(write):
        return write
    put = PutView(write)
    assert put.value is not None, "check_command has read the record"
    record = json.loads(put.value)
    item = store.live.get(put.key)
    if put.key.startswith(MACHINES):
        record["role"] = AGENT
        if item is not None:
            record["metadata"] = json.loads(item.value)["metadata"]
    else:
        known = Orders.load(item.value) if item is not None else Orders()
        record["metadata"] = known.metadata
        record.pop("clearance", None)
        if known.clearance:
            record["clearance"] = to_builtins(known.clearance)
        if known.drain is not None and known.drain.by != BY_UPDATER:
            record["drain"] = to_builtins(known.drain)
    return commands.with_value(write, to_json(record))


def _may_write(store: Store, agent: str, write: Operation, granted: int) -> bool:
    key = commands.key_of(write)
    is_put = commands.name_of(write) == commands.PUT
    lease = PutView(write).lease if is_put else 0
    if lease and lease not in store.leases:
        raise StoreError("lease_not_found", f"lease {lease:x} does not exist")
    if lease and not has_lease(store, agent, lease, granted):
        raise NotAllowed(f"machine {agent} may attach keys only to its own lease")
    if is_put and key.startswith(ENDPOINTS):
        return bool(lease) and _may_put_endpoint(store, agent, key) and _leads_home(store, agent, PutView(write))
    if is_put and ingress_rights.is_own(agent, key):
        return bool(lease) and ingress_rights.may_put(store, agent, key)
    if is_put and key.startswith(MEMBERS):
        return _may_put_member(store, agent, PutView(write))
    if key.startswith(volume_rights.PREFIXES):
        return volume_rights.may_write(store, agent, write)
    if key.startswith(OWN_PREFIX):
        return True  # check_command has accepted the key
    if is_put:
        return bool(lease) and announces(store, agent, key)
    item = store.live.get(key)
    return item is None or has_lease(store, agent, item.lease, granted)


def check_command(agent: str, name_of_agent: str, command: Any) -> Command:
    """Return the command if an agent may send it, else raise :class:`NotAllowed`; see also :func:`permitted`."""
    if not is_well_formed(command):
        raise NotAllowed("the command is unknown or malformed")
    checked = Command(command)
    name = commands.name_of(checked)
    if name == commands.TXN:
        _check_txn(agent, name_of_agent, TxnView(checked))
    elif name in (commands.PUT, commands.DELETE):
        _check_write(agent, name_of_agent, Operation(checked))
    elif name == commands.LEASE_GRANT:
        if commands.LeaseGrantView(checked).ttl_ms > LEASE_MS_MAX:
            raise NotAllowed(f"an agent's lease may last at most {LEASE_MS_MAX} ms")
    elif name == commands.LEASE_REVOKE:
        if checked != commands.lease_revoke(commands.LeaseRevokeView(checked).leases):
            raise NotAllowed("an agent must revoke leases by their ids alone")
    elif name == commands.LOCK:
        _check_lock(name_of_agent, LockView(checked))
    else:
        raise NotAllowed(f"an agent may not send the command {name!r}")
    return checked


def _check_txn(agent: str, name_of_agent: str, txn: TxnView) -> None:
    if txn.size > kv.TXN_TOTAL_MAX:
        raise NotAllowed(f"a transaction holds at most {kv.TXN_TOTAL_MAX} comparisons and operations")
    for condition in txn.compares:
        compare = CompareView(condition)
        if compare.end is not None:
            raise NotAllowed("an agent may compare only single keys")
        if secret_named(compare.key):
            raise NotAllowed("an agent may not compare secrets: it could guess them")
        if version_in(compare.key):
            raise NotAllowed("an agent may not compare shipped files: it could guess them")
        check_range(agent, compare.key, None)
        if compare.target == "lease":
            raise NotAllowed("an agent may not compare leases: it could learn those of other machines")
    for step in txn.success + txn.failure:
        _check_write(agent, name_of_agent, step)


def _check_write(agent: str, name_of_agent: str, write: Operation) -> None:
    name = commands.name_of(write)
    if name not in (commands.PUT, commands.DELETE):
        raise NotAllowed("an agent's transaction may only put and delete")
    key = commands.key_of(write)
    may_be_announcement = not key.startswith(OWN_PREFIX) and not key.startswith(locks.SEMAPHORES)
    is_of_ingress = ingress_rights.is_own(agent, key)
    is_of_unit = is_own_endpoint(agent, key) or is_own_member(agent, key) or key.startswith(volume_rights.PREFIXES)
    if not (may_be_announcement or is_own(agent, key) or is_of_unit or is_of_ingress):
        raise NotAllowed(f"machine {agent} may not change {key.decode('utf-8', 'replace')}")
    kind = next((kind for prefix, kind in _RECORDS.items() if key.startswith(prefix)), None)
    if name == commands.PUT:
        put = PutView(write)
        if put.lease is None:
            raise NotAllowed("an agent must give a lease by its id")
        if kind is not None:
            _check_record(name_of_agent, kind, put)
        elif key.startswith(ENDPOINTS) and not _is_endpoint(put):
            raise NotAllowed(f"{key!r}: not an endpoint record of this unit and machine")
        elif is_of_ingress and not ingress_rights.is_valid(put):
            raise NotAllowed(f"{key!r}: not a record of this machine's ingress")
        elif key.startswith(MEMBERS) and not _is_member(put):
            raise NotAllowed(f"{key!r}: not a member record")
    elif write != commands.delete(key):
        raise NotAllowed("an agent may delete only single keys")
    elif kind is not None and not key.startswith(STATES):
        raise NotAllowed("an agent may not delete its own record: the machine could no longer be removed")


#: Larger numbers overflow in the arithmetic of other hosts, and later times (the year 10000) have no date.
NUMBERS_MAX = 2**63
TIMES_MAX = 253_402_300_800
#: The records that an agent writes about itself.  Every voter reads them, so an invalid one would crash them all.
_RECORDS: dict[bytes, type[Record]] = {
    MACHINES: MachineRecord,
    ALIVE: AliveRecord,
    STATES: StateRecord,
    UPDATES: UpdateStatus,
    ORDERS: Orders,
    PEERS: PeerRecord,
}


#: Where a number begins that may be too large: one with an exponent, or with 19 digits.
_MAYBE_LARGE = re.compile(rb"[:,\[]\s*-?[\d.]*(?:\d{19}|[eE])")


def _record(kind: type[Record], value: Any) -> Record:
    """A record as others will read it; raises ``ValueError`` and ``TypeError``."""
    if type(value) is bytes and _MAYBE_LARGE.search(value) is None:
        return kind.load(value)  # strict: it refuses NaN, too
    # parse_constant refuses NaN
    fields = json.loads(value, parse_constant=int, parse_float=_number, parse_int=_number)
    return msgspec.convert(fields, kind)


def _number(text: str) -> Any:
    """A number in JSON; raises ``ValueError`` for one that is too large."""
    number = json.loads(text)  # not declared as float: compiled code would convert an integer
    if abs(number) >= NUMBERS_MAX:
        raise ValueError("the number is too large")
    return number


def _check_record(name: str, kind: type[Record], put: PutView) -> None:
    """Raise :class:`NotAllowed` for a record that other hosts could not read, or that has another machine's name."""
    key = put.key
    try:
        if key.startswith(STATES):
            names.parse(names_in(STATES, key)[1])
        record = _record(kind, put.value)
        fits = all(0 <= getattr(record, time, 0) < TIMES_MAX for time in ("since", "certificate_end"))
    except ValueError, TypeError, RecursionError:
        fits = False
    if not fits or (isinstance(record, (MachineRecord, AliveRecord)) and record.name != name):
        raise NotAllowed(f"{key!r}: not a record of machine {name}")


def _is_endpoint(put: PutView) -> bool:
    """Whether the value is a valid endpoint record that belongs under the key."""
    try:
        record = _record(EndpointRecord, put.value)
    except ValueError, TypeError, RecursionError:
        return False
    assert isinstance(record, EndpointRecord)
    return record.key == put.key and is_valid(record)


def _is_member(put: PutView) -> bool:
    try:
        record = _record(MemberRecord, put.value)
    except ValueError, TypeError, RecursionError:
        return False
    return isinstance(record, MemberRecord) and attachments.is_valid(record) and put.value == record.dump()


def _check_lock(name: str, lock: LockView) -> None:
    if lock.verb not in _LOCK_VERBS:
        raise NotAllowed("an agent may only acquire the lock, release it, and set its phase")
    if lock.arguments.get("machine") != name:
        raise NotAllowed(f"machine {name} may use the lock only for itself")
    if lock.arguments.get("force"):
        raise NotAllowed("an agent may not release a lock by force")
