"""What a machine reports of its devices."""

from __future__ import annotations

import socket
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from argosy.drivers.containers.devices import DeviceSurvey
from argosy.drivers.machine.interfaces import address_of_interface, bindable_addresses, has_only_ipv6
from argosy_core.rules.records.machines import Devices


@pytest.fixture(autouse=True)
def no_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.drivers.containers.devices.bindable_addresses", lambda: None)


def survey(root: Path, dev_type: str, **info: Any) -> DeviceSurvey:
    for name in ("proc/self", "dev/dri"):
        (root / name).mkdir(parents=True, exist_ok=True)
    (root / "proc/self/mounts").write_text(f"udev /dev {dev_type} rw 0 0\n")
    return DeviceSurvey(SimpleNamespace(base_url=f"unix://{root}/engine.sock", info=lambda: info), root)


def test_devices_are_reported_as_they_are_plugged_in(tmp_path: Path) -> None:
    machine = survey(tmp_path, "devtmpfs", ServerVersion="20.10.24+dfsg1")
    assert machine.find() == Devices(("/dev/dri",), has_gpu=False, cdi=())
    for name in ("dri/renderD128", "nvidiactl", "loop7"):
        (tmp_path / "dev" / name).touch()
    assert machine.find() == Devices(("/dev/dri", "/dev/dri/renderD128", "/dev/nvidiactl"), has_gpu=True, cdi=())


def test_nothing_is_known_in_a_container_or_of_an_engine_that_does_not_list_cdi_devices(tmp_path: Path) -> None:
    assert survey(tmp_path, "tmpfs", ServerVersion="26.1.5", CDISpecDirs=[str(tmp_path / "cdi")]).find() == Devices()


def test_the_reported_addresses_can_be_bound_and_include_that_of_each_interface() -> None:
    addresses = bindable_addresses()
    assert addresses is not None and "127.0.0.1" not in addresses
    names = [name for _, name in socket.if_nameindex() if not name.startswith(("lo", "br-", "veth", "argosy"))]
    assert set(map(address_of_interface, names)) - {""} <= set(addresses)
    for address in (address for address in addresses if ":" not in address):
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))


@pytest.mark.parametrize(
    ("ipv4", "ipv6", "expected"),
    [
        ("default", "default", False),
        ("0.0.0.0/1", "default", False),
        ("10.0.0.0/8", "default", True),
        ("unreachable default", "default", True),
        ("10.0.0.0/8", "fd00:1::/64", False),
    ],
)
def test_a_machine_with_only_ipv6_is_told_by_its_routes(tmp_path: Path, ipv4: str, ipv6: str, expected: bool) -> None:
    device = "" if ipv4.startswith("unreachable") else "dev eth0"
    script = f"""ip link add eth0 type veth peer eth1 && ip link set eth0 up && ip link set eth1 up &&
    ip route add {ipv4} {device} && ip -6 route add {ipv6} dev eth0 && cp /proc/net/route /proc/net/ipv6_route ."""
    subprocess.run(["unshare", "--map-root-user", "--net", "sh", "-c", script], cwd=tmp_path, check=True)
    assert has_only_ipv6(tmp_path) == expected
