"""Commands that enable and disable the ingress."""

from __future__ import annotations

import math
from urllib.parse import urlsplit

from msgspec.structs import replace

from actors.operator.verbs.traffic.ingress import DisableArguments, EnableArguments, ProxyRow
from actors.replica.messages import TIMED_OUT, ReplicaError
from actors.stored_units import new_record, unit_record
from argosy_core.rules.causes import Cause
from argosy_core.rules.ingress import keepalived
from argosy_core.rules.ingress.floating import FLOATING, FLOATING_UNIT, Floating, disagreement
from argosy_core.rules.ingress.front import FRONT
from argosy_core.rules.ingress.haproxy.unit import unit_file
from argosy_core.rules.ingress.records import CONFIG, SERVING, UNIT, IngressConfig
from argosy_core.rules.ingress.settings import check_settings, is_selected
from argosy_core.rules.records import MACHINES, SECRETS, UNITS, Desired, MachineRecord, Record, key_of
from argosy_core.rules.steering.records import ELECTION, SECRETS_PREFIX, STEERING
from argosy_core.rules.troubles.infrastructure.machines import SILENT_INGRESS
from argosy_core.rules.unitfile import parser, readings
from argosy_core.store import commands
from argosy_core.store.store import Item, prefix_end
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.edits import EDIT_TRIES
from ...fleet_mirror import FleetMirror
from ...state.ingress import Steering, config_of, holdings, items_below
from ...state.supplied_secrets import read_supplied
from .ingress_acme import with_credentials
from .ingress_election import change_election, refuse_unsuitable_options
from .ingress_front import changed_floating, floating_of, front_of

#: Seconds between two looks at the machines, and that one must have had a problem before ``enable`` stops waiting.
POLL_S = 0.1
PATIENCE_S = 3.0
#: Seconds for which the machines must agree on the holder: longer than one that hears nothing waits to take over.
AGREED_S = 5.0
_KEYS = CONFIG, key_of(UNITS, UNIT), FRONT, FLOATING, key_of(UNITS, FLOATING_UNIT)


async def enable(call: Call, args: EnableArguments) -> list[ProxyRow]:
    """Store the settings and HAProxy's unit, and wait until it serves or cannot start on each of its machines."""
    await call.fleet.wait_until_ready()
    args = await _with_token(call, args)
    config = await _store(call, args)
    deadline = call.actor.now() + args.within
    call.repeat_reads_until(deadline)
    last = list[ProxyRow]()
    since = call.actor.now()
    while True:
        rows, now = (
            proxy_rows(call.fleet, config, await call.read(lambda store: items_below(store, SERVING))),
            call.actor.now(),
        )
        await note_holdings(call, rows)
        if rows != last:
            last = rows
            since = now
        if now - since >= _settled_after_s(rows):
            return rows
        if now >= deadline:
            waiting = ", ".join(row.machine for row in rows if row.state != "serving")
            if not waiting:
                details = f"unit logs {FLOATING_UNIT}" if call.fleet.unit(FLOATING_UNIT) else "ingress list"
                raise ReplicaError(TIMED_OUT, f"the floating address has not settled; see 'argosy {details}'")
            raise ReplicaError(TIMED_OUT, f"HAProxy does not serve on {waiting} yet; see 'argosy unit status {UNIT}'")
        await call.actor.sleep(POLL_S)


async def _with_token(call: Call, args: EnableArguments) -> EnableArguments:
    if not args.floating_token_secret:
        return args
    return replace(args, floating_token=await read_supplied(call, args.floating_token_secret))


