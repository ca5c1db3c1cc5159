"""Commands that enable and disable the ingress."""

from __future__ import annotations

from urllib.parse import urlsplit

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from brain.store import Item, Store, prefix_end
from fleet.ingress.records import CONFIG, SERVING, UNIT, IngressConfig
from fleet.ingress.settings import check_settings
from fleet.ingress.unit import unit_file
from fleet.records import UNITS, Desired, key_of
from fleet.unitfile import parser, readings
from fleet.version import HAS_INGRESS
from kernel.errors import BadRequest, Failed

from ...replica.messages import TIMED_OUT, ReplicaError
from ...stored_units import new_record, unit_record
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..verbs.ingress import DisableArguments, EnableArguments
from .edits import EDIT_TRIES

#: Seconds between two looks at the machines, and that one must have had a problem before ``enable`` stops waiting.
POLL_S, PATIENCE_S = 0.1, 3.0


class ProxyRow(Struct):
    """HAProxy on one machine: ``serving``, ``starting``, ``failing`` or ``unknown``."""

    machine: str
    state: str
    problem: str = ""


def items_below(store: Store, prefix: bytes) -> dict[bytes, Item]:
    """The items with a prefix."""
    return dict(store.range(prefix, prefix_end(prefix)))


def config_of(item: Item | None) -> IngressConfig | None:
    """The stored settings; None while the ingress is disabled."""
    return IngressConfig.load(item.value) if item is not None else None


async def enable(call: Call, args: EnableArguments) -> list[ProxyRow]:
    """Store the settings and HAProxy's unit, and wait until it serves or cannot start on each of its machines."""
    await call.fleet.wait_until_ready()
    call.fleet.require(HAS_INGRESS)
    config, deadline = await _store(call, args), call.actor.now() + args.within
    last, since = list[ProxyRow](), call.actor.now()
    while True:
        rows, now = (
            proxy_rows(call.fleet, config, await call.read(lambda store: items_below(store, SERVING))),
            call.actor.now(),
        )
        if rows != last:
            last, since = rows, now
        states = {row.state for row in rows}
        if states == {"serving"} or ("starting" not in states and now - since >= PATIENCE_S):
            return rows
        if now >= deadline:
            waiting = ", ".join(row.machine for row in rows if row.state != "serving")
            raise ReplicaError(TIMED_OUT, f"HAProxy does not serve on {waiting} yet; see 'argosy unit status {UNIT}'")
        await call.actor.sleep(POLL_S)


async def _store(call: Call, args: EnableArguments) -> IngressConfig:
    keys = CONFIG, key_of(UNITS, UNIT)
    for _ in range(EDIT_TRIES):
        items = await call.read(lambda store: [store.live.get(key) for key in keys])
        config = _settings(config_of(items[0]) or IngressConfig(), args)
        if not _machines(call.fleet, config):
            wanted = f" has the metadata {' and '.join(config.machine_metadata)}" if config.machine_metadata else ""
            raise BadRequest(f"no machine that takes units{wanted}; 'argosy machine list' shows them")
        content, _ = readings.to_store(UNIT, unit_file(config.machine_metadata))
        record = new_record(content) if items[1] is None else unit_record(items[1].value)
        record = replace(record, content=content, hash=parser.content_hash(content), desired=Desired.LAUNCHED)
        changes = list(zip(keys, items, (config.dump(), record.dump()), strict=True))
        guards = [commands.modified_at(key, item.mod if item is not None else 0) for key, item, _ in changes]
        steps = [commands.put(key, value) for key, item, value in changes if item is None or item.value != value]
        if not steps:
            return config
        if revision := await call.transaction(guards, steps):
            if items[1] is None or items[1].value != record.dump():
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
    """The machines that should run HAProxy now.  As in MachineMetadata=, any of the values of a key is accepted."""
    accepted: dict[str, set[str]] = {}
    for key, _, value in (pair.partition("=") for pair in config.machine_metadata):
        accepted.setdefault(key, set()).add(value)
    found = []
    for machine, record in fleet.machines().items():
        orders = fleet.orders(machine)
        metadata = orders.merged(record.metadata)
        takes_units = fleet.is_alive(machine) and orders.drain is None and not record.cannot_write
        if takes_units and all(metadata.get(key) in values for key, values in accepted.items()):
            found.append(machine)
    return found


def proxy_rows(fleet: FleetMirror, config: IngressConfig, serving: dict[bytes, Item]) -> list[ProxyRow]:
    """The machines that run HAProxy or should; ``serving``: the items below ``SERVING``."""
    states, record, rows = fleet.states_of(UNIT), fleet.unit(UNIT), []
    for machine in {*_machines(fleet, config), *states}:
        name, state = fleet.machine_name(machine), states.get(machine)
        if record is None or record.desired is not Desired.LAUNCHED:
            rows.append(ProxyRow(name, "failing", f"{UNIT} is stopped; 'argosy ingress enable' starts it"))
        elif state is None or state.run_id != record.on(machine).run_id:
            rows.append(ProxyRow(name, "starting"))
        elif state.active in ("active", "reloading") and key_of(SERVING, machine) in serving:
            rows.append(ProxyRow(name, "serving"))
        elif state.problem or state.active == "failed" or state.sub == "auto-restart":
            exited = f"HAProxy has exited; 'argosy unit logs {UNIT}' shows why"
            rows.append(ProxyRow(name, "failing", state.problem or exited))
        else:
            rows.append(ProxyRow(name, "starting"))
    return sorted(rows, key=lambda row: row.machine)


async def disable(call: Call, args: DisableArguments) -> bool:
    """Remove the settings and HAProxy's unit, and wait until it has stopped; returns whether it was enabled."""
    fleet = call.fleet
    await fleet.wait_until_ready()
    if not await call.read(lambda store: CONFIG in store.live):
        return False
    await call.transaction([], [commands.delete(CONFIG), commands.delete(key_of(UNITS, UNIT))])
    await fleet.until(
        lambda: not (fleet.unit(UNIT) or fleet.placements_of(UNIT) or fleet.states_of(UNIT)) or None,
        args.within,
        lambda: "HAProxy is still stopping on " + ", ".join(sorted(map(fleet.machine_name, fleet.states_of(UNIT)))),
    )
    return True
