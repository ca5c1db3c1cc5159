"""Files with which the operator of an application tries to get what is not the application's."""

from __future__ import annotations

import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.apps import confinement
from argosy_core.rules.apps.project import Project
from argosy_core.rules.unitfile import instances, parser, readings

UNIT = "shop-web@.service"
UNITS = ("shop-db.service", "shop-web@1.service", "shop-0any0.service", "shop-1any1.service")
NETWORK = "[Network own.network]\nNetworkName=shop.own\n[Container]\nNetwork=own.network\n"
EDGE = "Network=edge.network\n[Network edge.network]\nNetworkName=edge\n[Container]\n"


def file(lines: str = "", network: str = NETWORK) -> str:
    return f"[X-Argosy]\nApplication=shop\n{network}[Container]\nImage=web:1\n{lines}\n"


def problem(text: str, before: str = "", unit: str = UNIT) -> str:
    parser.check(unit, text)
    new, old = (readings.to_store(unit, one) if one else "" for one in (text, before))
    return confinement.problem("shop", unit, new, old, UNITS)


@pytest.mark.parametrize(
    "lines",
    [
        "",
        "Volume=shop.data-%i:/data\nVolume=/cache\nSecret=shop.key-%i",
        "PublishPort=${PORT}:80\n[X-Argosy]\nPort=http",
        "Exec=serve \\\n  --fast\n[Unit]\nAfter=shop-db.service",
        instances.section("1", file("Environment=ROLE=primary")),
    ],
)
def test_what_belongs_to_the_application_is_confined(lines: str) -> None:
    assert problem(file(lines)) == ""


@pytest.mark.parametrize(
    ("lines", "named"),
    [
        ("Volume=/etc%i/host", "Volume="),  # as shop-web@:.service
        ("[X-Argosy]\nPort=a%i", "Port="),  # as shop-web@:443.service
        ("PublishPort=443${ARGOSY_NOTHING}:80", "PublishPort= with a variable"),
        ("Image=5d41", "whose id begins with 5d41"),
        ("[Unit]\nConflicts=shop-%i.service", "unit shop-0any0.service"),  # as shop-web@admin-db.service
        (instances.section("1", file("Volume=/etc:/host")), "path /etc"),
        (instances.section("1", file("[X-Argosy]\nApplication=blog")), "Application=shop"),
        (instances.section("1", "[Service]\nExecStart=/bin/sh\n"), "not in a container"),
        ("Secret=blog.key" + "".join(instances.section(one, file()) for one in ("0any0", "1any1")), "X-Instance"),
    ],
)
def test_the_name_of_an_instance_and_its_drop_ins_give_it_nothing(lines: str, named: str) -> None:
    assert named in problem(file(lines))


@pytest.mark.parametrize("unit", [UNIT, "shop-web@1.service"])
def test_a_file_of_an_instance_cannot_hide_in_continued_lines(unit: str) -> None:
    """Quadlet continues a line after two backslashes; the reader that finds the files of instances does not."""
    lines = instances.section("1", "[Service]\nExecStart=/bin/sh\n[X-Argosy]\nApplication=shop\n").split("\n")
    text = file("[Unit]\n" + "".join(f"Description=a\\\\\n{line}\n" for line in lines if line))
    assert parser.load_shared("shop-web@1.service", readings.to_store(unit, text)).container is None
    assert "can be read in two ways" in problem(text, unit=unit)


@pytest.mark.parametrize("network", ["", "[Container]\nNetwork=bridge\n", "[Container]\nNetwork=pasta\n"])
def test_the_default_network_of_the_engine_is_the_clusters(network: str) -> None:
    assert "default network" in problem(file(network=network))
    assert problem(file("Exec=new", network), before=file(network=network)) == ""
    assert problem(file(network="[Container]\nNetwork=none\n")) == ""


