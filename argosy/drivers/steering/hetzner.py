"""Floating IPs at Hetzner Cloud, through Hetzner's own library."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_address, ip_network

import hcloud
from hcloud.floating_ips import FloatingIP
from hcloud.servers import BoundServer
from hcloud.servers import Server as HetznerServer

from argosy_core.rules.steering.ports import (
    REQUEST_S,
    Account,
    Assignment,
    Obstacle,
    RateLimited,
    Server,
    SteeringError,
)
from argosy_core.rules.version import VERSION

from ..http_client import LenientAdapter
from .clouds import Cloud, rejected_token, unknown_address

_NAME = "Hetzner Cloud"
_ENDPOINT = "https://api.hetzner.cloud/v1"
_DENIED = ("unauthorized", "forbidden", "token_readonly", 401, 403)
_LIMITED = ("rate_limit_exceeded", 429)
_REFUSED = ("invalid_input", "not_found")


class Hetzner(Cloud):
    """One project."""

    def __init__(self, account: Account) -> None:
        self._addresses = account.election.addresses
        endpoint = account.election.endpoint or _ENDPOINT
        self._client = hcloud.Client(
            account.token, endpoint, "argosy", VERSION, timeout=REQUEST_S, api_endpoint_hetzner=endpoint
        )
        # The library would repeat a request for half a minute, when this host may no longer be the leader.
        self._client._client._retry_max_retries = 0
        # Otherwise requests would send a password from root's ~/.netrc instead of the token.
        self._client._client._session.auth = lambda request: request
        self._client._client._session.mount("https://", LenientAdapter())

    def assignments(self) -> list[Assignment]:
        with self._requests():
            floating_ips = self._client.floating_ips.get_all()
        found = []
        for address in self._addresses:
            # For IPv6, Hetzner routes a whole /64.
            match = next((ip for ip in floating_ips if ip_address(address) in ip_network(str(ip.ip))), None)
            if match is None or match.home_location is None:
                raise unknown_address(_NAME, address)
            server = str(match.server.id) if match.server is not None else ""
            found.append(Assignment(str(match.id), address, str(match.home_location.network_zone), server))
        return found

    def servers(self) -> list[Server]:
        with self._requests():
            return [_server(server) for server in self._client.servers.get_all()]

    def assign(self, assignment: Assignment, server: str) -> str:
        with self._requests():
            action = self._client.floating_ips.assign(FloatingIP(id=int(assignment.id)), HetznerServer(id=int(server)))
        return str(action.id)

    def has_finished(self, action: str) -> bool:
        with self._requests():
            status = self._client.actions.get_by_id(int(action)).status
        if status == "error":
            raise SteeringError(Obstacle.REFUSED, f"{_NAME} could not move the address (action {action})")
        return status == "success"

    @contextmanager
    def _requests(self) -> Iterator[None]:
        try:
            yield
        except hcloud.APIException as error:
            if error.code in _DENIED:
                raise rejected_token(_NAME) from None
            code = error.code if re.fullmatch(r"[a-z_]{1,40}|\d{3}", str(error.code)) else "unknown"
            if error.code in _LIMITED:
                raise RateLimited(f"{_NAME} answers with the error {code}") from None
            cause = Obstacle.REFUSED if error.code in _REFUSED else Obstacle.UNAVAILABLE
            raise SteeringError(cause, f"{_NAME} answers with the error {code}") from None
        except OSError as error:
            raise SteeringError(Obstacle.UNAVAILABLE, f"{_NAME} does not answer ({type(error).__name__})") from None
        finally:
            self._client._client._session.close()


def _server(server: BoundServer) -> Server:
    networks = [private.ip for private in server.private_net or ()]
    if (public := server.public_net) is not None:
        networks += [family.ip for family in (public.ipv4, public.ipv6) if family is not None]
    region = server.location.network_zone if server.location is not None else ""
    return Server(str(server.id), str(region), tuple(map(str, networks)))
