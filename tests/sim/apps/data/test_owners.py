"""Writable folders and files get their service's user, but no existing volume changes, and no unit restarts for it."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.cli.apps.deployed import read_deployed
from argosy.cli.session import ClientSession
from argosy_core.rules.images.port import Account
from argosy_core.rules.unitfile import parser

from ..stories.desk import Desk, open_desk

MOUNTS = ["./uploads:/uploads", "./settings.json:/settings.json"]


@pytest.fixture
def desk(tmp_path: Path) -> Iterator[Desk]:
    """The images have ``USER node``."""
    with open_desk(tmp_path) as made:
        (made.folder / "uploads").mkdir()
        (made.folder / "settings.json").write_text("{}")
        made.site.engines["m1"].accounts |= {"": Account(4000, 4001), "www": Account(4033, 4033)}
        write(made, web={})
        yield made


def write(desk: Desk, **services: dict[str, object]) -> None:
    common = {"image": "r.test/app:1", "volumes": MOUNTS, "deploy": {"update_config": {"monitor": "1s"}}}
    project = {"services": {name: common | keys for name, keys in services.items()}}
    (desk.folder / "compose.yaml").write_text(json.dumps(project))


def owners(service: str = "web") -> tuple[int, int]:
    """The owners of the volume and of the file in the live release."""
    unit = f"shop-{service}.service"
    spec = parser.load_shared(unit, read_deployed(ClientSession(), "shop").texts[unit])
    [file] = (file for file in spec.files if file.target == "/settings.json")
    return spec.container.volume_files["shop.uploads-dir"].uid, file.uid


def deploy_as_0_10(desk: Desk) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("argosy.cli.apps.deploying.loading.machine_versions", lambda _: {"m1": "0.10.0"})
        desk.run("app deploy .")
    assert owners() == (-1, 0)


def test_all_units_name_the_writer_as_the_owner_of_the_volume_and_keep_that(desk: Desk) -> None:
    write(desk, web={}, reader={"user": "33:33", "volumes": [f"{mount}:ro" for mount in MOUNTS]})
    assert "unable" not in desk.run("app deploy .")
    assert (owners(), owners("reader")) == ((4000, 4000), (4000, 0))
    desk.site.engines["m1"].accounts[""] = None
    assert "nothing to change" in desk.run("app plan .")


def test_an_upgrade_restarts_nothing_and_a_file_gets_its_owner_with_the_next_restart(desk: Desk) -> None:
    deploy_as_0_10(desk)
    plan = desk.run("app plan .")
    assert "nothing to change" in plan
    assert "4000 may be unable to write to ./settings.json; it gets its owner with your next edit" in plan
    (desk.folder / "settings.json").write_text("[]")
    (option,) = re.findall(r"'(--accept \S+)'", desk.run("app plan .", status=1))
    assert "unable" not in desk.run(f"app deploy . {option}")
    assert owners() == (-1, 4000)


def test_a_writer_that_would_keep_running_is_not_restarted_for_another(desk: Desk) -> None:
    write(desk, web={}, worker={})
    deploy_as_0_10(desk)
    write(desk, web={"image": "r.test/app:2"}, worker={})
    desk.run("app deploy .")
    assert owners() == owners("worker") == (-1, 0)


def test_the_volume_of_a_removed_application_keeps_its_owner(desk: Desk) -> None:
    deploy_as_0_10(desk)
    desk.run("app remove shop")
    assert "'argosy app exec --user 0 shop web -- chown -R 4000 /uploads'" in desk.run("app deploy .")
    assert owners() == (-1, 4000)


def test_an_operator_changes_no_owner_in_an_unconfined_service_and_is_not_locked_out(desk: Desk) -> None:
    write(desk, web={"cap_add": ["NET_ADMIN"]})
    deploy_as_0_10(desk)
    write(desk, web={"cap_add": ["NET_ADMIN"], "image": "r.test/app:2"})
    with desk.site.as_operator():
        assert "if an administrator deploys that" in desk.run("app deploy .")
    assert owners() == (-1, 0)


def test_an_operator_gives_a_confined_service_its_owners(desk: Desk) -> None:
    write(desk, web={"volumes": []})
    desk.run("app deploy .")
    write(desk, web={"user": "www"})
    with desk.site.as_operator():
        desk.run("app deploy .")
    assert owners() == (4033, 4033)


def test_two_writers_of_different_users_get_a_warning_with_the_remedy(desk: Desk) -> None:
    write(desk, web={}, worker={"user": "www"})
    said = desk.run("app deploy .")
    for path in ("./uploads", "./settings.json"):
        assert f"web: the user 4000 may be unable to write to {path}; give it the same 'user' as worker" in said
    assert owners() == (-1, 0)


def test_a_user_that_the_image_does_not_tell_gets_a_warning_and_root_gets_none(desk: Desk) -> None:
    write(desk, web={"user": "absent"})
    assert "its user was not found in its image" in desk.run("app plan .", 1)
    write(desk, web={"user": "root"})
    assert "unable" not in desk.run("app deploy .")
    assert owners() == (-1, 0)


def test_a_service_that_changes_to_the_user_of_its_variable_gets_its_mounts(desk: Desk) -> None:
    write(desk, web={"user": "root", "environment": {"PUID": "4500"}})
    desk.run("app deploy .")
    assert owners() == (4500, 4500)


@pytest.mark.parametrize("has_account", [True, False])
def test_a_folder_stays_with_the_user_to_which_a_root_writer_may_change(desk: Desk, has_account: bool) -> None:
    (desk.folder / "uploads/.gitkeep").touch()
    if not os.geteuid():
        for path in (desk.folder, *desk.folder.rglob("*")):
            os.chown(path, 1000, 1000)
    uid = desk.folder.stat().st_uid
    desk.site.engines["m1"].accounts |= {"": Account(0, 0), str(uid): Account(uid, uid if has_account else 0)}
    write(desk, web={}, proxy={"user": "4101:4101"})
    plan = desk.run("app plan .", 1)
    assert ("./uploads belongs to the user 4101" in plan) != has_account
    assert ("proxy: the user 4101 may be unable to write to ./uploads" in plan) == has_account


def test_a_reader_that_begins_to_write_gets_a_warning(desk: Desk) -> None:
    write(desk, web={}, worker={"user": "www", "volumes": ["./uploads:/uploads:ro"]})
    desk.run("app deploy .")
    write(desk, web={}, worker={"user": "www", "volumes": ["./uploads:/uploads"]})
    assert "worker: the user 4033 may be unable to write to ./uploads, whose volume" in desk.run("app plan .", 1)


@pytest.mark.parametrize(
    "keys",
    [
        {"scale": 2},
        {"deploy": {"mode": "global"}},
        {"x-argosy": {"schedule": "0 3 * * *"}},
        {"network_mode": "service:other"},
    ],
    ids=lambda keys: next(iter(keys)),
)
def test_each_kind_of_service_gets_its_owners_whatever_its_paths_are_called(
    desk: Desk, keys: dict[str, object]
) -> None:
    (desk.folder / "50% of $a, b").mkdir()
    (desk.folder / "50% of $a, b.ini").write_text("x")
    mounts = ["./50% of $$a, b:/50% of $$a", "./50% of $$a, b.ini:/50% of $$a.ini"]
    write(desk, Web_1={"volumes": mounts} | keys, other={"volumes": []})
    plan = desk.run("app plan .", 1)
    assert plan.count("belongs to the user 4000") == 2 and "unable" not in plan


def test_the_plan_names_an_owner_that_comes_from_the_compose_file(desk: Desk) -> None:
    write(desk, web={"user": "33:34"})
    assert "./uploads belongs to the user 33 in the containers" in desk.run("app plan .", 1)


@pytest.mark.parametrize(
    ("other", "before", "after"),
    [
        ({"user": "33"}, "33:34", "33"),
        ({"user": "root"}, "root", "33"),
        ({"user": "root", "volumes": ["./uploads:/uploads:ro"]}, "33", "35"),
        ({"user": "root", "volumes": ["./uploads:/uploads:ro"]}, "www", "root"),
    ],
    ids=["group", "first-owner", "reader", "reader-by-name"],
)
def test_another_user_of_one_service_restarts_no_other_that_shares_its_folder(
    desk: Desk, other: dict[str, object], before: str, after: str
) -> None:
    folder: dict[str, object] = {"volumes": ["./uploads:/uploads"]}
    write(desk, api=folder | {"user": before}, web=folder | other)
    desk.run("app deploy .")
    live = read_deployed(ClientSession(), "shop").texts["shop-web.service"]
    write(desk, api=folder | {"user": after}, web=folder | other)
    desk.run("app deploy .")
    assert read_deployed(ClientSession(), "shop").texts["shop-web.service"] == live
    assert "nothing to change" in desk.run("app plan .")
