"""The first of two servers returns after a takeover, and reaches the provider before it reaches the second."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from ...outside.clouds import TOKEN
from ...waiting import PATIENCE_S, wait_until
from ..cluster import argosy_command
from ..ingress.test_keepalived import needs_keepalived
from ..network.site import Site, founded, missing
from ..provider import ADDRESS, ENDPOINT, Provider
from .takeover import final_status

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(bool(missing()), reason=missing())]


def add_standby(site: Site) -> None:
    site.join(2)
    wait_until("the standby", (site.folder / "h2/identity/ca.key").exists)
    wait_until("the first server's note", (site.folder / "h1/standbys.json").exists)


def take_over(site: Site) -> None:
    site.cut_power(1)
    site.kill(2)
    options = f"--data-dir={site.folder}/h2", "--confirm=h2", "--old-machines-are-off"
    done = site[2].run(argosy_command(), "cluster", "recover", *options)
    assert done.returncode == 0, done.stderr
    assert "h1 will stop all its units as soon as it reaches h2" in done.stderr
    site.start(2)


def test_the_second_server_takes_the_floating_address_back(tmp_path: Path) -> None:
    with (
        founded(Site(tmp_path, 2, None), 1) as site,
        closing(Provider({machine.name: machine for machine in site.machines.values()}, site.client)) as provider,
    ):
        add_standby(site)
        (tmp_path / "token").write_text(TOKEN)
        floating = "--floating-provider=hetzner", f"--floating-address={ADDRESS}", f"--floating-endpoint={ENDPOINT}"
        site.ok("ingress", "enable", *floating, "--floating-token-file=token")
        assert provider.holder == "h1"
        take_over(site)
        wait_until("the takeover", lambda: provider.holder == "h2")

        site.may_exit.add("h1")
        site.power_on_without_host(1)
        site.network.cut("h1")
        provider.connect(site[1])
        site.start(1)
        wait_until("the first server's claim", lambda: provider.holder == "h1", 2 * PATIENCE_S)
        site.network.heal("h1")
        assert site.running[1].wait(4 * PATIENCE_S) == final_status()
        wait_until("the address's return", lambda: provider.holder == "h2")


@needs_keepalived
def test_the_second_server_repeats_the_floating_command(tmp_path: Path) -> None:
    routed = tmp_path / "routed"
    routed.touch()

    def holder() -> str:
        return routed.read_text().strip()

    with founded(Site(tmp_path, 2, None), 1) as site:
        add_standby(site)
        site.ok("ingress", "enable", "--floating-command", f"echo $ARGOSY_MACHINE_NAME >{routed}")
        take_over(site)
        wait_until("the takeover", lambda: holder() == "h2")

        site.may_exit.add("h1")
        site.power_on_without_host(1)
        site.network.cut("h1")
        site.start(1)
        wait_until("the first server's claim", lambda: holder() == "h1", 2 * PATIENCE_S)
        site.network.heal("h1")
        assert site.running[1].wait(4 * PATIENCE_S) == final_status()
        wait_until("the address's return", lambda: holder() == "h2")
