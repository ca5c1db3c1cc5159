"""The part of the ingress's commands that concerns proxies in front of it, and the floating address."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from actors.ingress.messages import FLOATING_ADDRESS, ReadHolding
from actors.operator.verbs.traffic import ingress as ingress_verbs
from actors.operator.verbs.traffic.ingress import EnableArguments, HoldingArguments, ShareArguments
from argosy_core.rules.ingress import floating as floats
from argosy_core.rules.ingress.floating import Floating, Holding, Share
from argosy_core.rules.ingress.front import STOP_NOTICE_S_MAX, Front, ranges
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile.secrets import check_name
from argosy_core.store.store import Item
from kernel.errors import BadRequest, Failed

from ...call import Call


def front_of(call: Call, item: Item | None, args: EnableArguments) -> Front | None:
    """The new settings, given the stored ones; None for the defaults."""
    front = Front.load(item.value) if item is not None else Front()
    try:
        if args.trusted_proxies is not None:
            front = replace(front, trusted_proxies=ranges("--trusted-proxy", args.trusted_proxies))
        if args.proxy_protocol is not None:
            front = replace(front, proxy_protocol=ranges("--proxy-protocol", args.proxy_protocol))
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if args.stop_notice_s is not None:
        if not 0 <= args.stop_notice_s <= STOP_NOTICE_S_MAX:
            raise BadRequest(f"--stop-notice: from 0 to {STOP_NOTICE_S_MAX} seconds")
        front = replace(front, stop_notice_s=args.stop_notice_s)
    return None if front == Front() else front


async def floating_of(call: Call, item: Item | None, config: IngressConfig, args: EnableArguments) -> Floating | None:
    """The new settings, once each machine that is up has accepted them; None without an address or a command."""
    if item is None and not (args.floating_addresses or args.floating_command or args.floating_secret):
        return None
    stored = Floating.load(item.value) if item is not None else Floating(call.host.ports.rng.token()[:8])
    try:
        floating = changed_floating(stored, args)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if not (floating.addresses or floating.command):
        return None
    machines = {}
    for machine, record in call.fleet.machines().items():
        if (host := floats.peer_host(record)) in floating.addresses:
            raise BadRequest(f"--floating-address: {host} is the address of {record.name}; choose an unused one")
        if is_selected(config, call.fleet.orders(machine).merged(record.metadata)):
            machines[machine] = record
    if len(machines) > floats.PEERS_MAX:
        raise BadRequest(f"at most {floats.PEERS_MAX} machines share an address; choose them with --machine-metadata")
    if floating.secret and not await call.read(lambda store: key_of(SECRETS, floating.secret) in store.live):
        raise BadRequest(f"--floating-secret: there is no such secret; run 'argosy secret set {floating.secret}'")
    floating = floats.with_peers(floating, machines)
    if floating != stored:
        await _check_everywhere(call, floating)
    return floating


def changed_floating(floating: Floating, args: EnableArguments) -> Floating:
    """Apply the options for the addresses, the command and its secret; raises ``ValueError``."""
    if args.floating_addresses is not None:
        floating = replace(floating, addresses=floats.parse_addresses(args.floating_addresses))
    if (command := args.floating_command) is not None:
        if len(command) > floats.COMMAND_CHARS_MAX or "\0" in command:
            raise ValueError(f"--floating-command: at most {floats.COMMAND_CHARS_MAX} characters of text")
        floating = replace(floating, command=command, secret=command and floating.secret)
    if (secret := args.floating_secret) is not None:
        if secret and not floating.command:
            raise ValueError("--floating-secret needs --floating-command")
        floating = replace(floating, secret=secret and check_name(secret))
    return floating


async def _check_everywhere(call: Call, floating: Floating) -> None:
    asked = sorted(filter(call.fleet.is_alive, floating.peers), key=call.fleet.machine_name)
    command = ingress_verbs.CHECK_FLOATING_HERE(floating=floating.dump())
    for machine, answer in zip(asked, await call.on_all([(machine, command) for machine in asked]), strict=True):
        if isinstance(answer, BaseException):
            raise Failed(f"nothing was changed: {call.fleet.machine_name(machine)}: {answer}")


async def check_here(call: Call, args: ShareArguments) -> None:
    """Fail unless this machine could hold the address."""
    if (announcer := call.host.ports.announcer) is None:
        raise Failed("this machine cannot hold a floating address")
    await call.actor.outcome(partial(announcer.check, Share(Floating.load(args.floating), call.host.machine, "")))


async def holding_here(call: Call, args: HoldingArguments) -> Holding:
    """Whether this machine holds the address."""
    actor = call.actor.system.find(FLOATING_ADDRESS)
    holding: Holding = await call.ask(actor, ReadHolding(args.revision)) if actor is not None else Holding("unknown")
    return holding
