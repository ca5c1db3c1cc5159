"""``.network`` and ``.pod`` files: what a container takes from them, and what its machine asks of the engine."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.units.files import FileReader, read_files
from argosy.control.rights import Forbidden, check_change
from argosy_core.rules.container import connection
from argosy_core.rules.container.arguments import EngineNetwork
from argosy_core.rules.network import attachments
from argosy_core.rules.network.records import Mode, NetworkConfig
from argosy_core.rules.network.resolv_conf import ResolvConf
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.container import pods
from argosy_core.rules.unitfile.container.section import ContainerSpec, PrivateNetwork
from argosy_core.rules.unitfile.spec import UnitSpec

from ....argosy_core.rules.container.requests import start
from .test_companions import spec, stored, verified, write


@pytest.fixture(autouse=True)
def _in_a_folder_with_networks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write("front.network")
    write("back.network", "NetworkName=Back_end", "Internal=true")


def container(*lines: str) -> ContainerSpec:
    found = spec(*lines).container
    assert found is not None
    return found


def pod(*lines: str) -> UnitSpec:
    write("app.pod", *lines)
    return parser.load("app-pod.service", dialect.marked(FileReader().read("app.pod").merged()[0]))[0]


def problems(*lines: str) -> str:
    stored(*lines)
    return "\n".join(verified("web.container"))


def warnings(*lines: str) -> str:
    return "\n".join(parser.check("web.service", stored(*lines)))


def test_a_container_has_its_names_in_each_network() -> None:
    found = container("Network=front.network:alias=WWW,alias=shop", "Network=back.network", "NetworkAlias=app")
    assert found.networks == []
    assert found.private_networks == [
        PrivateNetwork("systemd-front", ["systemd-web", "app", "www", "shop"]),
        PrivateNetwork("Back_end", ["systemd-web", "app"], is_internal=True),
    ]
    named = container("PodmanArgs=--network front.network --network-alias c", "ContainerName=a1", "HostName=b")
    assert named.private_networks[0].aliases == ["a1", "b", "c"]


def test_instances_have_their_own_names_and_may_have_their_own_networks() -> None:
    write("own@.network")
    text = stored("Network=own@.network", name="web@.container")
    found = [parser.load_shared(f"web@{instance}.service", text).container for instance in "ab"]
    assert [inner.private_networks for inner in found if inner] == [
        [PrivateNetwork(f"systemd-own-{instance}", [f"systemd-web_{instance}"])] for instance in "ab"
    ]


def test_only_a_container_without_another_way_out_is_internal() -> None:
    others = ([], ["Network=front.network"], ["Network=podman"])
    assert [attachments.wanted_by(spec("Network=back.network", *more)).is_internal for more in others] == [
        True,
        False,
        False,
    ]


def test_keys_for_dns() -> None:
    write("front.network", "DisableDNS=true", "DNS=192.0.2.1", "DNS=192.0.2.2")
    found = container("Network=front.network", "NetworkAlias=app")
    assert (found.private_networks[0].aliases, found.dns) == ([], ["192.0.2.1", "192.0.2.2"])
    assert container("Network=front.network", "DNS=192.0.2.3").dns == ["192.0.2.3"]


def test_a_published_network_is_accepted_and_told_what_differs() -> None:
    write("front.network", "Subnet=10.89.0.0/24", "Gateway=10.89.0.1", "Label=a=b", "Driver=bridge", "IPv6=true")
    said = warnings("Network=front.network", "[Unit]", "Requires=front-network.service", "After=front.network")
    assert [line.split(": ")[1] for line in said.splitlines()] == ["Subnet", "Gateway", "Label", "IPv6"]


def test_files_that_are_missing_count_as_empty() -> None:
    lines = ("Network=other.network", "Volume=data.volume:/data")
    assert warnings(*lines).count("is not beside this file") == 2
    assert container(*lines).private_networks[0].name == "systemd-other"
    assert "app.pod is missing" in problems("Pod=app.pod")


@pytest.mark.parametrize(
    ("of_network", "lines", "reason"),
    [
        ("Driver=macvlan", [], "create such a network in the engine"),
        ("NetworkName=a/b", [], "cannot be the name of a network"),
        ("NetworkName=default", [], "cannot be the name of a network"),
        ("Intenral=true", [], "did you mean Internal?"),
        ("", ["Network=host"], "host cannot be combined with other networks"),
        ("", ["Network=proxy"], "cannot be combined with a .network file"),
        ("", ["Network=back.network:ip=10.0.0.2"], "cannot own an address"),
        ("", ["Network=back.network:alais=a"], "alias=NAME is accepted"),
        ("", ["Network=${NAME}.network"], "must be written out"),
        ("", ['NetworkAlias=a" b'], "is not a host name"),
        ("", [f"NetworkAlias=a{n}" for n in range(33)], "aliases_max"),
        ("", [f"Network=n{n}.network" for n in range(16)], "networks_max"),
    ],
)
def test_refusals(of_network: str, lines: list[str], reason: str) -> None:
    write("front.network", of_network)
    assert reason in problems("Network=front.network", *lines)


def test_on_the_bridge_the_engine_learns_no_names() -> None:
    unit = spec("Network=front.network", "ContainerName=db", "DNSSearch=example.test", "AddHost=web:192.0.2.9")
    run = connection.on_bridge(
        start(unit), unit, "10.128.1.2", "10.128.0.0/11", ResolvConf(("10.128.1.1",), ("internal",))
    )
    assert run.name == ""
    assert run.create["NetworkingConfig"]["EndpointsConfig"] == {
        "argosy": {"IPAMConfig": {"IPv4Address": "10.128.1.2"}, "MacAddress": "02:42:0a:80:01:02"}
    }
    assert run.create["HostConfig"]["ExtraHosts"] == ["web:192.0.2.9", "db:10.128.1.2", "web.internal:10.128.1.2"]
    assert run.networking.resolv_conf == "nameserver 10.128.1.1\nsearch _argosy.internal example.test internal\n"


@pytest.mark.parametrize(
    ("line", "has_routes"), [("AddCapability=NET_ADMIN", True), ("Privileged=yes", True), ("AddCapability=KILL", False)]
)
def test_a_container_that_can_make_a_tunnel_gets_routes_past_it(line: str, has_routes: bool) -> None:
    unit, ranges = spec("Network=front.network", line), ("10.128.0.0/11", "10.160.0.0/16")
    run = connection.with_routes(start(unit), unit, NetworkConfig(Mode.WIREGUARD, *ranges))
    assert run.networking.routes == (ranges if has_routes else ())


def test_a_host_name_with_a_domain_is_left_to_the_engines_line_in_the_hosts_file() -> None:
    unit = spec("Network=front.network", "HostName=box", "DomainName=corp.test")
    run = connection.on_bridge(start(unit), unit, "10.128.1.2", "10.128.0.0/11", ResolvConf(("10.128.1.1",)))
    names = [line.partition(":")[0] for line in run.create["HostConfig"]["ExtraHosts"]]
    assert names == ["systemd-web", "web", "web.internal"]


def test_only_port_53_on_all_addresses_makes_room_for_the_resolver() -> None:
    ports = ("53:53/udp", "0.0.0.0:53:5353", "192.0.2.1:53:54", "5353:55")
    run = start(spec(*(f"PublishPort={port}" for port in ports)))
    assert connection.publishes_dns(run) and not connection.publishes_dns(start(spec("PublishPort=5353:53")))
    found = connection.beside_resolver(run.create["HostConfig"]["PortBindings"], {"192.0.2.1", "127.0.0.1", "::1"})
    assert {port: [binding["HostIp"] for binding in bindings] for port, bindings in found.items()} == {
        "53/udp": ["127.0.0.1", "192.0.2.1", "::"],
        "5353/tcp": ["127.0.0.1", "192.0.2.1"],
        "54/tcp": ["192.0.2.1"],
        "55/tcp": [""],
    }


def test_networks_of_the_engine() -> None:
    unit = spec("Network=a", "Network=b", "NetworkAlias=db")
    assert connection.in_engine(start(unit), unit, None).networking.joined == (
        EngineNetwork("a", ("db",)),
        EngineNetwork("b", ("db",)),
    )
    assert "has no effect without a network" in warnings("NetworkAlias=db")


def test_variables_of_the_machine_leave_networks_and_pods_alone() -> None:
    late = ("HostName=${LATE}", "[Service]", "EnvironmentFile=/e")
    files = {"/e": b"LATE=x\n"}
    assert start(spec("Network=front.network", "NetworkAlias=a", *late), files).create["Hostname"] == "x"
    run = start(pod("Network=front.network", *late), files)
    assert (run.source.image, run.create["Hostname"], run.networking.is_pod) == (pods.IMAGE, "x", True)


def test_a_pod_is_a_unit_with_the_ports_and_names() -> None:
    unit = pod("PodName=shop", "PublishPort=8080:80", "Network=front.network", "NetworkAlias=www", "Volume=data:/data")
    run = start(unit)
    assert attachments.wanted_by(unit).networks == (PrivateNetwork("systemd-front", ["shop", "www"]),)
    assert (run.source.pull, run.create["Hostname"]) == ("never", "shop")
    assert list(run.create["HostConfig"]["PortBindings"]) == ["80/tcp"]
    assert (unit.volumes, unit.restart) == ((), "on-failure")
    assert attachments.joins_bridge(pod()) and not attachments.joins_bridge(pod("Network=host"))


def test_its_containers_follow_it_and_mount_its_volumes() -> None:
    write("data.volume", "VolumeName=kept")
    write("app.pod", "Volume=data.volume:/data", "[X-Argosy]", "Service=shop")
    unit = spec("Pod=app.pod", "Volume=own:/own")
    assert unit.machine_of == unit.related["BindsTo"] == unit.related["After"] == ["app-pod.service"]
    assert (sorted(unit.volumes), unit.service) == (["kept", "own"], "web")
    assert not attachments.joins_bridge(unit)
    assert "set PublishPort= in [Pod]" in problems("Pod=app.pod", "PublishPort=80:80")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("Image=app", "unknown key in [Pod]"),
        ("PodmanArgs=--cap-add=all", "a pod has no such option"),
        ("[Container]\nImage=app", "not both"),
        ("IP=10.0.0.2", "cannot own an address"),
    ],
)
def test_refusals_of_pods(line: str, reason: str) -> None:
    write("app.pod", "PodName=app", line)
    assert reason in verified("app.pod")[0]


def test_a_pod_and_its_containers_bring_each_other() -> None:
    write("app.pod")
    write("app.pod.d/port.conf", "PublishPort=80:80")
    for name in ("db", "web"):
        stored("Pod=app.pod", name=f"{name}.container")
    stored(name="other.container")
    assert [file.name for file in read_files(["web.container"])] == ["web.container", "app.pod"]
    assert [file.name for file in read_files(["app.pod"])] == ["app.pod", "db.container", "web.container"]
    assert len(read_files(["."], with_folders=True)) == 4
    assert "PublishPort=80:80" in read_files(["app.pod"])[0].merged()[0]


@pytest.mark.parametrize("line", ["Network=back.network", "NetworkAlias=db", "ContainerName=db", "HostName=db"])
def test_an_operator_cannot_change_networks_or_names(line: str) -> None:
    before = stored("Network=front.network")
    check_change("web.service", before, stored("Network=front.network", "Image=other"))
    with pytest.raises(Forbidden):
        check_change("web.service", before, stored("Network=front.network", line))
    write("front.network", "NetworkName=Back_end")
    with pytest.raises(Forbidden):
        check_change("web.service", before, stored("Network=front.network"))
