"""What awaits the owner of a single server on the day when a backup is needed."""

from __future__ import annotations

import json
import re
from contextlib import ExitStack
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.volume_worker import VolumeWorker
from argosy_core.rules.backups.jobs import Unsafe
from argosy_core.rules.backups.kept_images import BACKUP_IMAGES, KeptImages
from argosy_core.rules.records import key_of

from . import project
from .backups import ADDRESS, BackupServices
from .site import Setting, Site, open_site


def deploy(site: Site, folder: Path, version: int = 0) -> None:
    site.publish(project.image_of(version))
    server = {**project.SERVER, "healthcheck": project.CHECK}
    services = {
        "db": {**server, "image": project.DATABASE, "volumes": [f"rows:{project.ROWS}"]},
        "web": {**server, "image": project.image_of(version)},
    }
    (folder / "blog").mkdir(exist_ok=True)
    (folder / "blog/compose.yaml").write_text(json.dumps({"services": services, "volumes": {"rows": {}}}))
    site.ok("app", "deploy", "blog", cwd=folder)


def new_server(stack: ExitStack, folder: Path, lost: Site | None = None) -> Site:
    site = stack.enter_context(open_site(folder, Setting(8), lost))
    site.publish(project.DATABASE)
    site.ask("secret.set", {"name": "restic-password", "value": b"made-up"})
    deploy(site, folder)
    return site


def test_the_first_backup_of_a_new_cluster_does_not_pass_for_the_lost_data(tmp_path: Path) -> None:
    with ExitStack() as stack:
        old = new_server(stack, tmp_path)
        old.containers.write("blog", "posts")
        old.ok("app", "backup", "blog", ADDRESS, "--every", "daily")
    with ExitStack() as stack:
        new = new_server(stack, tmp_path, old)
        said = new.run("app", "backup", "blog", ADDRESS, "--every", "daily").output
        (command,) = re.findall(r"'argosy (app restore blog --snapshot \w+)' brings it back", said)
        refused = new.run("app", "restore", "blog")
        assert refused.exit_code == 1 and f"--snapshot {command.split()[-1]} restores" in refused.output
        new.ok(*command.split())
        assert new.run("app", "restore", "blog").exit_code == 1  # The latest is still the empty one.
        assert "brings it back" not in new.run("app", "backup", "blog").output
        new.ok("app", "restore", "blog")
        assert b"posts" in new.fleet.data["m1"]["blog.rows"]


def test_a_backup_records_its_images_and_is_repeated_once_others_have_given_way(tmp_path: Path, monkeypatch) -> None:
    is_full = True
    add = BackupServices._add

    def add_unsafely(services: BackupServices, volume: str, options: list[str], data: bytes) -> None:
        add(services, volume, options, data)
        if is_full and volume == "blog.rows":
            services.saved[-1] = replace(services.saved[-1][0], unsafe=Unsafe.NO_ROOM.reason), data

    async def make_room(*_: object) -> bool:
        nonlocal is_full
        is_full = False
        return True

    monkeypatch.setattr(BackupServices, "_add", add_unsafely)
    monkeypatch.setattr(VolumeWorker, "_make_room", make_room)
    with ExitStack() as stack:
        site = new_server(stack, tmp_path)
        site.ok("app", "backup", "blog", ADDRESS)
        assert json.loads(site.ok("app", "backups", "blog", "--json"))[-1]["safe"]
        record = site.fleet.leader().host.raft.view.store.live[key_of(BACKUP_IMAGES, "blog")]
        assert len(KeptImages.load(record.value).entries) == 2


def lost_server(folder: Path) -> Site:
    with ExitStack() as stack:
        old = new_server(stack, folder)
        old.containers.write("blog", "posts")
        old.ok("app", "backup", "blog", ADDRESS)
    return old


def test_the_restore_of_a_volume_does_not_take_the_empty_backup_either(tmp_path: Path) -> None:
    old = lost_server(tmp_path)
    with ExitStack() as stack:
        new = new_server(stack, tmp_path, old)
        new.ok("app", "backup", "blog", ADDRESS)
        refused = new.run("volume", "restore", "blog.rows", ADDRESS)
        assert refused.exit_code == 1
        new.ok("volume", "restore", "blog.rows", ADDRESS, *re.findall(r"--snapshot \w+", refused.output)[0].split())
        assert b"posts" in new.fleet.data["m1"]["blog.rows"]


@pytest.mark.parametrize("command", ["app restore blog {} --data-only", "volume restore blog.rows {}"])
def test_data_that_was_restored_without_a_release_is_not_called_lost(tmp_path: Path, command: str) -> None:
    old = lost_server(tmp_path)
    with ExitStack() as stack:
        new = new_server(stack, tmp_path, old)
        new.ok(*command.format(ADDRESS).split())
        deploy(new, tmp_path, 1)
        assert "brings it back" not in new.run("app", "backup", "blog", ADDRESS).output
        new.ok("app", "restore", "blog")
        assert b"posts" in new.fleet.data["m1"]["blog.rows"]


def back_up(site: Site, kind: str) -> str:
    done = site.run(kind, "backup", "blog" if kind == "app" else "blog.rows", ADDRESS)
    assert done.exit_code == 0, done.output
    return done.output


def lost_volume(folder: Path, kind: str = "volume", days_ago: int = 0) -> Site:
    with ExitStack() as stack:
        old = new_server(stack, folder)
        old.containers.write("blog", "posts")
        back_up(old, kind)
    make_older(old, days_ago)
    return old


def make_older(site: Site, days: int) -> None:
    site.backups.saved[:] = [(replace(one, time=one.time - days * 86400), data) for one, data in site.backups.saved]


@pytest.mark.parametrize(("before", "after"), [("volume", "volume"), ("app", "volume"), ("volume", "app")])
def test_the_first_backup_of_a_single_volume_does_not_pass_for_the_lost_data(tmp_path, before, after) -> None:
    old = lost_volume(tmp_path, before)
    with ExitStack() as stack:
        new = new_server(stack, tmp_path, old)
        said = back_up(new, after)
        refused = new.run("volume", "restore", "blog.rows")
        assert refused.exit_code == 1, refused.output
        option = re.findall(r"--snapshot \w+", refused.output)[0]
        assert after == "app" or f"'argosy volume restore blog.rows {option}' brings it back" in said
        new.ok("volume", "restore", "blog.rows", *option.split())
        assert new.run("volume", "restore", "blog.rows").exit_code == 1  # The latest is still the empty one.
        assert "another cluster" not in back_up(new, after)
        new.ok("volume", "restore", "blog.rows")
        assert b"posts" in new.fleet.data["m1"]["blog.rows"]


def test_a_volume_that_was_restored_first_is_not_called_lost(tmp_path: Path) -> None:
    old = lost_volume(tmp_path)
    with ExitStack() as stack:
        new = new_server(stack, tmp_path, old)
        new.ok("volume", "restore", "blog.rows", ADDRESS)
        assert "brings it back" not in back_up(new, "volume")
        new.ok("volume", "restore", "blog.rows")


def test_a_restore_is_not_refused_once_the_record_of_an_earlier_one_may_have_expired(tmp_path: Path) -> None:
    old = lost_volume(tmp_path, days_ago=8)
    with ExitStack() as stack:
        new = new_server(stack, tmp_path, old)
        assert "brings it back" in back_up(new, "volume")
        warned = new.run("volume", "restore", "blog.rows")
        assert warned.exit_code == 0 and "may lack the data" in warned.output
        make_older(new, 8)
        silent = new.run("volume", "restore", "blog.rows")
        assert silent.exit_code == 0 and "may lack the data" not in silent.output
