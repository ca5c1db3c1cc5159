"""A second copy of a project never writes to the first one's data unnoticed."""

from __future__ import annotations

import json

import pytest

from .test_data import IMAGE, pinned
from .test_host_paths import MOUNT, PATH, Site, shop

__all__ = ["shop"]
STAGING = "--name=staging"
DATABASE = "rows:/var/lib/mysql"


@pytest.mark.parametrize("is_replicated", [False, True])
def test_a_second_database_needs_the_override_once_and_is_reported_until_it_leaves(shop: Site, is_replicated: bool):
    if is_replicated:
        shop.stage.enable()
    shop.write(db=DATABASE)
    shop.deploy()
    shop.write({"rows": {"name": "shop.rows"}}, db=DATABASE)
    assert "'app deploy' stops without --allow-shared-data" in shop.run(1, "plan", STAGING)
    assert "server on shop.rows, beside shop-db.service of the application shop" in shop.run(1, "deploy", STAGING)
    shop.deploy(STAGING, "--allow-shared-data")
    assert "shared-database/staging" in shop.problems()
    shop.write({"rows": {"name": "shop.rows"}}, db=DATABASE, web="")
    assert "warning: staging-db.service is a second database server" in shop.deploy(STAGING)
    shop.write(db=DATABASE)
    assert "name: shop.rows" not in shop.deploy(STAGING)
    assert "shared-database/staging" not in shop.problems()


def test_a_path_is_shared_only_on_one_machine_and_a_stopped_database_may_be_taken_over(shop: Site):
    mount = f"{PATH}:/var/lib/mysql"
    shop.write(db=mount)
    shop.deploy()
    assert f"second database server on {PATH}" in shop.run(1, "deploy", STAGING)
    shop.write(web=f"{PATH}:/files")
    assert f"writes to {PATH}, and so does shop-db.service of the application shop" in shop.run(1, "plan", STAGING)
    shop.write(web=f"{PATH}:/files:ro")
    assert "of the application shop" not in shop.run(1, "plan", STAGING)
    shop.write(db=pinned("m3", mount))
    assert "of the application shop" not in shop.deploy("--name=other", "--adopt-from=m3")
    shop.shell.ok("app", "stop", "shop")
    shop.write(db=mount)
    assert "beside the stopped shop-db.service" in shop.deploy(STAGING, "--adopt-from=m2")


def test_no_advice_leads_to_a_volume_in_use(shop: Site):
    shop.write(db=MOUNT)
    shop.deploy(f"--adopt-path={PATH}")
    refusal = shop.run(1, "deploy", STAGING, f"--adopt-path={PATH}")
    assert "belongs to the application shop" in refusal and "name: " not in refusal and "app remove" not in refusal
    assert "--name shop" not in refusal.splitlines()[-1]  # The warning about a second name comes before the refusal.


def test_joining_the_internal_network_of_another_application_gets_a_warning(shop: Site):
    def write(network: dict[str, object]) -> None:
        services = {"web": {"image": IMAGE, "deploy": {"replicas": 0}}}  # These machines have no private network.
        (shop.folder / "compose.yaml").write_text(json.dumps({"services": services, "networks": {"default": network}}))

    shop.folder.mkdir()
    write({"internal": True})
    shop.deploy()
    write({"name": "shop_default", "external": True})
    assert "warning: the network shop_default is internal only for shop" in shop.run(1, "plan", STAGING)
    write({"name": "shop_default", "internal": True})
    assert "internal only" not in shop.run(1, "plan", STAGING)
