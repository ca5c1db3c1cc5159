"""What deployments of Compose files do with existing data, and what their plans say about it."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kernel.ports.protocols import VolumeError

from .... import docker_compose
from ...files.site import act_as, open_site, until
from ...ports.volumes import SimVolumes
from ...shell import Shell

IMAGE = "r.example/app@sha256:" + "a" * 64
EXTERNAL = {"external": True}


class Author:
    """Writes and deploys the project ``shop`` on the agents a1 to a3."""

    def __init__(self, shell: Shell, folder: Path) -> None:
        self.shell, self.folder, self.data = shell, folder, shell.fleet.data

    def write(self, volumes: dict[str, Any] | None = None, **services: str | dict[str, Any]) -> None:
        """A service is given by its mounts, or by its keys."""
        keys = {name: {"volumes": one.split()} if isinstance(one, str) else one for name, one in services.items()}
        sources = [mount.split(":")[0] for one in keys.values() for mount in one.get("volumes", ())]
        document = {
            "services": {name: {"image": IMAGE, "network_mode": "none"} | one for name, one in keys.items()},
            "volumes": {source: {} for source in sources if "/" not in source} | (volumes or {}),
        }
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "compose.yaml").write_text(json.dumps(document))

    def run(self, status: int, verb: str, *options: str) -> str:
        result = self.shell.run("app", verb, self.folder, *options)
        assert result.exit_code == status, result.output
        return result.output

    def deploy(self, *options: str) -> str:
        return self.run(0, "deploy", *options)

    def refusal(self, *options: str) -> str:
        output = self.run(1, "deploy", *options)
        assert not self.shell.units()
        return output

    def machines(self) -> dict[str, str]:
        running = self.shell.fleet.books.running.items()
        return {unit.split("-", 1)[1].removesuffix(".service"): "+".join(on) for unit, on in running if on}


def pinned(machine: str, mount: str) -> dict[str, Any]:
    return {"volumes": [mount], "deploy": {"placement": {"constraints": [f"node.hostname == {machine}"]}}}


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Author]:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    with open_site(agents=3) as shell:
        shell.fleet.has_engines = True
        for agent in shell.fleet.machines[1:]:
            agent.crash(power=True)
            agent.start()
        shell.world.run(10.0)
        yield Author(shell, tmp_path / "shop")


# -- existing data ----------------------------------------------------------------------------------------


def test_services_run_where_their_external_volumes_are(shop: Author) -> None:
    shop.write({f"pics-{one}": EXTERNAL for one in "abc"}, **{one: f"pics-{one}:/data" for one in "abc"})
    shop.data["a2"] |= {"pics-a": b"a", "pics-b": b"b"}
    shop.data["a1"]["pics-a"] = b""
    assert "the external volume pics-c was found on no machine" in shop.refusal()
    shop.data["a3"]["pics-c"] = b""
    assert "uses the volume pics-a on a2" in shop.deploy()
    assert shop.machines() == {"a": "a2", "b": "a2", "c": "a3"}


def test_a_removal_goes_on_past_a_volume_that_another_application_uses(shop: Author) -> None:
    shop.write(web="cache:/cache files:/files rows:/rows")
    shop.deploy()
    shop.write({"files": EXTERNAL | {"name": "shop.files"}}, reader="files:/data")
    shop.deploy("--name", "blog")
    refused = shop.shell.run("app", "remove", "shop", "--volumes")
    assert refused.exit_code == 1
    assert "volume shop.files was not deleted, because blog-reader.service uses it" in refused.stderr
    assert "deleted volumes: shop.cache, shop.rows" in refused.stderr
    assert [row["volume"] for row in shop.shell.ask("volume.list", {})] == ["shop.files"]
    shop.shell.ok("app", "remove", "blog")
    assert "deleted volumes: shop.files" in shop.shell.ok("app", "remove", "shop", "--volumes")


def test_a_star_in_the_keys_gets_one_warning(shop: Author) -> None:
    shop.write({}, web={"x-argosy": {"keys": "/config/* read"}})
    assert shop.deploy().count("write /config/ for") == 1


def test_the_volume_of_compose_is_copied_and_outlives_the_application(shop: Author) -> None:
    shop.write({"photos": EXTERNAL}, db="rows:/data", files="photos:/data")
    before = {"shop_rows": b"rows", "photos": b"photos"}
    shop.data["a3"] |= before
    plan = json.loads(shop.run(1, "plan", "--json"))
    assert "shop_rows on a3 is copied into shop.rows" in str(plan["notes"])
    assert [row["machine"] for row in plan["rows"]] == ["a3", "a3"]
    assert shop.data["a3"] == before and not shop.shell.ask("volume.list", {})
    shop.deploy()
    assert shop.machines() == {"db": "a3", "files": "a3"} and shop.data["a3"]["shop.rows"] == b"rows"
    shop.shell.ok("app", "remove", "shop", "--volumes")
    assert shop.data["a3"] == before


def test_services_run_where_their_paths_are(shop: Author) -> None:
    shop.write(**{one: f"/etc/{one}/app.conf:/app.conf:ro /etc/{one}/data:/data" for one in "ab"})
    shop.data["a3"] |= dict.fromkeys(("/etc/a/data", "/etc/b/app.conf"), b"x")
    assert "the file /etc/a/app.conf is not on a3" in shop.refusal()
    shop.data["a3"]["/etc/a/app.conf"] = b"x"
    assert "warning: /etc/b/data is not on a3, so it starts empty" in shop.deploy()
    assert shop.machines() == {"a": "a3", "b": "a3"}


@pytest.mark.parametrize(("source", "name"), [("rows", "shop_rows"), ("old", "old"), ("/srv/db", "/srv/db")])
def test_one_of_several_candidates_must_be_chosen(shop: Author, source: str, name: str) -> None:
    shop.write({"old": EXTERNAL}, db=f"{source}:/data")
    shop.data["a1"][name], shop.data["a3"][name] = b"one", b"three"
    assert "choose one with --adopt-from" in shop.refusal()
    assert f"{name} on a1" in shop.deploy("--adopt-from", "a3")
    assert shop.machines() == {"db": "a3"}


def test_data_that_a_service_cannot_reach_is_not_left_in_silence(shop: Author) -> None:
    shop.data["a1"]["shop_rows"], shop.data["a2"]["shop_logs"] = b"rows", b"logs"
    shop.write(db="rows:/data logs:/logs")
    assert "several machines" in shop.refusal()
    shop.write(db=pinned("a2", "rows:/data"))
    assert "does not get Compose's volume shop_rows on a1: MachineID=a2" in shop.refusal()
    assert "warning: shop.rows starts without the data in Compose's volume shop_rows" in shop.deploy("--no-adopt")


@pytest.mark.parametrize("seconds", [0, 60], ids=["with its lease", "lost"])
def test_a_machine_that_does_not_answer_may_have_other_data(shop: Author, seconds: int) -> None:
    shop.write(db="rows:/data")
    shop.data["a1"]["shop_rows"] = b"rows"
    shop.shell.fleet.machines[3].crash(power=True)
    shop.shell.world.run(seconds)
    assert "a3 did not answer, and may have data" in shop.refusal()
    assert "a3 could not be searched" in shop.refusal("--adopt-from", "a3")
    shop.deploy("--adopt-from", "a1")
    assert shop.data["a1"]["shop.rows"] == b"rows"
    shop.write(db="rows:/data", web="uploads:/data")
    assert "warning: a3 could not be searched" in shop.deploy()


def test_only_an_administrator_adopts(shop: Author) -> None:
    shop.write(db="rows:/data")
    shop.data["a2"] |= {"shop_rows": b"rows", "bank_rows": b"money"}
    act_as(shop.shell, role="operator", applications=["shop"])
    assert "only administrators can adopt data" in shop.refusal()
    assert "only administrators" in (said := shop.refusal("--adopt-project", "bank")) and "bank_rows" not in said
    assert "starts without the data" in shop.deploy("--no-adopt")
    assert "shop.rows" not in shop.data["a2"]


def test_the_project_of_another_name_is_copied_only_on_request(shop: Author) -> None:
    shop.write(db="rows:/data")
    shop.data["a2"]["shop_rows"] = b"rows"
    assert "'--adopt-project shop' copies it" in shop.run(1, "plan", "--name", "store")
    assert "no machine has data of shpo" in shop.refusal("--name", "store", "--adopt-project", "shpo")
    shop.deploy("--name", "store", "--adopt-project", "shop")
    assert shop.data["a2"]["store.rows"] == b"rows"


def test_a_failed_release_keeps_the_data_and_an_outdated_copy_is_refused(shop: Author) -> None:
    shop.write(db="rows:/data", web={"image": "r.example/app:missing"})
    shop.data["a2"]["shop_rows"] = b"rows"
    assert "was rolled back" in shop.run(1, "deploy")
    assert shop.data["a2"] == {"shop_rows": b"rows", "shop.rows": b"rows"}
    shop.write(db="rows:/data")
    shop.data["a2"]["shop_rows"] = b"more rows"
    assert "has changed since it was copied" in shop.refusal()
    shop.shell.ask("volume.forget", {"volume": "shop.rows"})
    del shop.data["a2"]["shop.rows"]
    shop.deploy()
    assert shop.data["a2"]["shop.rows"] == b"more rows"


def test_a_takeover_that_fails_halfway_is_continued(shop: Author, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.write(db="logs:/logs rows:/data")
    shop.data["a2"] |= {"shop_logs": b"logs", "shop_rows": b"rows"}
    duplicate, copied = SimVolumes.duplicate, []

    def fail_second(self: SimVolumes, volume: str, *more: str) -> None:
        copied.append(volume)
        if len(copied) == 2:
            raise VolumeError("No space left on device")
        duplicate(self, volume, *more)

    monkeypatch.setattr(SimVolumes, "duplicate", fail_second)
    assert "No space left on device" in shop.refusal()
    shop.deploy()
    assert copied == ["shop.logs", "shop.rows", "shop.rows"] and shop.data["a2"]["shop.rows"] == b"rows"


def test_a_large_folder_is_imported_beside_adopted_data(shop: Author) -> None:
    shop.write(db="./data:/data /srv/media:/media")
    (shop.folder / "data").mkdir()
    (shop.folder / "data/rows").write_bytes(rows := b"row\n" * (9 * 2**18))
    shop.data["a3"]["/srv/media"] = b"films"
    shop.deploy()
    assert shop.data["a3"]["shop.data-dir"].count(rows) == 1 and shop.machines() == {"db": "a3"}


def test_a_volume_that_names_the_local_driver_is_copied(shop: Author) -> None:
    shop.write({"rows": {"driver": "local"}}, db="rows:/data")
    shop.data["a3"]["shop_rows"] = b"rows"
    shop.deploy()
    assert shop.data["a3"]["shop.rows"] == b"rows"


def test_the_plan_names_data_that_is_not_taken_over(shop: Author) -> None:
    agent = {"volumes": ["state:/state", "photos:/photos"], "deploy": {"mode": "global"}}
    shop.write({"rows": {"driver": "plugin"}, "photos": EXTERNAL}, agent=agent, db="rows:/data", web="own:/data")
    shop.data["a2"] |= dict.fromkeys(("shop_state", "shop_rows", "shop_own", "photos"), b"x")
    plan = shop.run(1, "plan")
    assert re.findall(r"no unit gets the data in Compose's volume (\S+) on a2", plan) == ["shop_rows", "shop_state"]
    assert "photos has data on a2, but shop-agent.service is not tied to it" in plan
    assert "no container engine answers on" in plan


def test_a_converted_folder_names_the_volumes_of_compose(shop: Author, tmp_path: Path) -> None:
    shop.write(db="rows:/data Old_Logs:/logs")
    shop.data["a2"] |= {"shop_rows": b"rows", "shop_Old_Logs": b"logs"}
    shop.run(0, "convert", "--out", str(tmp_path / "units"))
    shop.folder = tmp_path / "units"
    plan = shop.run(1, "plan", "--name", "shop")
    assert "'--adopt-project shop' copies it" in plan and "shop_Old_Logs on a2" in plan
    shop.deploy("--name", "shop", "--adopt-project", "shop")
    assert shop.data["a2"]["shop.rows"] == b"rows"


def test_only_new_storage_is_searched_for(shop: Author, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.write(db="rows:/data")
    shop.data["a2"] |= {"shop_rows": b"rows", "shop_state": b"state"}
    shop.deploy()
    search, asked = SimVolumes.search, []
    monkeypatch.setattr(SimVolumes, "search", lambda *args: asked.append(args) or search(*args))
    shop.deploy()
    shop.write(db="rows:/elsewhere")
    shop.deploy()
    assert not asked
    shop.write(db="rows:/elsewhere", agent={"volumes": ["state:/state"], "deploy": {"mode": "global"}})
    plan = shop.run(1, "plan")
    assert len(asked) == 3 and "shop_state on a2" in plan and "shop_rows" not in plan


def test_an_external_volume_in_the_applications_namespace_gets_a_warning(shop: Author) -> None:
    shop.write({"media": {"external": True, "name": "shop.media"}}, db="media:/data")
    shop.data["a2"]["shop.media"] = b"films"
    assert "'app remove --volumes' would delete the volume shop.media on a2" in shop.run(1, "plan")


def test_the_key_of_a_volume_is_no_path(shop: Author) -> None:
    search = {"project": "shop", "keys": {"shop.rows": "a/b"}}
    shop.shell.relay = lambda verb, args: shop.shell.ask(verb, args | {"search": search} if "search" in args else args)
    shop.write(db="rows:/data")
    assert "is not a volume" in shop.run(2, "plan")


# -- plans ------------------------------------------------------------------------------------------------


def test_the_plan_names_a_renamed_volume_and_how_to_keep_its_data(shop: Author) -> None:
    shop.write(db="data:/data", web="uploads:/uploads")
    assert "behind" not in shop.deploy()
    home = shop.machines()["db"]
    shop.write(db="rows:/data", web="")
    plan = shop.run(1, "plan")
    assert f"warning: shop-db.service leaves its data behind in the volume shop.data on {home}" in plan
    assert "'name: shop.data'" in plan and "shop-web.service leaves its data behind in the volume shop.uploads" in plan
    shop.write({"rows": {"name": "shop.data"}}, db="rows:/data", web="uploads:/uploads")
    assert "behind" not in shop.deploy() and shop.machines()["db"] == home


def test_a_rollback_names_the_data_that_it_leaves_and_gets_back(shop: Author) -> None:
    for volume in ("data", "rows"):
        shop.write(db=f"{volume}:/data")
        shop.deploy()
    said = shop.shell.ok("app", "rollback", "shop")
    assert "behind in the volume shop.rows" in said and "has left in the volume shop.data" in said


def test_the_plan_names_options_that_are_not_applied(shop: Author) -> None:
    def write(size: str) -> None:
        options = {"type": "tmpfs", "device": "tmpfs", "o": f"size={size}"}
        shop.write({"scratch": {"driver_opts": options}}, app="scratch:/data /kept")

    write("8m")
    assert "not applied" not in shop.deploy()
    write("64m")
    assert "warning: the change of the option 'o' is not applied to the volume" in shop.run(1, "plan")


# -- projects in folders of the same name -------------------------------------------------------------------


def write_site(author: Author, folder: Path, site: str) -> None:
    author.folder = folder
    db = {"environment": {"DB_PASSWORD": f"made-up-{site}"}, "volumes": ["./data:/data"]}
    author.write(app={"environment": {"SITE": site}}, db=db)
    (folder / "data").mkdir(exist_ok=True)
    (folder / "data/rows").write_text(f"rows of {site}")


def test_another_project_is_refused_and_a_copy_is_not(shop: Author, tmp_path: Path) -> None:
    write_site(shop, tmp_path / "blog/deploy", "blog")
    shop.deploy()
    write_site(shop, tmp_path / "shop/deploy", "shop")
    assert "seems to be another project" in shop.run(2, "deploy")
    shop.folder = shutil.copytree(tmp_path / "blog/deploy", tmp_path / "runner/deploy")
    assert "nothing to change" in shop.deploy()


def test_git_tells_checkouts_from_other_projects(shop: Author, tmp_path: Path) -> None:
    def git(folder: str, *words: str) -> None:
        author = ("-c", "user.name=test", "-c", "user.email=test@example.com")
        subprocess.run(["git", "-C", tmp_path / folder, *author, *words], check=True, capture_output=True)

    for name in ("other", "blog"):
        write_site(shop, tmp_path / name / "deploy", "blog")
        for words in (["init"], ["add", "."], ["commit", "-m", name]):
            git(name, *words)
    shop.deploy()
    git(".", "clone", "blog", "clone")
    write_site(shop, tmp_path / "clone/deploy", "rewritten")
    assert "release 2 of deploy is live" in shop.deploy()
    shop.folder = tmp_path / "other/deploy"
    assert "seems to be another project" in shop.run(2, "deploy")
    assert "release 3 of deploy is live" in shop.deploy("--name", "deploy")


def test_an_application_of_an_earlier_release_is_deployed_from_anywhere(shop: Author, tmp_path: Path) -> None:
    shop.shell.relay = lambda verb, args: shop.shell.ask(verb, args | {"checkout": None, "search": None})
    write_site(shop, tmp_path / "laptop/deploy", "blog")
    shop.deploy()
    shop.shell.relay = shop.shell.ask
    write_site(shop, tmp_path / "runner/deploy", "rewritten")
    assert "release 2 of deploy is live" in shop.deploy("--keep-live", "./data")


def test_the_only_service_can_be_renamed_but_not_replaced(shop: Author, tmp_path: Path) -> None:
    shop.write(db="rows:/data")
    shop.deploy()
    shop.write(base="rows:/data")
    assert "release 2 of shop is live" in shop.deploy()
    shop.write(base={"volumes": ["rows:/data"], "deploy": {"replicas": 1}})
    assert "release 3 of shop is live" in shop.deploy()
    shop.write(tool={"image": IMAGE.replace("/app", "/tool")})
    assert "seems to be another project" in shop.run(2, "deploy")
    shop.folder = tmp_path / "other/shop"
    shop.write(db="rows:/data")
    assert "seems to be another project" in shop.run(2, "deploy")


# -- volumes stay together ----------------------------------------------------------------------------------


def test_new_volumes_stay_together_so_that_a_service_can_mount_them_all(shop: Author) -> None:
    services = {"db": "rows:/data", "queue": "jobs:/data", "web": "uploads:/data"}
    shop.write(**services, proxy="")
    shop.deploy()
    assert shop.machines()["proxy"] != shop.machines()["db"]
    shop.write(**services, search="index:/data", backup="rows:/b/rows:ro uploads:/b/uploads:ro")
    shop.deploy()
    assert len({shop.machines()[name] for name in (*services, "search", "backup")}) == 1


def test_volumes_follow_a_constraint_and_go_elsewhere_if_they_do_not_fit(shop: Author) -> None:
    port = {"ports": ["8080:80"], "network_mode": "bridge"}
    web, wiki = {"volumes": ["uploads:/data"]} | port, {"volumes": ["pages:/data"]} | port
    shop.write(app="./data:/data", db=pinned("a3", "rows:/data"), web=web, wiki=wiki)
    (shop.folder / "data").mkdir()
    (shop.folder / "data/file").touch()
    shop.deploy()
    machines = shop.machines()
    assert machines["app"] == "a3" and [machines["web"], machines["wiki"]].count("a3") == 1


def test_the_refusal_of_volumes_on_two_machines_names_a_move_that_helps(shop: Author) -> None:
    services = {"db": "rows:/data", "web": "uploads:/data"}
    shop.data["a1"]["shop_rows"], shop.data["a2"]["shop_uploads"] = b"rows", b"uploads"
    shop.write(**services)
    shop.deploy()
    shop.write(**services, backup="rows:/b/rows:ro uploads:/b/uploads:ro")
    assert "'argosy volume move shop.uploads a1'" in shop.run(1, "deploy")
    shop.shell.ok("volume", "move", "shop.uploads", "a1")
    shop.deploy()
    until(shop.shell, lambda: shop.machines() == {"db": "a1", "web": "a1", "backup": "a1"})
