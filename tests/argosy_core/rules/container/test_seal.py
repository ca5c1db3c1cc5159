"""``Sealed=yes``: what it refuses in a file, and what a sealed client may resolve."""

from __future__ import annotations

import socket

import pytest

from argosy_core.rules.network import seal
from argosy_core.rules.network.lookup import Found, look_up
from argosy_core.rules.network.names_table import Client, NetworkNames, Service, Table
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.syntax import UnitFileError


def sealed(lines, network="Network=own.network"):
    return parser.load("web.service", dialect.marked(f"[Container]\nImage=app\nSealed=yes\n{network}\n{lines}\n"))[0]


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ("Network=bridge", "the network 'bridge'"),
        ("PublishPort=80:80", "publishes a port"),
        ("AddCapability=net_admin", "NET_ADMIN"),
        ("AddCapability=ALL", "root access"),
        ("PodmanArgs=--privileged", "root access"),
        ("HostNamespace=pid", "root access"),
        ("AddDevice=/dev/ttyUSB0", "the device /dev/ttyUSB0"),
        ("Runtime=runsc", "the runtime runsc"),
        ("Volume=/run/docker.sock:/run/docker.sock:ro", "the path /run/docker.sock"),
        ("Volume=/srv/mail:/mail:ro", "the path /srv/mail"),
        ("Volume=/etc/localtime:/etc/localtime", "the path /etc/localtime"),
        ("Volume=nfs.volume:/data\n[Volume nfs.volume]\nType=nfs\nDevice=:/export", "has a driver"),
        ("Volume=${DIR}:/data\n[Service]\nEnvironmentFile=/etc/web", "only the machine knows"),
        ("[Service]\nExecStopPost=/bin/true", "commands on its machine"),
        ("[X-Argosy]\nHealthCheck=http://127.0.0.1:4001/", "health check to 127.0.0.1"),
    ],
)
def test_a_way_past_the_seal_is_an_error(lines, reason):
    with pytest.raises(UnitFileError, match=f"cannot be sealed: .*{reason}"):
        sealed(lines)


def test_a_sealed_container_has_networks_of_its_own_or_none():
    assert sealed("Volume=data:/data\nVolume=/etc/localtime:/etc/localtime:ro").container.is_sealed
    assert sealed("Volume=/usr/share/zoneinfo/Europe/Berlin:/etc/localtime:ro").container.is_sealed
    assert sealed("", "Network=none").container.is_sealed
    with pytest.raises(UnitFileError, match=r"needs a \.network file"):
        sealed("", "")


def test_a_sealed_client_resolves_only_the_services_of_its_networks():
    services = {"shop-db": Service("10.160.0.1"), "trial-db": Service("10.160.0.2")}
    table = Table(services=services, networks={"trial": NetworkNames({"db": ("trial-db",)})})
    client = Client(("trial",), is_internal=True, is_sealed=True)
    for name in ("db", "trial-db.internal"):
        assert look_up(table, client, name).addresses == ("10.160.0.2",)
    for name in ("shop-db", "shop-db.internal", "instances.shop-db.internal"):
        assert not isinstance(look_up(table, client, name), Found)
    assert table.virtual_addresses("trial") == {"10.160.0.2"}


def test_a_refused_name_cannot_add_lines_to_the_log():
    headers = b"\x45" + bytes(15) + socket.inet_aton("10.128.0.2") + bytes(20)
    assert seal.refusal_of(headers + b"\x04SMTP\x04test\0", "10.128.0.2").text == "name smtp.test"
    assert seal.refusal_of(headers + b"\x03a\nb\0", "10.128.0.2") is None
