"""The part of the ingress's commands that concerns a floating address whose holder the leader chooses."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from ipaddress import ip_address
from urllib.parse import urlsplit

from msgspec.structs import replace

from actors.ingress.steering import READ_S, inspect_all, read_secret
from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic.ingress import EnableArguments
from actors.operator.verbs.traffic.steering import CommandFailure, InspectArguments, Inspection, RunCommandArguments
from actors.replica.messages import Range
from actors.secret_keys import Encrypt
from argosy_core.rules.ingress import floating as floats
from argosy_core.rules.ingress.floating import Floating
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.notify.heartbeat import HEARTBEAT, Heartbeat
from argosy_core.rules.records import MACHINES, SECRETS, MachineRecord, key_of
from argosy_core.rules.steering import election as rules
from argosy_core.rules.steering.ports import Account, Assignment, Obstacle, Providers, SteeringError
from argosy_core.rules.steering.records import (
    COMMAND_S_MAX,
    DNS_SETTINGS,
    DNS_STATE,
    ELECTION,
    HOLDER,
    TOKEN_SECRET,
    TOUR,
    UNCONFIRMED,
    DnsState,
    Election,
    Holder,
    Provider,
)
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item
from kernel.errors import BadRequest, Failed
from kernel.util.host_port import is_loopback

from ...call import Call
from ...state.ingress import Steering
from ...state.secrets import KEYS_S, keys_actor
from .ingress_front import changed_floating

#: The value of ``--floating-provider`` for keepalived's election.
_VRRP = "vrrp"


def providers_of(call: Call) -> Providers:
    """The port to the providers' APIs."""
    if call.host.ports.providers is None:
        raise Failed("this host cannot reach providers")
    return call.host.ports.providers


async def secret_step(call: Call, name: str, value: str) -> Operation:
    """The step that stores credentials."""
    return commands.put(key_of(SECRETS, name), await call.ask(keys_actor(call), Encrypt(name, value.encode()), KEYS_S))


@dataclass(slots=True)
class ElectionChange:
    """What ``ingress enable`` does to the election."""

    vrrp: EnableArguments  # the arguments that apply to keepalived's address
    steps: list[Operation] = field(default_factory=list)


async def change_election(
    call: Call, stored: Steering, vrrp: Item | None, config: IngressConfig, args: EnableArguments
) -> ElectionChange:
    """Check the options for the floating address against the provider.  ``vrrp`` has the settings of keepalived."""
    before = stored.election
    provider = args.floating_provider or (before.provider if before is not None else _VRRP)
    if provider not in (*Provider, _VRRP):
        raise BadRequest(f"--floating-provider: expected {', '.join(Provider)} or {_VRRP}")
    refuse_unsuitable_options(provider, args)
    if provider == _VRRP and before is None:
        return ElectionChange(args)
    without_vrrp = replace(args, floating_addresses=[], floating_command="", floating_secret="")
    if all(getattr(args, name) is None for name in args.__struct_fields__ if name.startswith("floating_")):
        return ElectionChange(without_vrrp)
    shared = Floating.load(vrrp.value) if vrrp is not None else Floating("")
    if before is not None:
        shared = Floating("", before.addresses, before.command, before.secret)
    try:
        shared = changed_floating(shared, args)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    removal = [commands.delete(key) for key in (ELECTION, HOLDER, TOUR, key_of(SECRETS, TOKEN_SECRET))]
    if provider == _VRRP:
        addresses = list(shared.addresses)
        inherited = replace(
            args, floating_addresses=addresses, floating_command=shared.command, floating_secret=shared.secret
        )
        return ElectionChange(inherited, removal)
    if not (shared.command if provider == Provider.COMMAND else shared.addresses):
        if args.floating_provider:
            needed = "--floating-command" if provider == Provider.COMMAND else "--floating-address"
            raise BadRequest(f"--floating-provider {provider} needs {needed}")
        return ElectionChange(without_vrrp, removal)
    election = _election(call, before, Provider(provider), shared, args)
    return ElectionChange(without_vrrp, await _steps(call, stored, election, config, args))


def refuse_unsuitable_options(provider: str, args: EnableArguments) -> None:
    """Raise :class:`BadRequest` for an option that is invalid, or that the provider does not take."""
    is_cloud = provider in (Provider.HETZNER, Provider.DIGITALOCEAN)
    if not is_cloud and (args.floating_token or args.floating_endpoint or args.floating_take_over):
        options = "--floating-token-file, --floating-endpoint and --floating-take-over"
        raise BadRequest(f"{options} need --floating-provider hetzner or digitalocean")
    if is_cloud and (args.floating_command or args.floating_secret):
        raise BadRequest("--floating-command and --floating-secret need --floating-provider command or vrrp")
    if args.floating_timeout_s is not None:
        if provider != Provider.COMMAND:
            raise BadRequest("--floating-timeout needs --floating-provider command")
        if not 1 <= args.floating_timeout_s <= COMMAND_S_MAX:
            raise BadRequest(f"--floating-timeout: from 1 to {COMMAND_S_MAX} seconds")
    if args.floating_token is not None and not re.fullmatch(r"[!-~]{1,1000}", args.floating_token):
        raise BadRequest("--floating-token-file: expected a file with nothing but the token")
    if args.floating_endpoint and not _is_private_channel(args.floating_endpoint):
        raise BadRequest("--floating-endpoint: expected an https:// URL, or an http:// URL of a loopback address")


