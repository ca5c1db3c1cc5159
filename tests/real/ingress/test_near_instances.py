"""Real HAProxy and nftables send traffic to near instances, and to distant ones only for lack of those."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack
from itertools import pairwise

import pytest

from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.ingress.table import NEAR_WEIGHT, prefer_near
from argosy_core.rules.network import translation
from argosy_core.rules.network.names_table import Instance, Service
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ..network.packets import CONFIG, SUBNET, nft, routing
from ..network.site import missing
from .clients import get, needs_haproxy
from .driven import Ingress, version_3

pytestmark = [needs_haproxy, pytest.mark.skipif(bool(missing()), reason=missing())]
HOST = "shop.test"


@pytest.mark.parametrize("version", [2, 3])
@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_haproxy_spares_distant_instances_until_the_near_one_is_down(tmp_path, kind, version):
    with ExitStack() as stack:
        ingress = Ingress(tmp_path, stack, version_3() if version == 3 else SEARCH_PATH)
        port = ingress.http if kind == "http" else unused_port()
        route = HOST if kind == "http" else f"tcp:{port}"
        ingress.route(route, "a", "b", "c")
        servers = ingress.servers[route]

        def prefer(near: str, among: frozenset[Server] = servers) -> int:
            ingress.servers[route] = prefer_near(route, among, {server for server in among if server.instance != near})
            return ingress.apply().reloads

        def answers(count: int) -> Counter[str]:
            return Counter(get(port, HOST).seen["name"] for _ in range(count))

        reloads = ingress.apply().reloads
        assert prefer("a") == reloads
        assert answers(NEAR_WEIGHT)["a"] >= NEAR_WEIGHT - (4 if kind == "http" else 0)

        ingress.route("other.test", "a")  # A reload takes the preference from the file.
        assert answers(20)["a"] >= 18
        assert ingress.statistics().routes[route].servers_up == 3

        ingress.restart_host()
        prefer("none")
        assert min(answers(30)[name] for name in "abc") >= 5

        prefer("dead", servers | {Server("dead", "127.0.0.1", unused_port())})
        assert answers(20).keys() == {"a", "b", "c"}


@pytest.mark.slow("It adds little to the merge check.")
@pytest.mark.parametrize("per_machine", [1, translation.POOLED_FROM])
def test_a_virtual_address_leads_to_distant_instances_only_for_lack_of_near_ones(per_machine):
    address = "10.160.0.1"

    def service(distant: str, withdrawn: str = "") -> dict[str, Service]:
        instances = tuple(
            Instance(machine, f"10.128.{machine}.{2 + number}", has_own_address=True, is_withdrawn=machine in withdrawn)
            for machine in "012"
            for number in range(per_machine)
        )
        return {address: Service(address, instances, tuple(distant))}

    tables = [{}, service("12"), service("12", withdrawn="0"), service("2"), service("")]
    pools: dict[str, translation.Pool] = {}
    with routing() as router:
        nft(translation.whole_table(SUBNET, CONFIG.service_range, [], pools))
        for (before, after), machines in zip(pairwise(tables), ["0", "12", "01", "012"], strict=True):
            nft(translation.changes(before, after, pools))
            arrivals = router.forward([("10.128.0.100", address, 80)] * per_machine * len(machines))
            reached = Counter(destination.split(".")[2] for _, destination, _ in arrivals)
            assert reached == dict.fromkeys(machines, per_machine)
