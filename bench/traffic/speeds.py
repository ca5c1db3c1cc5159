"""Requests through the ingress beside other proxies, and throughput between containers beside that of their hosts."""

from __future__ import annotations

import json
import sys
from contextlib import ExitStack
from functools import partial

from tests.real.network import images
from tests.real.network.site import Site

from .. import wrk
from ..lab import Lab, in_turns
from ..table import Row
from ..waiting import until
from . import bulk_server
from .long_link import long_link
from .sites import HOST, await_route, rate_row, running_units, serving, web_file, with_ingress

CONNECTIONS = 32
HAPROXY_GOAL, CADDY_GOAL, ROUTES_GOAL = 0.95, 2.5, 0.9
LOGGING, LOGGING_GOAL = "HAProxy with its log", 0.9
ROUND_TRIP_S, TRANSFER_BYTES, _BULK_PORT = 0.05, 20_000_000, 8090
_PORTS = {"argosy": 443, "HAProxy": 8443, LOGGING: 8444, "Caddy": 9443}
_HAPROXY = """\
defaults
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
frontend https
  bind :{port} ssl crt {pem} alpn h2,http/1.1
  option forwardfor
{log}
  http-request set-header x-forwarded-proto https
  use_backend web if {{ req.hdr(host),field(1,:) -i {host} }}
backend web
  server web {server} check
"""
_CADDY = """\
{{
  admin off
  auto_https off
  ocsp_stapling off
}}
https://{host}:{port} {{
  tls {pem} {pem}
  reverse_proxy {server}
}}
"""


def https(lab: Lab) -> list[Row]:
    """Requests per second over HTTPS: four proxies on one machine, in front of the same container."""
    lab.need("wrk", "caddy", "openssl")
    site = lab.shared(with_ingress)
    with ExitStack() as stack:
        stack.enter_context(running_units(site, {"web.container": web_file("web", site.pinned_to(1))}, "web"))
        await_route(site)
        for command in _peers(site, f"{site.address_of('web')}:80").values():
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
    goals = {"HAProxy": HAPROXY_GOAL, LOGGING: LOGGING_GOAL, "Caddy": CADDY_GOAL}
    return [rate_row(work, rates, peer, goal) for peer, goal in goals.items()]


def distance(lab: Lab) -> list[Row]:
    """One upload or download on a new connection of HTTP/2, over a link with delay."""
    lab.need("caddy", "openssl")
    site = lab.shared(with_ingress)
    text = f"[Service]\nExecStart={sys.executable} -P {bulk_server.__file__}\n{site.pinned_to(1)}"
    files = {"bulk.service": f"{text}[X-Argosy]\nPort=http:{_BULK_PORT}\nRoute={HOST}\n"}
    (upload := site.client.disk / "upload").write_bytes(bytes(TRANSFER_BYTES))
    with ExitStack() as stack:
        stack.enter_context(running_units(site, files, "bulk"))
        await_route(site)
        stack.enter_context(serving(site[1], *_peers(site, f"{site[1].address}:{_BULK_PORT}")["Caddy"]))
        address = stack.enter_context(long_link(site.client, site[1], ROUND_TRIP_S))

        def rate(way: str, name: str) -> float:
            url, shown = f"https://{HOST}:{_PORTS[name]}/", f"%{{http_version}} %{{size_{way}}} %{{time_total}}"
            request = (url, "--data-binary", f"@{upload}") if way == "upload" else (f"{url}{TRANSFER_BYTES}",)
            curl = ("curl", "-qskf", "--noproxy", "*", "--connect-to", f"::{address}:", "-o/dev/null", "-w", shown)
            done = site.client.run(*curl, *request)
            if done.returncode or not done.stdout.startswith(f"2 {TRANSFER_BYTES} "):
                raise OSError(f"the {way} through {name} failed: status {done.returncode} of curl, {done.stdout}")
            return TRANSFER_BYTES / 1e6 / float(done.stdout.split()[2])

        until("Caddy", partial(rate, "download", "Caddy"))
        ways = {
            way: in_turns(lab.effort.rounds, ("argosy", "Caddy"), partial(rate, way)) for way in ("upload", "download")
        }
    work = f"of {TRANSFER_BYTES / 1e6:g} MB by HTTP/2 at {ROUND_TRIP_S * 1000:g} ms"
    return [rate_row(f"{way} {work}", rates, "Caddy", 1.0, "{:.1f} MB/s") for way, rates in ways.items()]


def _peers(site: Site, server: str) -> dict[str, tuple[str, ...]]:
    """Write the files of the other proxies; returns their commands."""
    folder = site[1].disk
    pem, haproxy, caddy = folder / "peer.pem", folder / "haproxy.cfg", folder / "Caddyfile"
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-")
    pem.write_text(
        site[1].ok("openssl", "req", "-x509", *key, "-subj", f"/CN={HOST}", "-addext", f"subjectAltName=DNS:{HOST}")
    )
    values = {"pem": pem, "host": HOST, "server": server}
    haproxy.write_text(_HAPROXY.format(port=_PORTS["HAProxy"], log="", **values))
    logging, log = folder / "logging.cfg", "  option httplog\n  log stdout format raw local0"
    logging.write_text(_HAPROXY.format(port=_PORTS[LOGGING], log=log, **values))
    caddy.write_text(_CADDY.format(port=_PORTS["Caddy"], **values))
    return {
        "HAProxy": ("haproxy", "-db", "-f", str(haproxy)),
        LOGGING: ("haproxy", "-db", "-f", str(logging)),
        "Caddy": ("env", "-i", f"HOME={folder}", "caddy", "run", "--config", str(caddy)),
    }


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
