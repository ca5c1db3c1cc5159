"""The private network was created by an old engine, which has not stored all its options for the current one."""

from __future__ import annotations

from contextlib import closing

import pytest

from ...waiting import wait_until
from . import clients, images
from .machine import CURRENT, INSTALLED
from .site import missing, running_site

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
_WEB = f"""\
[Container]
Image={images.MUSL}
Exec=probe serve 80 web
Network=shop.network
[Service]
Restart=always
[X-Argosy]
OnPartition=keep
"""


def test_other_machines_still_reach_the_containers_and_nobody_else_does(tmp_path):
    with running_site(tmp_path, 1, 1, INSTALLED) as site:
        files = {"web.container": _WEB + site.pinned_to(2), "client.container": _WEB + site.pinned_to(1)}
        site.submit({"shop.network": "[Network]\n", **files})
        site.ok("--timeout", "150", "unit", "start", "web", "client")
        peer = site.process_of("client")

        def answer(process):
            with closing(clients.connect(process, site.address_of("web"), "web", seconds=3)) as connection:
                return clients.post(connection)

        wait_until("the old engine's container", lambda: answer(peer))
        site.cut_power(2)
        site._engine = CURRENT
        site.power_on(2)
        wait_until("the new engine's container", lambda: answer(peer))
        wait_until("the check passes", lambda: site.argosy("network", "check").returncode == 0)
        site.client.ok("ip", "route", "add", site.address_of("web"), "via", site[2].address)
        with pytest.raises(TimeoutError):
            answer(site.client.process)

        # Without its host, nothing repairs the rules of a machine.
        [accept] = [rule for rule in site[2].ok("iptables", "-t", "raw", "-S").splitlines() if "argosy -j ACC" in rule]
        site.kill(2)
        site[2].ok("iptables", "-t", "raw", "-D", *accept.split()[1:])
        with pytest.raises(TimeoutError):
            answer(peer)
        site.start(2)
        wait_until("the repair", lambda: answer(peer))
