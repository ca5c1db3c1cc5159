"""Plans the settings of the ingress, its floating address and its DNS records."""

from __future__ import annotations

from msgspec import convert
from msgspec.structs import replace

from actors.operator.verbs.settings import Risk
from actors.operator.verbs.traffic import ingress as ingress_verbs
from actors.operator.verbs.traffic import steering as steering_verbs
from argosy_core.rules.ingress import floating, front
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.ingress.settings import DIRECTORIES, is_selected
from argosy_core.rules.settings import model
from argosy_core.rules.steering import dns
from argosy_core.rules.steering.records import COMMAND_S, DNS_SECRET, TOKEN_SECRET, Provider
from kernel.errors import BadRequest, Failed

from ..traffic import ingress, ingress_dns
from .planner import Planner, differences, mentioned, merged

_CLOUDS = (Provider.HETZNER, Provider.DIGITALOCEAN)
#: The arguments of ``ingress enable`` whose names do not follow from those of their settings.
_ARGUMENTS = {"stop_notice": "stop_notice_s", "acme_url": "acme", "floating_timeout": "floating_timeout_s"}
_OWN = ("machine_metadata", "trusted_proxies", "proxy_protocol", "stop_notice")


async def plan_ingress(planner: Planner, current: model.IngressSettings | None, wanted: model.IngressSettings) -> None:
    """Plan one ``ingress enable`` with everything but the DNS records."""
    wanted = _canonical(wanted)
    own = differences(current, wanted, *_OWN)
    changes = [*own.values()] if current is not None else ["enable the ingress", *own.values()]
    options: dict[str, object] = {name: getattr(wanted, name) for name in own}
    current = current or model.IngressSettings()
    risk = None
    warnings = []

    acme = wanted.acme or model.AcmeSettings()
    shared = wanted.floating or model.FloatingSettings()
    await planner.require_secrets(acme.eab_secret, acme.dns_secret, shared.secret)
    if changed := differences(current.acme, acme):
        changes += (f"acme.{change}" for change in changed.values())
        options |= {f"acme_{name}": value for name, value in mentioned(acme).items()}
        if "url" in changed and acme.url:
            warnings.append("this accepts the terms of service of the ACME server")

    before = current.floating or model.FloatingSettings((), "vrrp")
    shared, changed = await _floating(planner, before, shared)
    after = merged(before, shared)
    if changed:
        changes += (f"floating.{change}" for change in changed.values())
        options |= {f"floating_{name}": value for name, value in mentioned(shared).items()}
        is_added = not set(after.addresses or ()) <= set(before.addresses or ())
        if is_added or ((after.addresses or after.command) and changed.keys() - {"addresses", "timeout"}):
            risk = Risk.TAKEOVER
            what = ", ".join(after.addresses or ()) or "whatever the floating command moves"
            warnings.append(f"this cluster takes over {what}, even if another server has it")
            if after.provider in _CLOUDS:
                options["floating_take_over"] = True
        if released := [address for address in before.addresses or () if address not in (after.addresses or ())]:
            risk = Risk.TAKEOVER
            warnings.append(f"this cluster gives up {', '.join(released)}")

    if changes:
        given = {_ARGUMENTS.get(name, name): value for name, value in options.items()}
        args = convert(given, ingress_verbs.EnableArguments)
        if after.provider != "vrrp":  # the command also waits for the first move
            args = replace(args, within=args.within + (after.timeout or COMMAND_S))
        await ingress.check_options(planner.call, args, after.provider or "", after.command or "")
        planner.step(changes, ingress_verbs.ENABLE_WITH_PROVIDER.of(args), risk, "; ".join(warnings))


async def machines_leaving(planner: Planner, current: model.Settings, wanted: model.Settings) -> set[str]:
    """Name the machines whose ingress the settings stop; raises :class:`Failed` if none would be left."""
    if current.ingress is None and wanted.ingress is None:
        return set()
    old = current.ingress or model.IngressSettings()
    before = IngressConfig(machine_metadata=old.machine_metadata or ())
    after = IngressConfig(machine_metadata=merged(old, wanted.ingress or old).machine_metadata or ())
    fleet = planner.call.fleet
    selected = set()
    staying = set()
    for machine, record in fleet.machines().items():
        metadata = fleet.orders(machine).merged(record.metadata)
        if current.ingress is not None and is_selected(before, metadata):
            selected.add(record.name)
        if is_selected(after, metadata | wanted.machines.get(record.name, model.MachineSettings()).metadata):
            staying.add(record.name)
    if not staying and (selected or current.ingress is None or before != after):
        raise Failed(
            f"no machine would have the metadata {' and '.join(after.machine_metadata)}, so the ingress would run "
            "nowhere; give it to one under 'machines', or change machine-metadata"
        )
    return selected - staying


