"""An external network that is named after another project, and what the plan tells the author of a VPN client."""

from __future__ import annotations

import json

from .test_reaching import IMAGE, Cluster, shop

__all__ = ["shop"]


def write(shop: Cluster, network: str = "shared_db_default", **keys: object) -> None:
    web = {"image": IMAGE, "networks": ["default", "database"] if network else ["default"]} | keys
    networks = {"database": {"external": True, "name": network}} if network else {}
    (shop.folder / "compose.yaml").write_text(json.dumps({"services": {"web": web}, "networks": networks}))


def deploy_database(shop: Cluster) -> None:
    (folder := shop.folder.with_name("shared_db")).mkdir()
    (folder / "compose.yaml").write_text(json.dumps({"services": {"pg": {"image": IMAGE}}}))
    shop.yard.ok("app", "deploy", folder)


def networks(shop: Cluster) -> set[str]:
    lines = shop.yard.ok("unit", "cat", "shop-web").splitlines()
    return {line.removeprefix("NetworkName=") for line in lines if line.startswith("NetworkName=")}


def test_only_an_administrators_deployment_joins_the_network_of_another_project(shop):
    write(shop)
    assert "does not lead to the services of shared_db; deploy that project first" in shop.run(0, "deploy")
    deploy_database(shop)

    shop.yard.act_as(role="operator", applications=["shop", "shared-db"])
    assert "nothing to change" in shop.run(0, "deploy")
    assert networks(shop) == {"shop.default", "shared_db_default"}

    shop.yard.act_as(role="administrator")
    assert "is a network of the application shared-db" in shop.run(0, "deploy")
    assert networks(shop) == {"shop.default", "shared_db_default", "shared-db.default"}

    shop.yard.act_as(role="operator", applications=["shop"])
    write(shop, environment={"VERSION": "2"})
    shop.run(0, "deploy")
    assert "shared-db.default" in networks(shop)

    write(shop, network="")
    shop.run(0, "deploy")
    assert networks(shop) == {"shop.default"}


def test_an_operator_cannot_join_it_in_a_first_deployment(shop):
    deploy_database(shop)
    write(shop)
    for applications in (["shop"], ["shop", "shared-db"]):
        shop.yard.act_as(role="operator", applications=applications)
        assert "administrator" in shop.run(1, "deploy")
    assert [row["app"] for row in shop.yard.ask("app.list", {})] == ["shared-db"]


def test_the_plan_names_the_ranges_for_the_firewall_of_a_vpn_client(shop):
    shop.write(vpn={"cap_add": ["NET_ADMIN"]}, torrent={"network_mode": "service:vpn"}, indexer={})
    assert "shop-vpn.service: a VPN client's firewall must allow 10." in shop.run(1, "plan")
