"""What the endpoint record of a unit contains, and the keys that decide it."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules import withdrawal
from argosy_core.rules.endpoints import MAPPINGS_MAX, Place, is_valid, record_of
from argosy_core.rules.records import EndpointRecord, PortMapping
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.ingress.routes import UNIT_ROUTES_MAX
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.syntax import UnitFileError

PROCESS = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\n"
CONTAINER = "[Container]\nImage=web:1\n"
PLACE = Place("m1", "192.0.2.1", 7, {})


def spec(text: str, unit: str = "api@eu.service") -> UnitSpec:
    return parser.load(unit, marked(text))[0]


def record(text: str, place: Place = PLACE) -> EndpointRecord:
    found = record_of(spec(text), place)
    assert found is not None and is_valid(found)
    return found


def test_a_container_lists_its_published_ports_before_the_exposed_ones() -> None:
    published = ("web:8080", "127.0.0.1:81:81", "192.0.2.1:82:82", "5353:53/udp", "83", "9:9/sctp")
    lines = "".join(f"PublishPort={port}\n" for port in published)
    place = PLACE._replace(ports={"web": 20_001}, container_address="10.128.0.3", exposed=(22, 8080))
    found = record(f"{CONTAINER}{lines}ExposeHostPort=9000\n[X-Argosy]\nPort=web\n", place)
    assert found.container_address == "10.128.0.3"
    assert found.mappings == (
        (8080, 20_001, "tcp"),
        (81, 0, "tcp"),
        (82, 82, "tcp"),
        (53, 5353, "udp"),
        (83, 0, "tcp"),
        (9000, 0, "tcp"),
        (22, 0, "tcp"),
    )


def test_only_a_unit_that_can_be_reached_has_a_record() -> None:
    exposing = PLACE._replace(exposed=(80,))
    assert record_of(spec(PROCESS), PLACE) is None
    assert record_of(spec(CONTAINER + "PublishPort=127.0.0.1:80:80\n"), exposing) is None
    assert record(CONTAINER + "Network=host\n", exposing).mappings == ((80, 80, "tcp"),)
    assert record(CONTAINER, PLACE._replace(container_address="10.128.0.3")).mappings == ()


def test_a_record_has_a_limited_number_of_ports() -> None:
    place = PLACE._replace(container_address="10.128.0.3", exposed=tuple(range(1, 5_000)))
    assert len(record(CONTAINER, place).mappings) == MAPPINGS_MAX


def test_a_record_with_more_routes_or_ports_than_a_unit_can_have_is_invalid() -> None:
    """Every ingress compares each route with each port."""
    routes = {f"{number}.test": "" for number in range(UNIT_ROUTES_MAX)}
    full = replace(record(CONTAINER, PLACE._replace(container_address="10.128.0.3")), routes=routes)
    assert is_valid(full)
    assert not is_valid(replace(full, routes={**routes, "more.test": ""}))
    assert not is_valid(replace(full, mappings=(PortMapping(80, 0, "tcp"),) * (MAPPINGS_MAX + 1)))


@pytest.mark.parametrize(("line", "service"), [("", "api"), ("Service=shop", "shop"), ("Service=%p-%i", "api-eu")])
def test_the_name_of_the_service(line: str, service: str) -> None:
    assert spec(PROCESS + line).service == service


@pytest.mark.parametrize(
    ("line", "message"),
    [
        *((f"Service={name}", "is not a DNS label") for name in ("Shop", "a.b", "a/b", "-a", "a_b", "a b", "a" * 64)),
        ("Service=%H", "the same name on every machine"),
        ("WithdrawDelay=infinity", "at most 2min"),
        ("WithdrawDelay=-1", "WithdrawDelay"),
    ],
)
def test_invalid_values_are_refused(line: str, message: str) -> None:
    with pytest.raises(UnitFileError, match=message):
        spec(PROCESS + line)


def test_clients_of_a_virtual_address_get_the_default_delay() -> None:
    plain, hurried = spec(PROCESS + "Port=http"), spec(PROCESS + "Port=http\nWithdrawDelay=0")
    assert withdrawal.delay_of(plain, has_network=True) == withdrawal.DELAY_S
    assert not withdrawal.is_needed(plain, has_network=False) and not withdrawal.is_needed(hurried, has_network=True)