async def check_options(call: Call, args: EnableArguments, provider: str, command: str) -> None:
    """Raise what :func:`enable` would raise about the options themselves.  No machine and no provider is asked.

    ``provider`` and ``command`` are those that the floating address would have.
    """
    config_item, front_item = await call.read(lambda store: (store.live.get(CONFIG), store.live.get(FRONT)))
    stored = config_of(config_item) or IngressConfig()
    await with_credentials(call, _settings(stored, args), stored, args)
    front_of(call, front_item, args)
    refuse_unsuitable_options(provider, await _with_token(call, args))
    try:
        changed_floating(Floating("", command=command), args)
    except ValueError as error:
        raise BadRequest(str(error)) from None


def _settled_after_s(rows: list[ProxyRow]) -> float:
    """For how long the rows must stay as they are to be the result."""
    if any(row.state == "starting" or (row.floating in ("starting", "moving") and not row.problem) for row in rows):
        return math.inf
    if any(row.floating for row in rows):
        return AGREED_S
    return 0.0 if {row.state for row in rows} == {"serving"} else PATIENCE_S


async def note_holdings(call: Call, rows: list[ProxyRow]) -> None:
    """Add each machine's part in the floating address, if there is one."""
    steering = await call.read(Steering)
    found = steering.holdings(call.host.cluster) or await holdings(call)
    concerned = [row for row in rows if row.machine in found]
    for row in concerned:
        row.floating, row.problem = found[row.machine].state, row.problem or found[row.machine].problem
    agreeing = (row for row in concerned if not row.problem and row.floating != "starting")
    if steering.election is None and (first := next(agreeing, None)):
        first.problem = disagreement({name: holding.state for name, holding in found.items()})
    if (problems := steering.problems(call.host.cluster)) and rows:
        first = next((row for row in rows if row.floating in ("moving", "holding")), rows[0])
        first.problem = "; ".join(dict.fromkeys(filter(None, (first.problem, *problems.values()))))


def _launched(unit: str, text: str, item: Item | None) -> Record:
    content = readings.to_store(unit, text)
    record = new_record(content) if item is None else unit_record(item.value)
    return replace(record, content=content, hash=parser.content_hash(content), desired=Desired.LAUNCHED)


async def _store(call: Call, args: EnableArguments) -> IngressConfig:
    for _ in range(EDIT_TRIES):
        items = await call.read(lambda store: [store.live.get(key) for key in _KEYS])
        stored = config_of(items[0]) or IngressConfig()
        config = await with_credentials(call, _settings(stored, args), stored, args)
        if not _machines(call.fleet, config):
            wanted = f" has the metadata {' and '.join(config.machine_metadata)}" if config.machine_metadata else ""
            raise BadRequest(f"no machine that takes units{wanted}; 'argosy machine list' shows them")
        _, proxy_item, front_item, floating_item, announcer_item = items
        front = front_of(call, front_item, args)
        steering = await call.read(Steering)
        election = await change_election(call, steering, floating_item, config, args)
        floating = await floating_of(call, floating_item, config, election.vrrp)
        proxy = _launched(UNIT, unit_file(config.machine_metadata), proxy_item)
        announcer = None
        if floating is not None:
            text = keepalived.unit_file(config.machine_metadata, floating.secret)
            announcer = _launched(FLOATING_UNIT, text, announcer_item)
        values = [record.dump() if record else None for record in (config, proxy, front, floating, announcer)]
        rows = list(zip(_KEYS, items, values, strict=True))
        changes = {key: value for key, item, value in rows if value != (item.value if item is not None else None)}
        if not (changes or election.steps):
            return config
        guards = [commands.modified_at(key, item.mod if item is not None else 0) for key, item, _ in rows]
        steps = [commands.delete(key) if value is None else commands.put(key, value) for key, value in changes.items()]
        if revision := await call.transaction([*guards, *steering.unchanged(ELECTION)], [*steps, *election.steps]):
            if any(key.startswith(UNITS) for key in changes):
                await call.fleet.catch_up(UNITS, revision)
            return config
    raise Failed("too many concurrent changes to the ingress; nothing was changed")


