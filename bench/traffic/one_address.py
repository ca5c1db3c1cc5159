"""A visitor knows one address, a floating one or a balancer's, while machines go away."""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial

from argosy.cli.demo.lab.machine import Machine
from argosy_core.rules.ingress.haproxy.listeners import READY_PATH
from tests.real.network import clients, images
from tests.real.network.site import Site

from ..deploy.daily.rows import EXTRA_WAIT_S_MAX
from ..deploy.daily.visitors import PATIENCE_S, Visitors
from ..lab import Lab, median
from ..table import Row
from ..waiting import until
from .sites import HOST, MACHINES, await_route, running_units, serving, web_file, with_ingress

ADDRESS, GOAL_S = "10.77.0.100", 5.0
#: The most power cuts, the seconds between two new connections, and those that each may take.
CUTS_MAX, ATTEMPT_S, ANSWER_S = 3, 0.05, 0.9
#: The balancer needs 3 s to notice, and tries no request again.
NOTICE_S = 5
_BALANCER = f"""\
listen site
  bind :443
  mode tcp
  retries 0
  timeout connect 5s
  timeout client 1m
  timeout server 1m
  option httpchk GET {READY_PATH}
  default-server check port 80 inter 1s fall 3 rise 2
"""
_SINGLE = f"""\
[Container]
Image={images.MUSL}
Exec=sh -c "sleep 2; exec probe serve 80 web"
HealthCmd=probe get 127.0.0.1 80
[Service]
Restart=always
[X-Argosy]
OnPartition=keep
Route={HOST}
"""
_FILES = {"web.container": web_file("%H", "[X-Fleet]\nGlobal=true\n")}


def floating(lab: Lab) -> list[Row]:
    """The holder loses power, whether or not it is also the leader."""
    lab.need("keepalived")
    site, seconds = lab.shared(with_ingress), []
    with running_units(site, _FILES, "web"):
        tls = await_route(site)
        for _ in range(min(lab.effort.losses, CUTS_MAX)):
            rows = site.json("ingress", "enable", "--floating-address", ADDRESS)
            (holder,) = (int(row["machine"][1:]) for row in rows if row["floating"] == "holding")
            until("the address", partial(_post, site, ADDRESS, tls))
            seconds.append(_outage(site, holder, tls))
            site.power_on(holder)
            until("the machine", partial(_post, site, site[holder].address, tls))
        site.ok("ingress", "enable", "--floating-address", "")
    work = "the holder of the floating address loses power -> a new connection is served"
    ours = f"p50 {median(seconds):.2f} s, max {max(seconds):.2f} s"
    return [Row(work, ours, goal=f"<= {GOAL_S:g} s", met=max(seconds) <= GOAL_S, data={"seconds": seconds})]


def _post(site: Site, address: str, tls: ssl.SSLContext, seconds: float = ANSWER_S) -> str:
    with closing(clients.connect(site.client.process, address, HOST, tls, seconds)) as connection:
        return clients.post(connection)


def _outage(site: Site, holder: int, tls: ssl.SSLContext) -> float:
    served: list[float] = []

    def attempt() -> None:
        with suppress(*clients.FAILURES):
            _post(site, ADDRESS, tls)
            served.append(time.monotonic())

    with ThreadPoolExecutor(round(2 * ANSWER_S / ATTEMPT_S)) as threads:
        begun = time.monotonic()
        site.network.unplug(site[holder].name)
        cut = threads.submit(site.cut_power, holder)
        until("a new holder", lambda: threads.submit(attempt) and served, 60.0, ATTEMPT_S)
        cut.result()
    return min(served) - begun


def balancer_config(machines: Iterable[Machine]) -> str:
    """Return the configuration of an HAProxy that spreads connections over the ingresses of these machines."""
    return _BALANCER + "".join(f"  server {machine.name} {machine.address}:443\n" for machine in machines)


def reboots(lab: Lab) -> list[Row]:
    """Each machine is drained, switched off and on, and undrained, as in an update."""
    site = lab.shared(with_ingress)
    site.ok("ingress", "enable", "--stop-notice", str(NOTICE_S))
    config = site.client.disk / "balancer.cfg"
    config.write_text(balancer_config(site.machines.values()))
    with running_units(site, _FILES, "web"):
        tls = await_route(site)
        connect = partial(clients.connect, site.client.process, site.client.address, HOST, tls, 30.0)
        with serving(site.client, "haproxy", "-db", "-f", str(config)):
            for machine in (*site.machines.values(), site.client):
                until(machine.name, partial(_post, site, machine.address, tls))
            with clients.Steady(connect, 4, 0.01, "/sleep/20") as load:
                for number in site.machines:
                    _reboot(site, number, tls)
                time.sleep(NOTICE_S)  # the balancer uses the last one again
    failed = len(load.failures)
    work, ours = f"{MACHINES} machines rebooted behind a balancer", f"{failed} of {len(load.answers) + failed:,} failed"
    return [Row(work, ours, goal="none", met=bool(load.answers) and not failed, note="; ".join(load.failures[:3]))]


def drains(lab: Lab) -> list[Row]:
    """The machine of a service's only instance is drained, three times in turn, in either order of start and stop."""
    site = lab.shared(with_ingress)
    site.ok("ingress", "enable", "--stop-notice", str(NOTICE_S))
    config = site.client.disk / "balancer.cfg"
    config.write_text(balancer_config(site.machines.values()))
    folder = site.folder / "drained"
    folder.mkdir()
    (folder / "web.container").write_text(_SINGLE)
    site.ok("--timeout", "120", "app", "deploy", str(folder))
    tls = await_route(site)
    seen = {}
    with serving(site.client, "haproxy", "-db", "-f", str(config)):
        for order in ("start-first", "stop-first"):
            site.ok("app", "releases", folder.name, "--order", order)
            until("the balancer", partial(_post, site, site.client.address, tls))
            with Visitors(partial(_post, site, site.client.address, tls, PATIENCE_S)) as visitors:
                for _ in site.machines:
                    _drain_host_of(site, folder.name, tls)
            seen[order] = visitors.experience()
    site.ok("app", "remove", folder.name)
    ours = seen["start-first"]
    return [
        Row(
            f"the machine of a web service is drained {MACHINES} times, behind a balancer",
            str(ours),
            f"stopping first: {seen['stop-first']}",
            goal=f"none fails, or waits {EXTRA_WAIT_S_MAX:g} s longer than usual",
            met=not ours.failures and ours.longest_wait_s < ours.usual_wait_s + EXTRA_WAIT_S_MAX,
            note="; ".join([f"a request usually takes {ours.usual_wait_s:.3f} s", *ours.failures[:3]]),
        )
    ]


def _drain_host_of(site: Site, application: str, tls: ssl.SSLContext) -> None:
    (instance,) = site.json("app", "status", application)["instances"]
    name = instance["machine"]
    site.ok("--timeout", "120", "machine", "drain", name)
    site.ok("machine", "undrain", name)
    until("its ingress", partial(_post, site, site[int(name[1:])].address, tls))
    time.sleep(NOTICE_S)  # the balancer uses it again


def _reboot(site: Site, number: int, tls: ssl.SSLContext) -> None:
    name = site[number].name
    site.ok("--timeout", "120", "machine", "drain", name)
    site.cut_power(number)
    site.power_on(number)
    until("the cluster", lambda: site.argosy("machine", "undrain", name).returncode == 0)
    until("its ingress", partial(_post, site, site[number].address, tls))
