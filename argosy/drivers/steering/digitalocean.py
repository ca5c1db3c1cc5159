"""Reserved IPs at DigitalOcean.  Its own library would add Azure's SDK to every machine, for four requests."""

from __future__ import annotations

from http import HTTPStatus

import msgspec
from msgspec import Struct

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

from ..http_client import fetch
from .clouds import PAGES_MAX, Cloud, rejected_token, unknown_address

_NAME = "DigitalOcean"
_ENDPOINT = "https://api.digitalocean.com/v2"
_PAGE_SIZE = 200
#: A Droplet takes a few kilobytes of a page.
_BYTES_MAX = 16 * 2**20


class _Region(Struct):
    slug: str


class _Address(Struct):
    ip_address: str


class _Droplet(Struct):
    id: int
    region: _Region
    networks: dict[str, list[_Address]] = {}


class _Links(Struct):
    pages: dict[str, str] = {}


class _Droplets(Struct):
    droplets: list[_Droplet]
    links: _Links = msgspec.field(default_factory=_Links)


class _Reference(Struct):
    id: int


class _ReservedIp(Struct):
    region: _Region
    droplet: _Reference | None = None
    locked: bool = False


class _ReservedIpAnswer(Struct):
    reserved_ip: _ReservedIp


class _Action(Struct):
    id: int
    status: str


class _ActionAnswer(Struct):
    action: _Action


class DigitalOcean(Cloud):
    """One team, and one address: a Droplet cannot have more."""

    def __init__(self, account: Account) -> None:
        (self._address,) = account.election.addresses
        self._endpoint = account.election.endpoint or _ENDPOINT
        self._headers = {
            "Authorization": f"Bearer {account.token}",
            "User-Agent": f"argosy/{VERSION}",
            "Content-Type": "application/json",
        }

    def assignments(self) -> list[Assignment]:
        missing = unknown_address(_NAME, self._address)
        found = self._request(f"/reserved_ips/{self._address}", _ReservedIpAnswer, if_missing=missing).reserved_ip
        server = str(found.droplet.id) if found.droplet is not None else ""
        return [Assignment(self._address, self._address, found.region.slug, server, found.locked)]

    def servers(self) -> list[Server]:
        found = []
        for page in range(1, PAGES_MAX + 1):
            answer = self._request(f"/droplets?per_page={_PAGE_SIZE}&page={page}", _Droplets)
            for droplet in answer.droplets:
                addresses = [address.ip_address for family in droplet.networks.values() for address in family]
                found.append(Server(str(droplet.id), droplet.region.slug, tuple(addresses)))
            if "next" not in answer.links.pages:
                return found
        raise SteeringError(Obstacle.INVALID, f"the account has more than {PAGES_MAX * _PAGE_SIZE} Droplets")

    def assign(self, assignment: Assignment, server: str) -> str:
        body = {"type": "assign", "droplet_id": int(server)}
        return str(self._request(f"/reserved_ips/{self._address}/actions", _ActionAnswer, body).action.id)

    def has_finished(self, action: str) -> bool:
        status = self._request(f"/reserved_ips/{self._address}/actions/{action}", _ActionAnswer).action.status
        if status == "errored":
            raise SteeringError(Obstacle.REFUSED, f"{_NAME} could not move the address (action {action})")
        return status == "completed"

    def _request[T](self, path: str, answer: type[T], body: object = None, if_missing: Exception | None = None) -> T:
        method, data = ("GET", b"") if body is None else ("POST", msgspec.json.encode(body))
        url = self._endpoint + path
        try:
            response = fetch(
                url, seconds=REQUEST_S, bytes_max=_BYTES_MAX, method=method, headers=self._headers, body=data
            )
        except OSError as error:
            raise SteeringError(Obstacle.UNAVAILABLE, f"{_NAME} does not answer ({type(error).__name__})") from None
        if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            raise rejected_token(_NAME)
        if response.status == HTTPStatus.NOT_FOUND and if_missing is not None:
            raise if_missing
        if response.status == HTTPStatus.TOO_MANY_REQUESTS:
            raise RateLimited(f"{_NAME} answers with status {response.status}")
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            is_refused = response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.UNPROCESSABLE_ENTITY)
            cause = Obstacle.REFUSED if is_refused else Obstacle.UNAVAILABLE
            raise SteeringError(cause, f"{_NAME} answers with status {response.status}")
        return msgspec.json.decode(response.body, type=answer)
