"""Passwords, a wildcard and a TCP port on a cluster that is upgraded, and one of whose machines then rolls back."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from argosy.cli.provision.local_cluster import INGRESS_HTTPS
from argosy.drivers.machine.interfaces import unused_port

from ...waiting import wait_until
from ..pebble import INSTALLED, pebble
from ..updates.test_upgrade import AGENT, MixedCluster, mixed
from .clients import get, needs_haproxy
from .test_cluster import argosy, ports, unit_file
from .test_route_options import login, users

__all__ = ["mixed"]
needs_lego = pytest.mark.skipif(not shutil.which("lego"), reason="apt-get install lego")
pytestmark = [needs_haproxy, needs_lego]


def test_a_machine_that_rolls_back_serves_nothing_without_its_protection(mixed: MixedCluster, tmp_path: Path) -> None:
    def run(*words: str) -> str:
        done = argosy(mixed, *words)
        assert done.returncode == 0, done.stderr + mixed.host_logs()
        return done.stdout

    def expect(*statuses: int) -> None:
        def is_reached() -> bool:
            assert 200 not in {get(port, f"wiki.test/{path}").status for port in http for path in ("admin", "/admin")}
            return tuple(get(port, "wiki.test/admin", Authorization=login("one")).status for port in http) == statuses

        wait_until(f"the statuses {statuses}", is_reached)

    http, https, tcp = ports(mixed), ports(mixed, INGRESS_HTTPS), unused_port()
    settings = mixed.dir / AGENT / "host.toml"
    for numbers in (http, https):
        settings.write_text(settings.read_text().replace(f':{numbers[2]}"', f':{numbers[3]}"'))
    routes = f"wiki.test,tls=none wiki.test/admin,tls=none,password-secret=staff *.wiki.test tcp:{tcp}"
    file = mixed.write_unit("wiki.service", unit_file(routes, more="[X-Fleet]\nMachineID=m1\n"))
    mixed.upgrade_at_once()
    mixed.lead("m1")
    with pebble(tmp_path / "pebble", INSTALLED, ("127.0.0.1", http[0]), bindings={"customer": "k" * 64}) as acme:
        dns = f"EXEC_PATH={acme.dns_hook()}\nTOKEN=right-token"
        for name, value in {"staff": ":".join(users("one")[0]), "eab": "k" * 64, "dns": dns}.items():
            mixed.ask("secret.set", name=name, value=value.encode())
        run(
            *("ingress", "enable", f"--acme={acme.directory}", f"--acme-authority={acme.authority}"),
            *("--acme-eab-id=customer", "--acme-eab-secret=eab"),
            *("--acme-dns=exec", "--acme-dns-secret=dns", f"--acme-dns-resolver={acme.dns}"),
        )
        run("unit", "start", str(file))
        expect(200, 200, 200, 200)
        root = acme.root()
        wait_until("the wildcard's certificate", lambda: get(https[3], "any.wiki.test", True, root).status == 200)
    wait_until("the TCP port", lambda: get(tcp, "any").status == 200)
    assert "password-secret=staff" in run("ingress", "list")

    mixed.roll_back("m3")
    expect(200, 200, 200, 200)
    mixed.lead("m3")
    expect(200, 200, 200, 200)
    assert [get(port, "wiki.test/admin").status for port in http] == [401] * 4