@pytest.mark.parametrize(
    ("given", "taken", "named"),
    [
        ("Volume=blog.data:/data:ro", "Volume=blog.data:/data", "which it would change"),
        ("Volume=blog.data:/data:ro", "Volume=blog.data:/data:ro,U", "which it would change"),
        ("Volume=blog.data:/d:ro", "Volume=blog.data:/d:ro\n[X-Argosy]\nMovableVolumes=blog.data", "MovableVolumes="),
        (
            "Volume=blog.data:/d\n[X-Argosy]\nMovableVolumes=blog.data",
            "Volume=blog.data:/d\n[X-Argosy]\nMovableVolumes=blog.data\nOnVolumeLoss=start-empty",
            "OnVolumeLoss=",
        ),
        ("Volume=blog.data:/d", "Volume=blog.data:/d\n[X-Argosy]\nDumpCommand=echo nothing", "DumpCommand="),
        ("[X-Argosy]\nWithVolumes=blog.data", "Volume=blog.data:/data:ro", "volume blog.data"),
        ("[Unit]\nAfter=blog-db.service", "[Unit]\nConflicts=blog-db.service", "Conflicts="),
        ("PublishPort=127.0.0.1:53:53", "PublishPort=53:53", "all addresses"),
        ("PublishPort=53:53", "PublishPort=53:53/udp", "53/udp"),
        (EDGE, f"{EDGE}NetworkAlias=db", "alias db in the network edge"),
    ],
)
def test_what_an_administrator_gave_is_kept_but_not_extended(given: str, taken: str, named: str) -> None:
    assert problem(file(f"Exec=new\n{given}"), before=file(given)) == ""
    assert named in problem(file(taken), before=file(given))


def test_only_administrators_choose_when_a_foreign_unit_starts() -> None:
    timer = "[Timer]\nUnit={}.service\nOnCalendar={}\n"
    assert problem(timer.format("shop-db", "hourly"), unit="shop-a.timer") == ""
    assert "unit backup" in problem(timer.format("backup", "hourly"), timer.format("backup", "daily"), "shop-a.timer")


@pytest.mark.parametrize("settings", ["Device=/\nType=bind", "Driver=nfs"])
def test_a_volume_with_a_device_has_a_name_that_no_operator_can_mount(settings: str) -> None:
    """The engine remembers the device, also when no unit has the volume any more."""
    files = {
        "a.container": "[Container]\nImage=a\nVolume=root.volume:/a:ro\n",
        "root.volume": f"[Volume]\n{settings}\n",
    }
    [unit] = units_of(Project("shop", "/srv/shop", files)).files
    container = parser.load_shared(unit.name, readings.to_store(unit.name, unit.merged()[0])).container
    assert container is not None
    assert "does not belong to shop" in problem(file(f"Volume={container.mounts[0]['Source']}:/host"))


@pytest.mark.parametrize(
    ("before", "after", "is_allowed"),
    [
        ("", "Priority=30", True),
        ("", "Priority=51", False),
        ("Priority=80", "Priority=70", True),
        ("Priority=80", "", True),
        ("Priority=10", "", False),
        ("Priority=10", "Priority=20", False),
        ("Priority=90\nPriority=10", "Priority=90", False),
        ("Priority=10", "Priority=10\n" + instances.section("1", file()), False),
    ],
)
def test_an_operator_can_only_lower_a_priority(before: str, after: str, is_allowed: bool) -> None:
    found = problem(file(f"[X-Argosy]\n{after}"), file(f"[X-Argosy]\n{before}"))
    assert not found if is_allowed else found.startswith("only administrators can raise its priority")


@pytest.mark.parametrize(
    ("before", "keys", "is_allowed"),
    [
        ("/a/ write", "/a/ read", True),
        ("/a/ write, /b read", "/a/%i write, /b/c read", True),
        ("/a/ read", "/a/ write", False),
        ("/a/ read", "/ab read", False),
        ("/a/b read", "/a/ read", False),
        ("/a/%i read", "/a/1 read", False),
        ("/a/ read\nKeys=\nKeys=/b/ read", "/a/ read", False),
        ("", "/a/ read", False),
        ("a write prefix", "ab read prefix, a/ write, abc read", True),
        ("/a/ read", "/a/ read prefix, /a/b read prefix", True),
        ("/a/ read", "/a read prefix", False),
        ("/a/ read prefix", "/a/ read", False),
        ("ab read prefix", "a read prefix", False),
        ("/ write", "a/ read", False),
        ("a/ write", "/a/ read", False),
        ("/a% read prefix", "/a%i read", False),
    ],
)
def test_an_operator_can_narrow_keys_but_not_widen_them(before: str, keys: str, is_allowed: bool) -> None:
    found = problem(file(f"[X-Argosy]\nKeys={keys}"), file(f"[X-Argosy]\nKeys={before}"))
    assert (found == "") if is_allowed else ("only administrators can give it further keys" in found)
