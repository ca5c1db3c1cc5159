"""Commands about DNS records that follow the healthy ingress machines."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from actors.ingress.steering import inspect_all, read_secret
from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic.steering import DnsArguments, DnsChange
from argosy_core.rules.ingress.records import CONFIG
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.steering import dns
from argosy_core.rules.steering.election import staying
from argosy_core.rules.steering.ports import DnsJob, Obstacle, RecordSet, SteeringError
from argosy_core.rules.steering.records import DNS_SECRET, DNS_SETTINGS, DNS_STATE, UNCONFIRMED, DnsSettings, DnsState
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...state.ingress import Steering
from ...state.supplied_secrets import read_supplied
from .ingress_election import providers_of, secret_step

#: The most characters of the credentials.
_CREDENTIALS_CHARS_MAX = 16_384


def checked_settings(call: Call, args: DnsArguments) -> DnsSettings:
    """Return the settings to store, or raise :class:`BadRequest`."""
    if not dns.TTL_S_MIN <= args.ttl <= dns.TTL_S_MAX:
        raise BadRequest(f"--ttl: from {dns.TTL_S_MIN} to {dns.TTL_S_MAX} seconds")
    if len(args.credentials) > _CREDENTIALS_CHARS_MAX:
        raise BadRequest(f"--credentials: at most {_CREDENTIALS_CHARS_MAX} characters")
    try:
        return DnsSettings(
            args.provider, call.host.cluster, dns.zones_of(args.names, args.zones), args.ttl, args.trust_provider
        )
    except ValueError as error:
        raise BadRequest(str(error)) from None


async def _credentials(call: Call, stored: DnsSettings | None, args: DnsArguments) -> str:
    if args.credentials_secret:
        return await read_supplied(call, args.credentials_secret)
    if args.credentials:
        return args.credentials
    if stored is None or stored.provider != args.provider:
        raise BadRequest(
            f"--provider {args.provider[:80]} needs --credentials, a file with lines such as auth_token=..."
        )
    if stored.cluster != call.host.cluster:
        raise Failed(f"nothing was changed: {UNCONFIRMED}")
    return (await read_secret(call.actor, DNS_SECRET)).decode()


async def enable(call: Call, args: DnsArguments) -> DnsChange:
    """Show how the records change, and unless it is a dry run, hand them to the leader and wait for its update."""
    await call.fleet.wait_until_ready()
    settings = checked_settings(call, args)
    stored = await call.read(Steering)
    healthy = {machine: stored.candidates[machine] for machine in staying(stored.candidates)}
    if not healthy:
        raise Failed("no machine serves the ingress; run 'argosy ingress enable' first")
    inspections = await inspect_all(call.actor, call.host.router, call.host.machine, healthy, None)
    own = {machine: tuple(inspection.addresses) for machine, inspection in inspections.items()}
    if not (addresses := dns.addresses_of(healthy, own)):
        raise Failed(f"nothing was changed: {dns.NO_ADDRESS}")
    try:
        job = DnsJob(settings, await _credentials(call, stored.dns, args), addresses, is_dry_run=True)
        records: list[RecordSet] = await call.actor.outcome(partial(providers_of(call).update_records, job))
    except SteeringError as error:
        raise Failed(f"nothing was changed: {error}") from None
    for found in records:
        if stale := [address for address in found.after if address not in addresses]:
            key = dns.METADATA[6 if ":" in stale[0] else 4]
            raise Failed(
                f"nothing was changed: {found.name} points at {stale[0]}, and no machine has a known address of that "
                f"family to replace it; delete that record, or run 'argosy machine metadata MACHINE {key}=ADDRESS'"
            )
    left_out = [
        candidate.name for machine, candidate in healthy.items() if not dns.addresses_of({machine: candidate}, own)
    ]
    released = sorted(stored.dns.zones.keys() - settings.zones.keys()) if stored.dns is not None else []
    if not args.dry_run:
        await _prove_access(call, job)
        await _hand_over(call, stored, job, DnsState(own))
    return DnsChange(records, left_out, released, list(filter(None, [dns.caveat(settings.provider)])))


async def _prove_access(call: Call, job: DnsJob) -> None:
    """Make a harmless write.  Otherwise credentials that can only read would be noticed only in a failover."""
    is_tested = job.settings.provider in dns.TESTED
    if job.settings.trust_provider and not is_tested:  # its credentials may be limited to the names
        return
    try:
        await call.actor.outcome(partial(providers_of(call).update_records, replace(job, proves_access=True)))
    except SteeringError as error:
        hint = "" if is_tested or error.cause is Obstacle.DAMAGED else "; --trust-provider skips this test"
        raise Failed(f"the records were not handed over, because a test write has failed: {error}{hint}") from None


async def _hand_over(call: Call, stored: Steering, job: DnsJob, state: DnsState) -> None:
    guards = [*stored.unchanged(DNS_SETTINGS), commands.compare(CONFIG, "version", "!=", 0)]
    steps = [commands.put(DNS_SETTINGS, job.settings.dump()), commands.put(DNS_STATE, state.dump())]
    if not await call.transaction(guards, [*steps, await secret_step(call, DNS_SECRET, job.credentials)]):
        raise Failed("the ingress was changed at the same time; try again")
    deadline = call.actor.now() + dns.FIRST_UPDATE_S
    call.repeat_reads_until(deadline)
    while not (state := (await call.read(Steering)).dns_state).published:
        if state.damage:
            raise Failed(f"{state.damage}. Check the zone, and then run this command again")
        if state.problem or call.actor.now() > deadline:
            problem = state.problem or "the records have not been updated yet"
            raise Failed(f"{problem}. The cluster keeps trying; 'argosy ingress dns disable' stops that")
        await call.actor.sleep(0.2)


async def disable(call: Call, _: Arguments) -> list[str]:
    """Stop maintaining the records, which stay as they are; returns their names."""
    stored = (await call.read(Steering)).dns
    await call.transaction([], [commands.delete(key) for key in (DNS_SETTINGS, DNS_STATE, key_of(SECRETS, DNS_SECRET))])
    return sorted(stored.zones) if stored is not None else []