def _canonical(wanted: model.IngressSettings) -> model.IngressSettings:
    """Return the settings as the command stores them, so that another spelling is no change."""
    if wanted.trusted_proxies:
        wanted = replace(wanted, trusted_proxies=front.ranges("trusted-proxies", wanted.trusted_proxies))
    if wanted.proxy_protocol:
        wanted = replace(wanted, proxy_protocol=front.ranges("proxy-protocol", wanted.proxy_protocol))
    if wanted.acme is not None and wanted.acme.url in DIRECTORIES:
        wanted = replace(wanted, acme=replace(wanted.acme, url=DIRECTORIES[wanted.acme.url]))
    return wanted


async def _floating(
    planner: Planner, before: model.FloatingSettings, wanted: model.FloatingSettings
) -> tuple[model.FloatingSettings, dict[str, str]]:
    """Return the settings to send, which name the token only if it is a new one, and the changes."""
    if wanted.addresses:
        wanted = replace(wanted, addresses=floating.parse_addresses(wanted.addresses))
    if wanted.endpoint:
        wanted = replace(wanted, endpoint=wanted.endpoint.rstrip("/"))
    changed = differences(before, wanted)
    after = merged(before, wanted)
    if after.provider not in (*Provider, "vrrp"):
        raise BadRequest(f"floating.provider: expected {', '.join(Provider)} or vrrp")
    if after.provider == Provider.COMMAND and wanted.provider and not after.command:
        raise BadRequest("floating.provider command needs floating.command")
    if after.provider not in _CLOUDS:
        if wanted.token_secret:
            raise BadRequest(f"floating.token-secret needs the provider {' or '.join(_CLOUDS)}")
        return wanted, changed
    if not after.addresses:
        if wanted.provider:
            raise BadRequest(f"floating.provider {wanted.provider} needs floating.addresses")
        return replace(wanted, token_secret=None), changed
    if await planner.new_credential(TOKEN_SECRET, wanted.token_secret, not changed.keys() & {"provider", "endpoint"}):
        return wanted, changed | {"token": f"token: from the secret {wanted.token_secret}"}
    return replace(wanted, token_secret=None), changed


async def plan_records(planner: Planner, current: model.RecordSettings | None, wanted: model.RecordSettings) -> None:
    """Plan the DNS records.  An empty list of names ends their maintenance."""
    if wanted.names == ():
        if current is not None:
            planner.step(["stop maintaining the records, which stay as they are"], steering_verbs.DISABLE_DNS())
        return
    new = merged(current or model.RecordSettings(ttl=dns.TTL_S), wanted)
    if not (new.names and new.zones and new.provider and new.ttl):
        raise BadRequest("names, zones and provider are required")
    args = steering_verbs.DnsArguments(
        list(new.names), list(new.zones), new.provider, ttl=new.ttl, trust_provider=bool(new.trust_provider)
    )
    zones = ingress_dns.checked_settings(planner.call, args).zones
    if current is not None:  # an export leaves the default out
        current = replace(current, trust_provider=bool(current.trust_provider))
    changed = differences(current, replace(new, names=tuple(sorted(zones)), zones=tuple(sorted({*zones.values()}))))
    if await planner.new_credential(DNS_SECRET, wanted.credentials_secret, "provider" not in changed):
        changed["credentials"] = f"credentials: from the secret {wanted.credentials_secret}"
        args = replace(args, credentials_secret=wanted.credentials_secret or "")
    if not changed:
        return
    kept = (current.names or ()) if current is not None and changed.keys() <= {"names", "zones", "ttl"} else ()
    command = steering_verbs.ENABLE_DNS.of(args)
    if taken := sorted(zones.keys() - set(kept)):
        warning = f"this cluster replaces the A and AAAA records of {', '.join(taken)}"
        planner.step(changed.values(), command, Risk.TAKEOVER, warning)
    else:
        planner.step(changed.values(), command)
