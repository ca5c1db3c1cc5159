"""The cluster passes an instance's host name from one machine to the next, and shows what a signal has ended."""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.container.host_names import Naming
from kernel.ports.findings import NamedContainer

from ..ports.volumes import SimVolumes
from .data.test_host_paths import MOUNT, PATH, Site, shop

__all__ = ["shop"]
NAME = "0123456789ab"
OTHER = "ba9876543210"


def shim_of(shop: Site, service: str):
    return shop.stage.machine(shop.machines()[service]).place.shims[f"shop-{service}.service"]


def test_a_name_that_a_machine_has_found_outlives_that_machine(shop: Site) -> None:
    shop.write(web="")
    shop.deploy()
    shim = shim_of(shop, "web")
    process = shim.main
    shim.naming = Naming(NAME, OTHER)
    shim.lose_link(0.1)
    shop.stage.world.run(2)
    assert f'hostname: "{OTHER}"' in shop.problems()["volume-left/shop-web.service"]["remedy"]
    assert shim.main is process
    shim.workloads.machine.crash(power=True)
    shop.stage.wait(lambda: "web" in shop.machines(), 90)
    assert shim_of(shop, "web").naming.name == NAME


def test_a_migrated_service_keeps_its_name_when_it_is_renamed(shop: Site) -> None:
    named = (
        NamedContainer("shop", "db", "1", OTHER),
        NamedContainer("folder", "db", "1", NAME, sources=(PATH,)),
        NamedContainer("blog", "web", "1", OTHER),
    )
    search = SimVolumes.search
    shop.patch.setattr(SimVolumes, "search", lambda *arguments: replace(search(*arguments), named=named))
    shop.write(db=MOUNT, web="")
    shop.deploy()
    assert shim_of(shop, "db").naming.name == NAME
    assert shim_of(shop, "web").naming.name not in ("", NAME, OTHER)
    shop.write(store=MOUNT, web="")
    shop.deploy()
    assert shim_of(shop, "store").naming.name == NAME


def test_a_new_service_does_not_get_the_name_that_a_renamed_one_has_taken_along(shop: Site) -> None:
    shop.write(worker=MOUNT)
    shop.deploy()
    first_name = shim_of(shop, "worker").naming.name
    shop.write(thumbnails=MOUNT)
    shop.deploy()
    shop.write(thumbnails=MOUNT, worker="")
    shop.deploy()
    assert shim_of(shop, "thumbnails").naming.name == first_name
    assert shim_of(shop, "worker").naming.name not in ("", first_name)


def test_a_server_that_a_signal_has_ended_is_not_healthy(shop: Site) -> None:
    shop.write(web={"restart": "no"})
    shop.deploy()
    shim_of(shop, "web").end(15)
    shop.stage.world.run(2)
    status = shop.shell.ask("app.status", {"name": "shop"})
    assert (status["state"], status["healthy"]) == ("stopped", 0)
