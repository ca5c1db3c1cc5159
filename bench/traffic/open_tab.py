"""How long an open browser tab cannot save a post, when the machine with a provider's floating address loses power."""

from __future__ import annotations

import os
import shutil
import time
from contextlib import closing
from functools import partial

from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy.cli.demo.stage import STEP_S
from argosy.cli.demo.wordpress.blog import HOST, USER
from tests.outside.clouds import TOKEN
from tests.real.provider import ADDRESS, ENDPOINT, Provider

from ..blog import Demo, make_leader, running
from ..lab import FULL, Lab, MissingError, median
from ..table import Row
from ..waiting import until

MEDIAN_S, LONGEST_S, CUTS = 15.0, 25.0, 10
_LOG_IN = """async ([log, pwd]) => {
  await fetch("/wp-login.php", {method: "POST", body: new URLSearchParams({log, pwd}), redirect: "manual"});
  window.nonce = await (await fetch("/wp-admin/admin-ajax.php?action=rest-nonce")).text();
}"""
#: Like an author, it waits for as long as the browser does, and saves again after an error.
_SAVE = """async (seconds) => {
  const signal = AbortSignal.timeout(seconds * 1000), headers = {"X-WP-Nonce": window.nonce};
  for (;;) {
    signal.throwIfAborted();
    const body = new URLSearchParams({title: "A draft"});
    const answer = await fetch("/?rest_route=/wp/v2/posts", {method: "POST", headers, body, signal}).catch(() => null);
    if (answer?.status === 201) return;
    await new Promise((resume) => setTimeout(resume, 500));
  }
}"""


def power_cuts(lab: Lab) -> list[Row]:
    """The holder of a provider's floating address loses power, until an open tab in Chromium has saved a post.

    In every second cut, that machine is also the leader and runs the database.
    """
    from tests.browser import chromium

    if not shutil.which("chromium"):
        raise MissingError("chromium is missing; as root: apt-get install chromium")
    seconds: list[float] = []
    with running(lab) as demo:
        machines = {name: demo.cluster.machines[name] for name in demo.steps.alive}
        with closing(Provider(machines, demo.cluster.workstation)) as provider, chromium({HOST: ADDRESS}) as browser:
            _hand_over(demo, provider, demo.steps.alive[0])
            tab = browser.new_context(ignore_https_errors=True).new_page()
            tab.goto(f"https://{HOST}/wp-login.php", timeout=STEP_S * 1000)
            tab.evaluate(_LOG_IN, [USER, demo.steps.password])
            for cut in range(CUTS if lab.effort.starts >= FULL.starts else 2):
                victim, roles = _prepare(demo, provider, cut)
                tab.evaluate(_SAVE, STEP_S)
                begun = time.monotonic()
                demo.cluster.cut_power(victim)
                demo.steps.alive.remove(victim)
                tab.evaluate(_SAVE, STEP_S)
                seconds.append(time.monotonic() - begun)
                lab.say(
                    f"without {victim} ({roles}), the address moved after {provider.routed_at - begun:.1f} s, and "
                    f"saving took {seconds[-1]:.1f} s; load average {os.getloadavg()[0]:.1f}"
                )
                demo.steps.restore_power(victim)
                provider.connect(machines[victim])
    return [
        Row(
            "the holder of a provider's floating address loses power -> an open tab saves a post",
            f"p50 {median(seconds):.1f} s, max {max(seconds):.1f} s",
            goal=f"p50 <= {MEDIAN_S:g} s, max <= {LONGEST_S:g} s",
            met=median(seconds) <= MEDIAN_S and max(seconds) <= LONGEST_S,
            data={"seconds": seconds},
        )
    ]


def _hand_over(demo: Demo, provider: Provider, name: str) -> None:
    """Put the address on a machine.  ``ingress enable`` leaves it where it finds it."""
    (server,) = (number for number, machine in provider.machines.items() if machine.name == name)
    enable = ingress_verbs.ENABLE_WITH_PROVIDER(
        within=STEP_S,
        floating_provider="hetzner",
        floating_addresses=[ADDRESS],
        floating_token=TOKEN,
        floating_endpoint=ENDPOINT,
    )

    def is_holder() -> bool:
        provider.api.holders[ADDRESS] = server
        provider.route(ADDRESS, server)
        rows = demo.session.call(enable, STEP_S + 10)
        return [row["machine"] for row in rows if row["floating"] == "holding"] == [name] == [provider.holder]

    until(f"the address on {name}", is_holder, STEP_S, 1.0)


def _prepare(demo: Demo, provider: Provider, cut: int) -> tuple[str, str]:
    """The next victim, and what it does."""
    steps = demo.steps
    until("health", steps._is_whole, STEP_S, 0.5)
    database = until("the database", partial(steps._machines_of, "db"), STEP_S, 0.5)[0]
    others = [name for name in steps.alive if name != database]
    victim, roles = (others[cut // 2 % 2], "holder") if cut % 2 else (database, "holder, leader, database")
    make_leader(demo.session, database)
    _hand_over(demo, provider, victim)
    return victim, roles