def _is_private_channel(text: str) -> bool:
    try:
        url = urlsplit(text)
    except ValueError:
        return False
    if not url.hostname or url.username is not None or not re.fullmatch(r"[!-~]{1,500}", text):
        return False
    return url.scheme == "https" or (url.scheme == "http" and is_loopback(url.hostname))


def _election(
    call: Call, before: Election | None, provider: Provider, shared: Floating, args: EnableArguments
) -> Election:
    if before is not None and before.cluster != call.host.cluster:
        if not args.floating_token:  # a new token is not the old cluster's
            raise Failed(f"nothing was changed: {UNCONFIRMED}")
        before = None
    kept = before if before is not None and before.provider is provider else Election(provider, call.host.cluster)
    election = replace(kept, addresses=shared.addresses)
    if provider is Provider.COMMAND:
        seconds = args.floating_timeout_s or kept.command_s
        return replace(election, command=shared.command, secret=shared.secret, command_s=seconds)
    if args.floating_endpoint is not None:
        election = replace(election, endpoint=args.floating_endpoint.rstrip("/"))
    if not args.floating_token and (kept is not before or election.endpoint != kept.endpoint):
        raise BadRequest(f"--floating-provider {provider} needs --floating-token-file, with a token that can write")
    if provider is Provider.DIGITALOCEAN and (len(shared.addresses) > 1 or ":" in shared.addresses[0]):
        raise BadRequest("--floating-address: at DigitalOcean, Argosy can move one reserved IPv4 address")
    return election


async def _steps(
    call: Call, stored: Steering, election: Election, config: IngressConfig, args: EnableArguments
) -> list[Operation]:
    if election.secret and not await call.read(lambda store: key_of(SECRETS, election.secret) in store.live):
        raise BadRequest(f"--floating-secret: there is no such secret; run 'argosy secret set {election.secret}'")
    before = stored.election
    is_continued = before is not None and (before.provider, before.cluster) == (election.provider, election.cluster)
    previous = stored.holder if is_continued else Holder()
    try:
        holder = await _first_holder(call, election, config, previous, args.floating_token, args.floating_take_over)
    except SteeringError as error:
        raise Failed(f"nothing was changed: {error}") from None
    steps = [commands.put(ELECTION, election.dump()), commands.put(HOLDER, holder.dump()), commands.delete(TOUR)]
    if args.floating_token:
        steps.append(await secret_step(call, TOKEN_SECRET, args.floating_token))
    elif election.provider is Provider.COMMAND:
        steps.append(commands.delete(key_of(SECRETS, TOKEN_SECRET)))
    return steps


async def _inspect_machines(call: Call, election: Election, config: IngressConfig) -> Mapping[str, Inspection]:
    """The addresses of the ingress machines that are up; fails unless each of them could serve the address."""
    fleet = call.fleet
    selected = []
    for machine, record in fleet.machines().items():
        if (host := floats.peer_host(record)) in election.addresses:
            raise BadRequest(f"--floating-address: {host} is the address of {record.name}; choose an unused one")
        if is_selected(config, fleet.orders(machine).merged(record.metadata)):
            selected.append(machine)
    if len(selected) > floats.PEERS_MAX:
        raise BadRequest(f"at most {floats.PEERS_MAX} machines share an address; choose them with --machine-metadata")
    asked = sorted(filter(fleet.is_alive, selected), key=fleet.machine_name)
    inspections = await inspect_all(call.actor, call.host.router, call.host.machine, asked, election)
    for machine in asked:
        if problem := inspections[machine].problem if machine in inspections else "it does not answer":
            raise SteeringError(Obstacle.INVALID, f"{fleet.machine_name(machine)}: {problem}")
    return inspections


