"""A machine whose first subnet is full takes further ones.  All but two addresses of each kind are reserved here."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ...previous import install_previous, version_of
from ...test_tidy import ROOT
from ...waiting import wait_until
from .site import ENGINE, ENGINES, Site, missing, running_site
from .test_container_networks import get, is_blocked, server

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

RESERVING = """\
from argosy_core.rules.network import attachments

usable = attachments._usable
attachments._usable = lambda *given: tuple(one for one in usable(*given) if int(one.rpartition(".")[2]) < 6)
"""
SHOP = "Network=shop.network"
BLOG = "Network=blog.network"
FIRST = {
    "shop-near": server("shop-near", "h2", SHOP, "ContainerName=near", "PublishPort=8081:80"),
    "blog-near": server("blog-near", "h2", BLOG),
    "shop-remote": server("shop-remote", "h1", SHOP, "ContainerName=remote"),
    "blog-remote": server("blog-remote", "h1", BLOG),
}
FURTHER = {
    "shop-far": server("shop-far", "h2", SHOP, "ContainerName=far", "PublishPort=8082:80", "[X-Argosy]", "Service=far"),
    "blog-far": server("blog-far", "h2", BLOG),
    "shop-sealed": server("shop-sealed", "h2", SHOP, "Sealed=yes"),
}


@contextmanager
def full_site(folder: Path, monkeypatch: pytest.MonkeyPatch, engine: str) -> Iterator[Site]:
    """Yield two machines whose first subnets are full."""
    (folder / "reserving").mkdir()
    (folder / "reserving" / "sitecustomize.py").write_text(RESERVING)
    monkeypatch.setenv("PYTHONPATH", f"{folder / 'reserving'}{os.pathsep}{ROOT}")
    with running_site(folder, engine=engine) as site:
        site.ok("network", "enable")
        networks = dict.fromkeys(("shop.network", "blog.network"), "[Network]\n")
        site.submit(networks | {f"{name}.container": text for name, text in (FIRST | FURTHER).items()})
        site.ok("unit", "start", *FIRST)
        yield site


def further_subnets(site: Site) -> list[int]:
    return [len(row["further_subnets"]) for row in site.json("network", "status")]


def check_traffic(site: Site) -> None:
    far = site.address_of("shop-far")
    for source in ("shop-near", "shop-remote"):
        assert get(site, source, "far") == f"shop-far {site.address_of(source)}"
    assert get(site, "shop-sealed", "far").startswith("shop-far")
    for name in ("near", "remote"):
        assert get(site, "shop-far", name) == f"shop-{name} {far}"
    for source in ("blog-near", "blog-far", "blog-remote"):
        assert is_blocked(site, source, far), source
    for machine in (1, 2):  # as an ingress does
        assert site[machine].ok("curl", "-sS", f"http://{far}/").startswith("shop-far")


@pytest.mark.parametrize("engine", ENGINES)
def test_only_its_own_application_reaches_a_container_of_a_further_subnet(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, engine: str
) -> None:
    with full_site(tmp_path, monkeypatch, engine) as site:
        before = {unit: site.container(unit)[1] for unit in FIRST}
        assert further_subnets(site) == [0, 0]
        for unit in FURTHER:
            site.ok("unit", "start", unit)
        assert further_subnets(site) == [0, 2]
        check_traffic(site)
        assert site.inside("blog-far", "probe", "lookup", "near").returncode != 0
        assert is_blocked(site, "blog-far", site.address_of("shop-near"))
        assert get(site, "shop-far", "far.internal").startswith("shop-far")

        machine = site[2].address
        assert site.client.ok("curl", "-sS", f"http://{machine}:8082/").startswith("shop-far")
        assert get(site, "blog-far", machine, 8081).startswith("shop-near")
        assert get(site, "blog-near", machine, 8082).startswith("shop-far")
        assert get(site, "blog-far", machine, 8082).startswith("shop-far")
        assert get(site, "blog-remote", machine, 8082).startswith("shop-far")
        assert is_blocked(site, "shop-sealed", machine, 8081)
        assert site.inside("blog-far", "ping", "-c", "1", site.client.address).returncode == 0

        for mode in ("vxlan", "routes"):
            site.ok("network", "enable", "--mode", mode)
            check_traffic(site)
        site.ok("network", "check")
        assert before == {unit: site.container(unit)[1] for unit in FIRST}
        assert "restored what something else had changed" not in (tmp_path / "h2.log").read_text()


def change_version(site: Site, number: int, source: Path | None) -> None:
    """Restart a host with the previous release in ``source``, or with this version."""
    site.kill(number)
    with pytest.MonkeyPatch.context() as patch:
        if source:
            patch.setenv("PYTHONPATH", str(source))
        site.start(number)

    def is_back() -> bool:
        row = site.json("machine", "list")[number - 1]
        return row["state"] == "ready" and row["version"] == version_of(source or ROOT)

    wait_until(f"h{number} has changed its version", is_back)


def test_further_subnets_work_and_are_added_after_a_downgrade(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with full_site(tmp_path, monkeypatch, ENGINE) as site:
        before = {unit: site.container(unit)[1] for unit in FIRST}
        site.ok("unit", "start", "shop-far")
        assert get(site, "shop-remote", "far").startswith("shop-far")

        change_version(site, 2, install_previous(tmp_path / "previous"))
        assert get(site, "shop-remote", "far").startswith("shop-far")
        site.ok("unit", "restart", "shop-far")
        assert get(site, "shop-remote", "far").startswith("shop-far")
        assert [row["state"] for row in site.json("network", "status")] == ["ready", "ready"]

        late = server("late", "h1", SHOP)
        site.submit({"late.container": late})
        site.ok("unit", "start", "late")
        assert further_subnets(site) == [1, 1]
        change_version(site, 2, None)
        assert get(site, "shop-near", site.address_of("late")).startswith("late")
        assert further_subnets(site) == [1, 1]
        assert before == {unit: site.container(unit)[1] for unit in FIRST}


def test_running_containers_return_to_a_bridge_that_was_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with full_site(tmp_path, monkeypatch, ENGINE) as site:
        site.ok("unit", "start", "shop-far")
        before = site.container("shop-far")
        (bridge,) = (word for word in site[2].ok("ip", "-brief", "link").split() if word.startswith("argosy-wg-br"))
        site[2].ok("ip", "link", "delete", bridge)
        assert get(site, "shop-remote", "far").startswith("shop-far")
        assert get(site, "shop-far", "far.internal").startswith("shop-far")
        far = site.address_of("shop-far")
        wait_until("its port is bound", lambda: far in site[2].ok("nft", "list set bridge argosy-ports senders"))

        site[2].ok("ip", "link", "delete", "argosy0")
        assert get(site, "shop-far", "near").startswith("shop-near")
        assert site.container("shop-far") == before