def _settings(stored: IngressConfig, args: EnableArguments) -> IngressConfig:
    config = IngressConfig(
        machine_metadata=stored.machine_metadata if args.machine_metadata is None else tuple(args.machine_metadata),
        acme=stored.acme if args.acme is None else args.acme,
        acme_email=stored.acme_email if args.acme_email is None else args.acme_email,
        acme_authority=stored.acme_authority if args.acme_authority is None else args.acme_authority,
    )
    if not config.acme and (args.acme_email or args.acme_authority):
        raise BadRequest("--acme-email and --acme-authority need --acme URL")
    try:
        check_settings(config)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if args.acme_authority is None and urlsplit(config.acme).hostname != urlsplit(stored.acme).hostname:
        config = replace(config, acme_authority="")  # it would make the new server's certificate invalid
    return config if config.acme else replace(config, acme_email="", acme_authority="")


def _machines(fleet: FleetMirror, config: IngressConfig) -> list[str]:
    """The machines that should run HAProxy now."""
    found = []
    for machine, record in fleet.machines().items():
        orders = fleet.orders(machine)
        metadata = orders.merged(record.metadata)
        takes_units = fleet.is_alive(machine) and orders.drain is None and not record.cannot_write
        if takes_units and is_selected(config, metadata):
            found.append(machine)
    return found


def proxy_rows(fleet: FleetMirror, config: IngressConfig, serving: dict[bytes, Item]) -> list[ProxyRow]:
    """The machines that run HAProxy or should; ``serving``: the items below ``SERVING``."""
    states = fleet.states_of(UNIT)
    record = fleet.unit(UNIT)
    rows = []
    for machine in {*_machines(fleet, config), *states}:
        name = fleet.machine_name(machine)
        state = states.get(machine)
        if record is None or record.desired is not Desired.LAUNCHED:
            rows.append(ProxyRow(name, "failing", f"{UNIT} is stopped; 'argosy ingress enable' starts it"))
        elif state is None or state.run_id != record.on(machine).run_id:
            rows.append(ProxyRow(name, "starting"))
        elif state.active in ("active", "reloading") and key_of(SERVING, machine) in serving:
            rows.append(_running_proxy(fleet, machine))
        elif state.blame is Cause.NETWORK:  # for a few seconds at most
            rows.append(ProxyRow(name, "starting"))
        elif state.problem or state.active == "failed" or state.sub == "auto-restart":
            exited = f"HAProxy has exited; 'argosy unit logs {UNIT}' shows why"
            rows.append(ProxyRow(name, "failing", state.problem or exited))
        else:
            rows.append(ProxyRow(name, "starting"))
    return sorted(rows, key=lambda row: row.machine)


def _running_proxy(fleet: FleetMirror, machine: str) -> ProxyRow:
    record = fleet.find(MachineRecord, MACHINES, machine)
    if record is not None and fleet.verdict(machine, record).is_ingress_silent:
        return ProxyRow(record.name, "failing", SILENT_INGRESS)
    return ProxyRow(fleet.machine_name(machine), "serving")


async def disable(call: Call, args: DisableArguments) -> bool:
    """Remove the settings and HAProxy's unit, and wait until it has stopped; returns whether it was enabled."""
    fleet = call.fleet
    units = (UNIT, FLOATING_UNIT)
    await fleet.wait_until_ready()
    if not await call.read(lambda store: CONFIG in store.live):
        return False
    steering = [commands.delete_range(key, prefix_end(key)) for key in (STEERING, key_of(SECRETS, SECRETS_PREFIX))]
    await call.transaction([], [*map(commands.delete, _KEYS), *steering])
    await fleet.until(
        lambda: (
            not any(fleet.unit(unit) or fleet.placements_of(unit) or fleet.states_of(unit) for unit in units) or None
        ),
        args.within,
        lambda: "HAProxy is still stopping on " + ", ".join(sorted(map(fleet.machine_name, fleet.states_of(UNIT)))),
    )
    return True
