"""An application as its operator writes it, on both engines: a route, two instances of a web server, and a database.

The tests of one engine share three machines, and each leaves them healthy.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection

import pytest

from ...waiting import wait_until
from ..cluster import STAYS
from . import clients, images
from .clients import Steady
from .site import ENGINES, Site, missing, running_site

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

HOST = "shop.test"
UNIT = """\
[Container]
Image={image}
Exec=probe serve 80 %N
Network=shop.network
{alias}
[X-Argosy]
{more}
"""


@dataclass(frozen=True)
class Shop:
    """``web1`` runs on the voter h1, ``shop-db`` on the agent h2, and ``web3`` on the agent h3."""

    site: Site
    tls: ssl.SSLContext

    def ingress(self, number: int) -> HTTPConnection:
        return clients.connect(self.site.client.process, self.site[number].address, HOST, self.tls)

    def servers(self, number: int) -> set[str]:
        """The instances that answer through a machine's ingress."""
        with closing(self.ingress(number)) as connection:
            return {clients.post(connection).split()[0] for _ in range(6)}

    def await_whole(self) -> None:
        wait_until("all machines", lambda: len(self.site.ready()) == 3)
        for number in self.site.machines:
            wait_until(f"both instances through h{number}", lambda n=number: self.servers(n) == {"web1", "web3"})
        for unit in ("web1", "web3"):
            wait_until(
                f"{unit} reaches db", lambda u=unit: not self.site.inside(u, "probe", "get", "db", "80").returncode
            )

    @contextmanager
    def no_request_fails(self) -> Iterator[list[Steady]]:
        """Requests through the ingress of h2, and from each web server to the database, which is looked up each time."""

        def database(unit: str) -> Steady:
            web = self.site.process_of(unit)
            return Steady(lambda: clients.connect(web, clients.resolve(web, "db")[0], "db"))

        with Steady(partial(self.ingress, 2)) as outside, database("web1") as one, database("web3") as other:
            yield [outside, one, other]
        assert outside.failures + one.failures + other.failures == []


def all_servers_answer(loads: list[Steady]) -> bool:
    return [set(load.await_more(30)) for load in loads] == [{"web1", "web3"}, {"shop-db"}, {"shop-db"}]


@pytest.fixture(scope="module", params=ENGINES)
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """Nobody enables the network: a new cluster has it."""
    with running_site(tmp_path_factory.mktemp("shop"), 1, 2, request.param) as site:
        web = f"Service=web\nRoute={HOST}\n"
        files = {
            f"{name}.container": UNIT.format(image=image, alias=alias, more=f"{more}{STAYS}") + site.pinned_to(number)
            for name, image, alias, more, number in (
                ("web1", images.GLIBC, "", web, 1),
                ("shop-db", images.MUSL, "NetworkAlias=db", "", 2),
                ("web3", images.MUSL, "", web, 3),
            )
        }
        for name, text in {"shop.network": "[Network]\n", **files}.items():
            (site.folder / name).write_text(text)
        site.ok("--timeout", "150", "ingress", "enable")
        site.ok("--timeout", "150", "unit", "start", *(f"./{name}" for name in files))
        made = Shop(site, site.trust())
        made.await_whole()
        yield made


@pytest.fixture
def site(shop: Shop) -> Site:
    """As an argument of a test, it puts the hosts' logs into the report."""
    return shop.site


@pytest.mark.parametrize("unit", ["web1", "web3"], ids=["glibc", "musl"])
def test_a_container_reaches_the_database_by_name_from_its_own_address(site: Site, unit: str) -> None:
    for name in ("db", "shop-db", "shop-db.internal"):
        done = site.inside(unit, "probe", "get", name, "80")
        assert done.stdout == f"shop-db {site.address_of(unit)}\n", done.stderr
    assert len(site.inside(unit, "probe", "get", "db", "80", "/bytes/1000000").stdout) == 1_000_000


def test_the_route_is_served_over_https_with_the_address_of_the_client(site: Site) -> None:
    (site.folder / "authority.pem").write_text(site.ok("certificate", "authority"))
    curl = ("curl", "-fsSL", "--noproxy", "*", "--cacert", "authority.pem", "--connect-to", f"::{site[2].address}:")
    lines = (
        site.client.ok(*curl, "--write-out", "%{scheme} %{http_version}", f"http://{HOST}/headers").lower().splitlines()
    )
    assert f"x-forwarded-for: {site.client.address}" in lines
    assert lines[-1] == "https 2"


def test_the_check_of_the_network_passes(site: Site) -> None:
    wait_until("the check passes", lambda: site.argosy("network", "check").returncode == 0)


def test_traffic_goes_on_without_a_quorum_and_while_hosts_restart(shop: Shop, site: Site) -> None:
    containers = [site.container(unit) for unit in ("web1", "shop-db", "web3")]
    with shop.no_request_fails() as loads:
        site.kill(1)
        assert all_servers_answer(loads)
        for number in (2, 3):
            site.kill(number)
        assert all_servers_answer(loads), "without any host process"
        for number in (2, 3):
            site.start(number)
        for number in (2, 3):
            metrics = ("curl", "-sf", "--noproxy", "*", f"http://127.0.0.1:{site.port(number)}/metrics")
            wait_until(
                "the ingress is adopted",
                lambda n=number, words=metrics: "argosy_ingress_up 1" in site[n].run(*words).stdout,
            )
        assert all_servers_answer(loads), "with hosts that have never seen a quorum"
        site.start(1)
        shop.await_whole()
        assert all_servers_answer(loads)
    assert [site.container(unit) for unit in ("web1", "shop-db", "web3")] == containers


def test_a_machine_without_power_leaves_names_and_ingress_and_comes_back(shop: Shop, site: Site) -> None:
    database = site.process_of("shop-db")
    (address,) = clients.resolve(database, "web.internal")

    def by_name() -> tuple[str, HTTPConnection]:
        connection = clients.connect(database, address, "web")
        return clients.post(connection).split()[0], connection

    def to_web3() -> HTTPConnection | None:
        name, connection = by_name()
        return connection if name == "web3" else connection.close()

    with closing(wait_until("a connection to web3", to_web3)) as hanging:
        site.cut_power(3)
        with pytest.raises(ConnectionResetError):
            clients.post(hanging)
    with (
        Steady(partial(clients.connect, database, address, "web")) as names,
        Steady(partial(shop.ingress, 2)) as outside,
    ):
        assert set(names.await_more(30)) == set(outside.await_more(30)) == {"web1"}
    site.power_on(3)
    shop.await_whole()
    assert clients.resolve(database, "web.internal") == [address]
    wait_until("web3 has its name again", to_web3).close()
