"""Advice works, states are not overstated, and data is not deleted without a word."""

from __future__ import annotations

import json

import pytest

from ..journeys.project import FILES, HOST_PATH, image_of
from .owner import ADOPT


def test_the_advice_of_a_first_release_restores_the_adopted_data(owner):
    said = owner.deploy(ADOPT)
    assert "app rollback" not in said
    assert "--before 1 chooses" not in owner.run("app rollback shop --data --before 1", status=1)
    owner.write("later")
    owner.follow(said, "volume restore")
    owner.site.world.run(10)
    assert owner.site.containers.read("shop")[FILES] == b"original"


@pytest.mark.parametrize("stopped", ["", "extra"])
def test_converting_a_path_starts_no_stopped_service(owner, stopped):
    owner.deploy()
    owner.run(f"app stop shop {stopped}")
    running = owner.services()
    owner.run(f"volume replicate {HOST_PATH}")
    owner.site.world.run(15)
    assert owner.services() == running
    assert owner.site.ask("app.status", {"name": "shop"})["release"] == 2
    owner.run("app start shop")
    assert owner.site.containers.read("shop")[FILES] == b"original"
    assert len(owner.site.containers.migrations) == 1


def test_the_status_names_what_a_window_leaves_open(owner):
    web = {"image": image_of(0), "ports": ["80:80", "443:443", "2222:22", "127.0.0.1:9000:9000"]}
    (owner.folder / "compose.yaml").write_text(json.dumps({"services": {"web": web}}))
    owner.run("app deploy . --name shop --route web=shop.test")
    owner.run("app maintenance on shop")
    assert "Visitors still reach tls:shop.test, the published port 2222:22\n" in owner.run("app status shop")


def test_in_a_terminal_a_countdown_precedes_the_deletion_of_volumes(owner, monkeypatch):
    def press_ctrl_c(_: float) -> None:
        raise KeyboardInterrupt

    owner.deploy()
    backup = owner.back_up()
    monkeypatch.setattr("argosy.cli.output.show.is_for_person", lambda: True)
    with monkeypatch.context() as patch:
        patch.setattr("argosy.cli.output.countdown.time.sleep", press_ctrl_c)
        said = owner.run("app remove shop --volumes", status=130)
    assert "cluster of m1" in said and f"shop.rows: last backup {backup}" in said and "nothing was removed" in said
    assert owner.services()
    said = owner.run("app remove shop --volumes")
    assert said.count("deleting in") == 5 and "deleted volumes:" in said


@pytest.mark.parametrize("options", ["", "--yes"])
def test_a_pipe_and_yes_have_no_countdown(owner, monkeypatch, options):
    owner.run("app deploy shop2")
    monkeypatch.setattr("argosy.cli.output.show.is_for_person", lambda: bool(options))
    assert owner.run(f"app remove shop2 --volumes {options}") == "shop2 is removed\ndeleted volumes: shop2.rows\n"
