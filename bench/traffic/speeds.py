"""Requests through the ingress beside other proxies, and throughput between containers beside that of their hosts."""

from __future__ import annotations

import json
from contextlib import ExitStack
from functools import partial

from tests.real.network import images
from tests.real.network.site import Site

from .. import wrk
from ..lab import Lab, in_turns
from ..table import Row
from ..waiting import until
from .sites import HOST, await_route, rate_row, running_units, serving, web_file, with_ingress

CONNECTIONS = 32
HAPROXY_GOAL, CADDY_GOAL, ROUTES_GOAL = 0.95, 2.5, 0.9
_PORTS = {"argosy": 443, "HAProxy": 8443, "Caddy": 9443}
_HAPROXY = """\
defaults
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
frontend https
  bind :{port} ssl crt {pem} alpn h2,http/1.1
  option forwardfor
  http-request set-header x-forwarded-proto https
  use_backend web if {{ req.hdr(host),field(1,:) -i {host} }}
backend web
  server web {server}:80 check
"""
_CADDY = """\
{{
  admin off
  auto_https off
  ocsp_stapling off
}}
https://{host}:{port} {{
  tls {pem} {pem}
  reverse_proxy {server}:80
}}
"""


def https(lab: Lab) -> list[Row]:
    """Requests per second over HTTPS: three proxies on one machine, in front of the same container."""
    lab.need("wrk", "caddy", "openssl")
    site = lab.shared(with_ingress)
    with ExitStack() as stack:
        stack.enter_context(running_units(site, {"web.container": web_file("web", site.pinned_to(1))}, "web"))
        await_route(site)
        for command in _peers(site):
            stack.enter_context(serving(site[1], *command))
        site.client.ok("sh", "-c", 'echo "$1" >> /etc/hosts', "sh", f"{site[1].address} {HOST}")
        urls = {name: f"https://{HOST}:{port}" for name, port in _PORTS.items()}
        for name, url in urls.items():
            until(name, lambda url=url: site.client.run("curl", "-kf", "--noproxy", "*", url).returncode == 0)

        def rate(name: str) -> float:
            load = wrk.run(urls[name], "get.lua", CONNECTIONS, lab.effort.load_s, before=site.client.command())
            if load.errors or not load.requests:
                raise wrk.WrkError(f"{load.errors} of {load.requests} requests to {name} failed")
            return load.rate

        rates = in_turns(lab.effort.rounds, urls, rate)
    work = f"HTTPS requests through the ingress, c={CONNECTIONS}"
    return [rate_row(work, rates, "HAProxy", HAPROXY_GOAL), rate_row(work, rates, "Caddy", CADDY_GOAL)]


def _peers(site: Site) -> list[tuple[str, ...]]:
    """Write the files of the other proxies; returns their commands."""
    folder = site[1].disk
    pem, haproxy, caddy = folder / "peer.pem", folder / "haproxy.cfg", folder / "Caddyfile"
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-")
    pem.write_text(
        site[1].ok("openssl", "req", "-x509", *key, "-subj", f"/CN={HOST}", "-addext", f"subjectAltName=DNS:{HOST}")
    )
    values = {"pem": pem, "host": HOST, "server": site.address_of("web")}
    haproxy.write_text(_HAPROXY.format(port=_PORTS["HAProxy"], **values))
    caddy.write_text(_CADDY.format(port=_PORTS["Caddy"], **values))
    return [
        ("haproxy", "-db", "-f", str(haproxy)),
        ("env", "-i", f"HOME={folder}", "caddy", "run", "--config", str(caddy)),
    ]


def routes(lab: Lab) -> list[Row]:
    """One TCP stream between containers of two machines, and between those machines."""
    lab.need("iperf3")
    site = lab.shared(with_ingress)
    text = f"[Container]\nImage={images.MUSL}\nExec=probe serve 80\n[X-Argosy]\nService=end\n"
    files = {f"end{number}.container": text + site.pinned_to(number) for number in (1, 2)}
    with running_units(site, files, "end1", "end2"), ExitStack() as stack:
        ends = {
            "argosy": (_inside(site, "end1"), _inside(site, "end2"), site.address_of("end2")),
            "hosts": ((), (), site[2].address),
        }
        for _, receiver, address in ends.values():
            stack.enter_context(serving(site[2], *receiver, "iperf3", "--server", "--bind", address))

        def send(name: str, seconds: float = lab.effort.load_s) -> float:
            sender, _, address = ends[name]
            done = site[1].run(*sender, "iperf3", "--json", "--client", address, "--time", f"{seconds:.0f}")
            report = json.loads(done.stdout)
            if "error" in report:
                raise OSError(report["error"])
            return float(report["end"]["sum_received"]["bits_per_second"]) / 1e9

        rates = in_turns(lab.effort.rounds, ends, lambda name: until(f"iperf3 for {name}", partial(send, name)))
    return [rate_row("TCP between containers, plain routes", rates, "hosts", ROUTES_GOAL, "{:.1f} Gbit/s")]


def _inside(site: Site, unit: str) -> tuple[str, ...]:
    """The prefix that runs a program of the machine in the network of a unit's container."""
    return ("nsenter", "--net", "--target", site.process_of(unit).name)
