"""The clients of both clouds, against their mocks on loopback."""

from __future__ import annotations

from concurrent.futures import Future
from contextlib import closing

import pytest

from argosy.drivers.steering.providers import HostProviders
from argosy_core.rules.steering.election import server_of
from argosy_core.rules.steering.ports import Account, Assignment, Obstacle, RateLimited, Server, SteeringError
from argosy_core.rules.steering.records import Election, Provider

from ....outside.clouds import MOCKS, READ_ONLY_TOKEN, TOKEN, CloudServer
from ....waiting import PATIENCE_S

ADDRESS = "198.51.100.10"


def result(method, *arguments):
    future = Future()
    method(*arguments, lambda value, error: future.set_exception(error) if error else future.set_result(value))
    return future.result(PATIENCE_S)


class Client:
    def __init__(self, provider, cloud):
        self.provider, self.cloud, self.endpoint = provider, cloud, cloud.listen()

    def __call__(self, name, *arguments, token=TOKEN, addresses=(ADDRESS,)):
        account = Account(Election(self.provider, "cluster", addresses, self.endpoint), token)
        return result(getattr(HostProviders(), name), account, *arguments)

    def failure(self, name, *arguments, **options):
        with pytest.raises(SteeringError) as raised:
            self(name, *arguments, **options)
        assert "token-that" not in str(raised.value)
        return raised.value.cause


@pytest.fixture(params=list(MOCKS))
def client(request):
    servers = {number: CloudServer(f"203.0.113.{number}", f"10.0.0.{number}") for number in range(1, 211)}
    with closing(MOCKS[request.param](servers, {"198.51.100.9": 3, ADDRESS: 1}, move_s=3600)) as cloud:
        yield Client(Provider(request.param), cloud)
        assert not cloud.unexpected


def test_servers_are_found_on_every_page_and_a_move_takes_until_its_action_ends(client):
    (found,) = client("assignments")
    assert (found.address, found.server) == (ADDRESS, "1")
    assert server_of(["10.0.0.210", "203.0.113.210"], client("servers"), [found]) == "210"
    action = client("assign", found, "210")
    assert not client("has_finished", action)
    assert client.failure("assign", found, "2") is not Obstacle.DENIED
    client.cloud.finish(ADDRESS, client.cloud.actions[0])
    assert client("has_finished", action) and client("assignments")[0].server == "210"
    assert client.cloud.holders["198.51.100.9"] == 3


def test_errors_have_a_cause_and_no_request_is_repeated(client):
    cloud, (found,) = client.cloud, client("assignments")
    assert client.failure("assignments", token="token-that-has-expired") is Obstacle.DENIED
    assert client.failure("assign", found, "2", token=READ_ONLY_TOKEN) is Obstacle.DENIED
    assert client.failure("assignments", addresses=("198.51.100.11",)) is Obstacle.INVALID
    assert client.failure("assign", found, "999") is Obstacle.REFUSED
    cloud.failing = {2}
    action = client("assign", found, "2")
    cloud.finish(ADDRESS, cloud.actions[0])
    assert client.failure("has_finished", action) is Obstacle.REFUSED
    cloud.requests.clear()
    cloud.remaining = -1000
    with pytest.raises(RateLimited):
        client("assign", found, "2")
    for cloud.outage in (502, 200):
        assert client.failure("assign", found, "2") is Obstacle.UNAVAILABLE
    assert len(cloud.requests) == 3
    cloud.close()
    assert client.failure("assignments") is Obstacle.UNAVAILABLE


def test_hetzner_routes_the_whole_network_of_an_ipv6_address():
    servers = {7: CloudServer("203.0.113.7", ipv6="2001:db8:7::/64")}
    with closing(MOCKS["hetzner"](servers, {"2001:db8:f::/64": None})) as cloud:
        client = Client(Provider.HETZNER, cloud)
        (found,) = client("assignments", addresses=("2001:db8:f::1",))
        assert found.server == "" and server_of(["2001:db8:7::1"], client("servers"), [found]) == "7"


def test_a_private_address_that_two_networks_share_identifies_no_server():
    servers = [Server("1", "eu", ("203.0.113.1", "10.0.0.2")), Server("2", "eu", ("203.0.113.2", "10.0.0.2"))]
    found = [Assignment("1", ADDRESS, "eu", "")]
    assert server_of(["10.0.0.2"], servers, found) == ""
    assert server_of(["10.0.0.2", "203.0.113.2"], servers, found) == "2"
    assert server_of(["203.0.113.2"], servers, [Assignment("1", ADDRESS, "us", "")]) == ""


def test_a_machine_elsewhere_is_not_taken_for_the_server_that_has_its_private_address():
    found = [Assignment("1", ADDRESS, "eu", "")]
    stranger = [Server("1", "eu", ("203.0.113.1", "2001:db8:1::/64", "10.0.0.2"))]
    assert server_of(["10.0.0.2", "192.0.2.7"], stranger, found) == ""
    assert server_of(["10.0.0.2"], stranger, found) == ""
    assert server_of(["10.0.0.2"], [*stranger, Server("2", "eu", ("10.0.0.2",))], found) == "2"


def test_the_passwords_in_a_netrc_file_do_not_replace_the_token(client, tmp_path, monkeypatch):
    (tmp_path / "netrc").write_text("default login root password private\n")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    assert client("assignments")[0].server == "1"
