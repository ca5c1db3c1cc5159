"""A port that ``--close-port`` has closed stays closed, until somebody opens it."""

from __future__ import annotations

import json

import pytest

from ..journeys.project import DATABASE, DATABASE_PORT
from .owner import Owner

CLOSE = "--close-port db=5432"


def deploy(owner: Owner, options: str = "", name: str = "db", publishes: bool = True) -> str:
    service = {
        "image": DATABASE,
        "restart": "always",
        "ports": ["0.0.0.0:5432:5432"] if publishes else [],
        "environment": {"STEP": str(owner.site.world.steps)},
        "deploy": {"update_config": {"monitor": "1s"}},
    }
    (owner.folder / "shop").mkdir(exist_ok=True)
    (owner.folder / "shop/compose.yaml").write_text(json.dumps({"services": {name: service}}))
    return owner.run(f"app deploy shop --name shop {options}")


def is_open(owner: Owner) -> bool:
    assert owner.services()
    return owner.site.answers_on(DATABASE_PORT) or "tcp:5432" in owner.run("app routes shop")


def test_it_outlasts_a_rollback_and_a_deployment(owner):
    deploy(owner)
    assert is_open(owner)
    deploy(owner, CLOSE)
    assert "5432:5432 stays closed" in owner.run("app rollback shop") and not is_open(owner)
    deploy(owner)
    assert not is_open(owner) and "db=5432" in owner.run("cluster export")


def test_a_restore_keeps_the_port_as_it_is_now(owner):
    deploy(owner)
    while_open = owner.back_up()
    deploy(owner, CLOSE)
    while_closed = owner.back_up()
    owner.run(f"app restore shop --snapshot {while_open}")
    assert not is_open(owner)
    deploy(owner, "--no-close-port db=5432/tcp")
    owner.run(f"app restore shop --snapshot {while_closed}")
    assert is_open(owner)


def test_a_rollback_brings_back_no_tcp_route_to_it_without_consent(owner):
    deploy(owner, "--route db=tcp:5432")
    deploy(owner, f"--no-route tcp:5432 {CLOSE}")
    assert "the route tcp:5432 is left out" in owner.run("app rollback shop") and not is_open(owner)
    owner.run("app rollback shop --to 1 --old-routes")
    assert is_open(owner)


def test_it_outlasts_edits_of_the_file_and_a_removal(owner):
    deploy(owner, name="first")
    deploy(owner, CLOSE)
    deploy(owner, publishes=False)
    assert "there is no service db" in deploy(owner, name="renamed") and not is_open(owner)
    owner.run("app rollback shop --to 1")
    assert not is_open(owner)
    owner.run("app remove shop")
    deploy(owner, name="last")
    assert not is_open(owner)
    deploy(owner, "--no-close-port db=5432", name="last")
    assert is_open(owner)


@pytest.mark.parametrize("newer_backup", ["application", "cluster"])
def test_it_outlasts_a_rebuild_if_either_backup_has_it(owner, newer_backup):
    deploy(owner)
    owner.back_up()
    owner.back_up_cluster()
    deploy(owner, CLOSE)
    {"application": owner.back_up, "cluster": owner.back_up_cluster}[newer_backup]()
    owner.lose_cluster()
    assert "pending" not in owner.rebuild() and not is_open(owner)
    deploy(owner)
    assert not is_open(owner)
