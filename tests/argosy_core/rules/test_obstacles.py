"""What a container has of its machine, as the verdict on survival judges it."""

from __future__ import annotations

import pytest

from argosy.drivers.machine.facts import lacks_emulator
from argosy_core.rules.records.machines import Devices
from argosy_core.rules.scheduling import platforms
from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.troubles.failover.obstacles import of_container, of_devices
from argosy_core.rules.unitfile import dialect, parser


def container(lines: str):
    text = f"[X-Argosy]\nApplication=shop\n[Container]\nImage=r.example/app:1\n{lines}\n"
    return parser.load("shop-web.service", dialect.marked(text))[0]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("PublishPort=8080:80", [("published-port", True)]),
        ("PublishPort=53:53/udp", [("published-port", True)]),
        ("PublishPort=8080:80\n[X-Argosy]\nRoute=a.test", [("published-port", False)]),
        ("PublishPort=127.0.0.1:8080:80", [("published-port", False)]),
        ("PublishPort=127.0.0.1:8080:80\n[X-Argosy]\nRoute=a.test,port=80", []),
        ("PublishPort=80", []),
        ("PublishPort=8080:80\nVolume=/run/docker.sock:/s\n[X-Fleet]\nGlobal=yes", []),
        ("Volume=/run/user/1000/docker.sock:/s:ro", [("engine-socket", True)]),
        ("AddDevice=/dev/ttyUSB0\nAddDevice=/dev/net/tun", [("device", False)]),
        ("Volume=/srv/media:/media:ro\nVolume=/etc/localtime:/etc/localtime:ro", [("host-path", False)]),
        ('DeviceRequest={"capabilities": ["gpu"]}', [("device", False)]),
        ("Volume=/opt/shop:/data", [("host-path", False)]),
        ("Volume=/opt/shop:/data\n[X-Argosy]\nWithVolumes=shop.path-opt-shop", []),
        ("Volume=/var/lib/shop:/data\n[Service]\nStateDirectory=shop", []),
        ("Network=host", [("host-network", False)]),
    ],
)
def test_obstacles_are_certain_only_if_argosy_can_tell(lines, expected):
    assert [(obstacle.kind, obstacle.is_certain) for obstacle in of_container(container(lines))] == expected


def test_the_remedy_for_the_resolvers_port_is_no_route():
    dns, other = of_container(container("PublishPort=53:53\nPublishPort=5353:54"))
    assert dns.is_certain and not dns.fix and "mode: global" in dns.remedy
    assert other.fix.endswith("--route web=tcp:5353")


@pytest.mark.parametrize(
    ("available", "architecture", "is_refused"),
    [
        (["linux/amd64"], "arm64", True),
        (["linux/amd64", "linux/arm64/v8"], "arm64", False),
        (["linux/arm/v7"], "arm64", False),
        (["wasi/wasm"], "arm64", False),
        (["linux/amd64"], "", False),
        ([], "arm64", False),
    ],
)
def test_a_platform_is_refused_only_beyond_doubt(available, architecture, is_refused):
    known = {"shop": {"r.example/app:1": available}}
    assert bool(platforms.refusal(container(""), architecture, known)) == is_refused


def test_a_machine_lacks_an_emulator_only_if_the_kernels_list_says_so(tmp_path):
    assert not lacks_emulator(tmp_path / "absent") and not lacks_emulator(tmp_path), "the list is not mounted"
    (tmp_path / "status").write_text("enabled\n")
    (tmp_path / "python3.11").write_text("enabled\ninterpreter /usr/bin/python3.11\nmagic a70d0d0a\n")
    assert lacks_emulator(tmp_path)
    (tmp_path / "qemu-aarch64").write_text("enabled\ninterpreter /usr/bin/qemu\nmagic 7f454c4602010100\n")
    assert not lacks_emulator(tmp_path)


@pytest.mark.parametrize(("second", "count"), [(Devices(paths=()), 1), (None, 0)], ids=["lacks it", "does not say"])
def test_a_device_is_a_certain_obstacle_if_no_second_machine_can_have_it(second, count):
    machines = [Candidate("1", "m1", devices=Devices(paths=("/dev/ttyUSB0",))), Candidate("2", "m2", devices=second)]
    assert len(list(of_devices(container("AddDevice=/dev/ttyUSB0"), machines))) == count
