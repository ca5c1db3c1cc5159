"""What the visitors of two sites notice while ``machine reboot --all`` drains and reboots their three machines."""

from __future__ import annotations

import os
import signal
import ssl
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy.cli.demo.lab.cluster import FLOATING_ADDRESS, NAMES, Cluster
from argosy.cli.demo.lab.machine import child_of
from argosy.cli.demo.stage import STEP_S
from argosy.cli.demo.wordpress.blog import Blog
from tests.real.apps import stock_images

from ..blog import Demo, run, running
from ..lab import FULL, Lab, median
from ..table import Row
from ..traffic.one_address import NOTICE_S, balancer_config
from ..waiting import OverdueError, until
from .audiences import Audience, Guestbook, WordPress
from .machines import pretend_shutdown
from .sites import CLERK

ROUNDS = 5
_DATABASES = {"blog-db.service": "MariaDB", "guestbook-db.service": "PostgreSQL"}
_GUESTBOOK = "guestbook.localhost"
#: The file with which a host asks for the reboot of its machine.
_REBOOT_REQUEST = "run/reboot-request"
#: Seconds after which a visitor gives up, and that a round may take.
_PATIENCE_S = 90.0
_ROUND_S = 900.0


def reboots(lab: Lab) -> list[Row]:
    """WordPress and a site on PostgreSQL share one cluster, and have visitors through all its rounds of reboots."""
    rounds = ROUNDS if lab.effort.starts >= FULL.starts else 1
    for image in (stock_images.POSTGRES, CLERK):
        stock_images.archive(image)  # The workstation has no route to the packages.
    with running(lab, host_options=(f"--reboot-command=touch /{_REBOOT_REQUEST}",)) as demo:
        client = partial(Blog, trust=ssl.create_default_context(cadata=demo.steps.authority), seconds=_PATIENCE_S)
        demo.session.call(release_verbs.POLICY(policy={"commit_after": 1.0}))  # It only shortens an idle wait.
        _deploy_guestbook(demo)
        balancer = _start_balancer(demo)
        for address in (*(demo.cluster.machines[name].address for name in NAMES), balancer):
            until("the guestbook", partial(client(address, host=_GUESTBOOK).request, "/install"), STEP_S, 0.5)
        blog = Audience(WordPress(client(balancer), demo.post, demo.steps.password), lab.say)
        guestbook = Audience(Guestbook(client(balancer, host=_GUESTBOOK)), lab.say)
        floating = Audience(Guestbook(client(FLOATING_ADDRESS, host=_GUESTBOOK)), lambda _: None)
        with ExitStack() as stack:
            for audience in (blog, guestbook, floating):
                stack.enter_context(audience.visiting())
            moves = []
            for number in range(1, rounds + 1):
                moves.append(_round(lab, demo))
                lab.say(f"after round {number}: {blog.tally}; {guestbook.tally}; floating: {floating.tally}")
        work = f"{rounds * len(NAMES)} drains and reboots"
        return [
            _visitors_row(blog, f"{work} behind a balancer"),
            _visitors_row(guestbook, f"{work} behind a balancer"),
            _visitors_row(floating, f"{work} at the floating address"),
            *(_moves_row(name, [counts[unit] for counts in moves]) for unit, name in _DATABASES.items()),
        ]


def _deploy_guestbook(demo: Demo) -> None:
    for name in NAMES:
        stock_images.load(demo.cluster.machines[name].engine(), stock_images.POSTGRES, CLERK)
    run(*demo.steps.command_line, "app", "deploy", Path(__file__).with_name("guestbook"))


def _start_balancer(demo: Demo) -> str:
    """Run a load balancer on the workstation, and return its address."""
    demo.session.call(ingress_verbs.ENABLE(stop_notice_s=NOTICE_S, within=STEP_S), STEP_S + 10)
    workstation = demo.cluster.workstation
    config = workstation.disk / "balancer.cfg"
    config.write_text(balancer_config(demo.cluster.machines[name] for name in NAMES))
    workstation.spawn("haproxy", "-db", "-f", str(config), log="balancer")
    return workstation.address


def _round(lab: Lab, demo: Demo) -> dict[str, int]:
    """Reboot each machine when its host asks for that, and return how often each database has moved."""
    until("health", demo.steps._is_whole, STEP_S, 0.5)
    homes: dict[str, list[str]] = {unit: [] for unit in _DATABASES}
    _note_homes(demo, homes)
    status = demo.session.fetch(machine_verbs.REBOOT.query(all=True))
    deadline = time.monotonic() + _ROUND_S
    while status.state == "running" and time.monotonic() < deadline:
        time.sleep(1.0)
        for name in NAMES:
            if (demo.cluster.machines[name].process / "root" / _REBOOT_REQUEST).exists():
                _reboot(demo.cluster, name)
        _note_homes(demo, homes)
        earlier = status.reason
        status = demo.session.fetch(machine_verbs.UPDATES.query()).round
        if status.reason != earlier:
            lab.say(status.reason or f"the databases ran on {homes}; load average {os.getloadavg()[0]:.1f}")
    if status.state != "done":
        raise OverdueError(f"the round is {status.state}: {status.reason}")
    return {unit: len(machines) - 1 for unit, machines in homes.items()}


def _note_homes(demo: Demo, homes: dict[str, list[str]]) -> None:
    for row in until("the units", lambda: demo.session.try_call(unit_verbs.LIST(), 5.0), STEP_S, 0.5):
        if row["unit"] in homes and row["active"] == "active" and homes[row["unit"]][-1:] != [row["machine"]]:
            homes[row["unit"]].append(row["machine"])


def _reboot(cluster: Cluster, name: str) -> None:
    pretend_shutdown(cluster.machines[name])
    os.kill(child_of(cluster.hosts[name]), signal.SIGTERM)
    cluster.hosts[name].wait(STEP_S)
    cluster.cut_power(name)
    cluster.restore_power(name)


def _visitors_row(audience: Audience, work: str) -> Row:
    repeated, lost = audience.miscounted()
    seconds = audience.seconds
    return Row(
        f"{audience.site.name}: {work}",
        f"{audience.tally}; of {len(audience.posted):,} posts, {repeated} ran twice and {lost} are lost",
        goal="none fails or runs twice",
        met=not (audience.failures or repeated or lost),
        note="; ".join(audience.failures[:3]),
        data={"median seconds": median(seconds), "longest seconds": sorted(seconds)[-30:]},
    )


def _moves_row(database: str, moves: list[int]) -> Row:
    return Row(f"moves of {database} in each round", ", ".join(map(str, moves)), goal="one", met=set(moves) == {1})
