"""The sites of an application: the URLs of its routes, and the state of their certificates."""

from __future__ import annotations

from collections.abc import Iterable

from actors.operator.verbs.apps.app import Site
from argosy_core.rules.ingress.certificates.records import Source
from argosy_core.rules.ingress.certificates.status import CertificateRow, State
from argosy_core.rules.ingress.claims import claims_of, family
from argosy_core.rules.ingress.floating import FLOATING, Floating
from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.haproxy.listeners import has_proxies
from argosy_core.rules.ingress.records import CONFIG, SERVING
from argosy_core.rules.records import name_in
from argosy_core.rules.unitfile.ingress.routes import TLS, Tls, host_of, is_for_challenges, is_stream
from argosy_core.store.store import Store
from kernel.util import host_port

from ...call import Call
from ...state.certificates import certificates_of
from ...state.ingress import Steering, items_below

#: The most sites that are listed, and the most ingresses whose addresses a client compares with the DNS.
SITES_MAX = 100
ADDRESSES_MAX = 100


async def sites_of(call: Call, units: Iterable[str]) -> list[Site]:
    """The HTTP routes of these units."""
    records = {family(unit): record for unit in units if (record := call.fleet.unit(unit)) is not None}
    claims = [claim for unit, record in records.items() for claim in claims_of(unit, record.content)]
    passed = {claim.route.removeprefix(TLS) for claim in claims if claim.route.startswith(TLS)}
    pages = (claim for claim in claims if not is_stream(claim.route) and not is_for_challenges(claim.route))
    terminated = {claim.route: claim.tls for claim in pages}
    routes = sorted((terminated | dict.fromkeys(passed, Tls.DEFAULT)).items())
    if not routes:
        return []
    is_enabled, is_direct, floating, serving = await call.read(_read, linearizable=False)
    machines = call.fleet.machines()
    addresses = [*floating, *(host_port.host_of(machines[one].address) for one in serving if one in machines)]
    compared = addresses if is_direct and len(addresses) <= ADDRESSES_MAX else []
    hosts = sorted({host_of(route) for route, _ in routes[:SITES_MAX]})
    certificates = await certificates_of(call, hosts) if is_enabled else {}
    ports = _ports(call, is_direct)
    sites = []
    for route, tls in routes[:SITES_MAX]:
        host = host_of(route)
        url = origin_of(host, tls, ports) + (route.removeprefix(host) or "/")
        state, detail = _certificate(certificates.get(host)) if tls is not Tls.NONE else ("none", "")
        if route in passed:
            state = "passthrough"
            detail = ""
        if not is_enabled:
            state = "none"
            detail = "it is not served until you run 'argosy ingress enable'"
        sites.append(Site(url, host, state, detail, compared))
    return sites


def origin_of(host: str, tls: Tls, ports: tuple[int, int]) -> str:
    """The URL of a host name, without a path.  ``ports`` are those for HTTP and HTTPS."""
    scheme, port, usual = ("http", ports[0], 80) if tls is Tls.NONE else ("https", ports[1], 443)
    return f"{scheme}://{host}" if port == usual else f"{scheme}://{host}:{port}"


async def public_ports(call: Call) -> tuple[int, int]:
    """The ports at which visitors reach the ingress with HTTP and HTTPS."""
    _, is_direct, _, _ = await call.read(_read, linearizable=False)
    return _ports(call, is_direct)


def _ports(call: Call, is_direct: bool) -> tuple[int, int]:
    proxy = call.host.ports.proxy
    ports = proxy.listening_ports() if proxy is not None and is_direct else []
    return (ports[0], ports[1]) if len(ports) == 2 else (80, 443)


def _read(store: Store) -> tuple[bool, bool, tuple[str, ...], list[str]]:
    front = store.live.get(FRONT)
    item = store.live.get(FLOATING)
    floating = Floating.load(item.value) if item is not None else Floating("")
    steering = Steering(store)
    if (election := steering.election) is not None:
        floating = Floating("", election.addresses, election.command)
    # a command may move an address or a DNS record that the cluster does not know
    is_direct = not floating.command and (front is None or not has_proxies(Front.load(front.value)))
    serving = [name_in(SERVING, key) for key in items_below(store, SERVING)]
    return CONFIG in store.live, is_direct, (*floating.addresses, *steering.dns_state.published), serving


def _certificate(row: CertificateRow | None) -> tuple[str, str]:
    if row is None:
        return "pending", "its certificate is still being made"
    if row.state is State.PROVISIONAL:
        return "pending", f"browsers warn until its certificate has arrived: {row.problem}"
    if row.state is not State.VALID:
        return row.state.value, f"its certificate needs attention: {row.problem or row.state.value}"
    if row.source == Source.INTERNAL:
        remedy = "for a public one, run 'argosy ingress enable --acme letsencrypt', and drop any tls=internal"
        return "internal", f"browsers do not trust its certificate, which the cluster has signed itself; {remedy}"
    return row.source, ""