async def _first_holder(
    call: Call, election: Election, config: IngressConfig, previous: Holder, token: str | None, may_take: bool | None
) -> Holder:
    """The record from which the leader begins; raises :class:`SteeringError` unless a failover could work."""
    inspections = await _inspect_machines(call, election, config)
    if election.provider is Provider.COMMAND:
        return Holder(previous.chosen, servers={machine: machine for machine in inspections})
    api = providers_of(call)
    account = Account(election, token or (await read_secret(call.actor, TOKEN_SECRET)).decode())
    found: list[Assignment] = await call.actor.outcome(partial(api.assignments, account))
    listed = await call.actor.outcome(partial(api.servers, account))
    servers = {machine: rules.server_of(own.addresses, listed, found) for machine, own in inspections.items()}
    holder = Holder(
        servers=previous.servers | servers, released_by=previous.released_by, lost_servers=previous.lost_servers
    )
    if lack := rules.lack_of_servers(holder, {machine: call.fleet.machine_name(machine) for machine in servers}):
        raise SteeringError(Obstacle.INVALID, lack)
    if not may_take:
        rules.refuse_foreign(holder, found)
    if token and found[0].server and found[0].server == servers.get(previous.chosen or rules.location(holder, found)):
        await _check_write_access(call, account, found[0])
    return replace(holder, chosen=rules.location(holder, found), released_by=rules.servers_with(found))


async def _check_write_access(call: Call, account: Account, assignment: Assignment) -> None:
    """Assign an address to the server that has it.  Otherwise a read-only token would be noticed only in a failover."""
    try:
        await call.actor.outcome(partial(providers_of(call).assign, account, assignment, assignment.server))
    except SteeringError as error:
        if error.cause is Obstacle.DENIED:
            raise


async def confirm(call: Call, _: Arguments) -> list[str]:
    """Let a restored cluster use the settings of the one that it replaces; returns the addresses and names."""
    await call.fleet.wait_until_ready()
    stored = await call.read(Steering)
    cluster = call.host.cluster
    steps: list[Operation] = []
    taken: list[str] = []
    if stored.election is not None and stored.election.cluster != cluster and stored.config is not None:
        election = replace(stored.election, cluster=cluster)
        try:
            holder = await _first_holder(call, election, stored.config, Holder(), None, may_take=True)
        except SteeringError as error:
            raise Failed(f"nothing was changed: {error}") from None
        steps += [commands.put(ELECTION, election.dump()), commands.put(HOLDER, holder.dump()), commands.delete(TOUR)]
        taken += election.addresses or ["--floating-command"]
    if stored.dns is not None and stored.dns.cluster != cluster:
        steps.append(commands.put(DNS_SETTINGS, replace(stored.dns, cluster=cluster).dump()))
        steps.append(commands.put(DNS_STATE, DnsState().dump()))
        taken += stored.dns.zones
    if stored.config is not None and stored.config.acme_dns_cluster not in ("", cluster):
        steps.append(commands.put(CONFIG, replace(stored.config, acme_dns_cluster=cluster).dump()))
        taken.append("the DNS records of wildcard certificates")
    guards = stored.unchanged(ELECTION, DNS_SETTINGS, CONFIG)
    heartbeat = await call.read(lambda store: store.live.get(HEARTBEAT))
    if heartbeat is not None and Heartbeat.load(heartbeat.value).cluster != cluster:
        guards.append(commands.modified_at(HEARTBEAT, heartbeat.mod))
        steps.append(commands.put(HEARTBEAT, Heartbeat(cluster).dump()))
        taken.append("the heartbeat")
    if steps and not await call.transaction(guards, steps):
        raise Failed("the ingress was changed at the same time; try again")
    return taken


async def _stored_here(call: Call, key: bytes) -> bytes | None:
    """Read a key with a quorum, on a voter or an agent."""
    _, found = await call.ask(call.actor.raft_ref, Range(key, linearizable=True), READ_S)
    return bytes(found[0][1].value) if found else None


async def inspect_here(call: Call, args: InspectArguments) -> Inspection:
    """This machine's addresses, beginning with that of its transport."""
    if (port := call.host.ports.local_addresses) is None:
        return Inspection([], "this machine cannot hold a floating address")
    try:
        addresses: list[str] = await call.actor.outcome(partial(port.inspect, args.election))
    except SteeringError as error:
        return Inspection([], str(error))
    if (record := call.fleet.find(MachineRecord, MACHINES, call.host.machine)) is not None:
        with suppress(ValueError):  # the transport's host may be a name
            addresses = [str(ip_address(floats.peer_host(record))), *addresses]
    return Inspection(list(dict.fromkeys(addresses)))


async def run_command_here(call: Call, args: RunCommandArguments) -> CommandFailure | None:
    """Run ``--floating-command``, provided that a quorum confirms this machine as the chosen one."""
    election = await _stored_here(call, ELECTION)
    holder = await _stored_here(call, HOLDER)
    port = call.host.ports.local_addresses
    machine = call.host.machine
    if port is None or election is None or holder is None or Holder.load(holder).chosen != machine:
        return CommandFailure(Obstacle.UNAVAILABLE, "the command was not run, because another holder has been chosen")
    run = partial(port.run_command, Election.load(election), call.fleet.machine_name(machine), args.secret)
    try:
        await call.actor.outcome(run)
    except SteeringError as error:
        return CommandFailure(error.cause, str(error))
    return None
