"""``app backup`` and ``app restore`` with real restic and Redis, and faults halfway."""

from __future__ import annotations

import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.scheduling.placement import STORE_FACT

from .... import conda
from ....waiting import wait_until
from ... import s3
from ...network.machine import child_of
from ...network.site import Site, missing
from .. import stock_images
from ..project import RELEASE_S, Project
from ..stock_images import NGINX, REDIS
from .backups import API_KEY, PASSWORD, deploy_tally, problems, set_password, site_with, values, write

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

RESTORE = "restore.tally.service"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with(tmp_path_factory.mktemp("backups"), REDIS, NGINX) as made:
        yield made


@pytest.fixture(scope="module")
def tally(site: Site) -> Project:
    return deploy_tally(site)


@pytest.fixture(scope="module")
def pack(site: Site, tally: Project) -> Path:
    """The file of the repository that only the last volume of the latest backup needs, whose value is ``saved``."""
    repository = site.folder / "repository"
    write(tally, "older")
    tally.run(0, "backup", str(repository))
    before = set(repository.glob("data/*/*"))
    write(tally, "saved")
    tally.read("store", "head -c 300000 /dev/urandom | redis-cli -x set noise")
    output = tally.run(0, "backup")
    assert "saving the image" not in output, "backups share it"
    assert "localhost/nginx:1" in output
    assert "of different instants" in output
    return max(set(repository.glob("data/*/*")) - before, key=lambda path: path.stat().st_size)


@contextmanager
def stalled(pack: Path) -> Iterator[None]:
    """Whoever opens the file meanwhile waits."""
    aside = pack.rename(pack.parents[3] / "pack")
    os.mkfifo(pack)
    try:
        yield
    finally:
        pipe = pack.rename(pack.parents[3] / "pipe")
        aside.rename(pack)
        with suppress(OSError):
            os.close(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK))


def await_last_volume(site: Site) -> None:
    wait_until("both volumes", lambda: [row["state"] for row in site.rows("volume", "list")] == ["restoring"] * 2)


def await_volumes_ready(site: Site) -> None:
    wait_until("the volumes", lambda: {row["state"] for row in site.rows("volume", "list")} == {"ready"})


def test_a_restore_brings_back_data_release_file_and_secret(site: Site, tally: Project, pack: Path) -> None:
    (tally.folder / "motto").write_text("second\n")
    tally.run(0, "deploy", EDITION="2", API_KEY="second-key")
    write(tally, "later")
    output = tally.run(0, "restore")
    assert "replaces all that was written since then" in output and "undoes the whole restore" in output
    assert values(tally) == {"saved"}
    assert tally.read("cache", "echo $EDITION $API_KEY $(cat /motto)") == f"1 {API_KEY} first"
    assert tally.read("store", "cat /data/seeds") == "seeded", "the job's work is in the data"
    status = tally.status()
    assert (status["state"], status["releases"][-1]["who"]) == ("running", "administrator")

    write(tally, "newest")
    assert site.argosy("unit", "restart", RESTORE).returncode == 1, "only a request restores"
    assert values(tally) == {"newest"}
    tally.run(0, "restore", "--snapshot", site.json("app", "backups", "tally")[0]["snapshot"])
    assert values(tally) == {"older"}

    shown = output + site.ok("access", "log") + site.ok("unit", "logs", "backup.tally") + site.ok("events")
    shown += "".join(path.read_text() for path in site.folder.glob("h*.log"))
    assert PASSWORD not in shown
    assert API_KEY not in shown


def test_a_damaged_backup_stops_nothing_and_replaces_no_volume(
    site: Site, tally: Project, pack: Path, tmp_path: Path
) -> None:
    copy = shutil.copytree(pack.parents[2], tmp_path / "copy")
    (copy / pack.relative_to(pack.parents[2])).write_bytes(bytes(pack.stat().st_size))
    write(tally, "present")
    containers = tally.containers()
    output = tally.run(1, "restore", str(copy))
    assert "tally.rows: restore on h2 failed" in output
    assert "no data was replaced" in output
    await_volumes_ready(site)
    assert (values(tally), tally.containers()) == ({"present"}, containers)
    assert problems(site)[f"unit-failed/{RESTORE}"]["fix"] == "argosy app restore tally REPOSITORY"


def test_a_restore_excludes_other_changes_and_can_be_canceled(site: Site, tally: Project, pack: Path) -> None:
    write(tally, "present")
    containers = tally.containers()
    with stalled(pack):
        tally.run(0, "restore", "--no-block")
        await_last_volume(site)
        for verb in ("deploy", "backup", "remove"):
            assert "tally is being restored" in tally.run(1, verb, EDITION="3")
        site.ok("unit", "stop", RESTORE)
        await_volumes_ready(site)
    assert (values(tally), tally.containers()) == ({"present"}, containers)


def test_a_restore_outlives_its_client_its_program_and_the_host(site: Site, tally: Project, pack: Path) -> None:
    write(tally, "present")
    with stalled(pack), tally.start("restore") as client:
        await_last_volume(site)
        os.kill(child_of(client), signal.SIGKILL)
        site[1].ok(
            "kill", "-KILL", site[1].ok("pgrep", "--full", f"argosy.cli.apps.backups --base={site.folder}").strip()
        )
        wait_until("the next run", lambda: site.units()[RESTORE]["restarts"])
        site.kill(1)
    site.start(1)
    wait_until("the restore", lambda: site.units().get(RESTORE, {}).get("completed"), RELEASE_S, look_s=1)
    assert (values(tally), tally.status()["state"]) == ({"saved"}, "running")


def test_a_new_cluster_is_checked_before_it_gets_any_data(pack: Path, tmp_path: Path) -> None:
    repository = str(pack.parents[2])
    with site_with(tmp_path, REDIS) as new:
        tally = Project(new, "tally")
        assert "name the repository" in tally.run(1, "restore")
        assert "only of tally" in new.argosy("app", "restore", "shop", repository).stderr
        set_password(new, "another")
        assert "restic-password must be that of the repository" in tally.run(1, "restore", repository)
        set_password(new, PASSWORD)
        output = tally.run(1, "restore", repository, "--machine", "h1")
        assert "no machine can run the units of the volume tally.rows" in output
        assert (new.json("volume", "list"), new.json("app", "list")) == ([], [])
        # Images are fetched beside the data, so a slow refusal cancels copies that have begun.  The list reports those.
        assert "localhost/nginx:1" in tally.run(1, "restore", repository)
        assert [row for row in new.json("volume", "list") if row["state"] != "missing"] == []
        assert new.json("app", "list") == []

        for machine in new.machines.values():
            stock_images.load(machine.engine(), NGINX)
        tally.run(0, "restore", repository, "--data-only")
        assert (len(new.json("volume", "list")), new.json("app", "list")) == (2, [])
        tally.run(0, "restore", repository)
        assert values(tally) == {"saved"}
        assert tally.read("cache", "test -f /built && echo $API_KEY $(cat /motto)") == f"{API_KEY} first"


def test_a_restore_from_s3_outlives_the_machine_that_runs_it(pack: Path, tmp_path: Path) -> None:
    shutil.copytree(pack.parents[2], tmp_path / "s3/bucket")
    rclone = str(conda.program("rclone", "rclone>=1.65", "rclone"))
    with site_with(tmp_path, NGINX, voters=3, agents=0) as new:
        address, tally = f"{new.client.address}:9000", Project(new, "tally")
        options = ("--config=/dev/null", f"--addr={address}", f"--auth-key={s3.KEY},{s3.SECRET}")
        server = child_of(new.client.spawn(rclone, "serve", "s3", *options, "s3"))
        for name, value in (("s3-access-key-id", s3.KEY), ("s3-secret-access-key", s3.SECRET)):
            (tmp_path / name).write_text(value)
            new.ok("secret", "set", name, "--file", name)
        for other in ("h1", "h2"):
            new.ok("machine", "metadata", other, f"{STORE_FACT}=no")
        with tally.start("restore", f"s3:http://{address}/bucket") as client:
            wait_until("the first volume", lambda: new.rows("volume", "list"))
            os.kill(server, signal.SIGSTOP)
            assert new.units()[RESTORE]["machine"] == "h3"
            new.ok("machine", "metadata", "h1", f"{STORE_FACT}=yes")
            new.cut_power(3)
            os.kill(server, signal.SIGCONT)
            output, _ = client.communicate(timeout=RELEASE_S)
        assert client.returncode == 0, output
        assert values(tally) == {"saved"}
        tally.run(0, "backup", f"s3:http://{address}/bucket")


def test_a_release_with_a_backup_is_rolled_back_with_its_local_data(site: Site, tally: Project, pack: Path) -> None:
    write(tally, "before")
    assert "rollback tally --data --before " in tally.run(0, "deploy", "--backup", EDITION="9", API_KEY=API_KEY)
    write(tally, "after")
    tally.run(0, "rollback", "--data")
    assert values(tally) == {"before"}
    assert tally.read("cache", "echo $EDITION") != "9"


def test_a_directory_that_the_machines_do_not_share_is_refused(site: Site, tally: Project, tmp_path: Path) -> None:
    site[2].ok("mount", "-t", "tmpfs", "tmpfs", str(tmp_path))
    repository = str(tmp_path / "repository")
    assert "must be a share that they all mount" in tally.run(1, "backup", repository)
    site.ok("--timeout", "120", "volume", "backup", "tally.rows", repository)
    assert "h1 and h2 see different repositories" in tally.run(1, "backup", repository)
    site.ok("unit", "destroy", backups.unit_stem("tally.rows"))


def test_a_dump_is_saved_beside_the_files(site: Site, tally: Project, tmp_path: Path) -> None:
    file, repository = tally.folder / "compose.yaml", str(tmp_path / "dumps")
    text = file.read_text()
    file.write_text(text.replace("  store:\n", "  store:\n    x-argosy: {dump: redis-cli get value | grep dumped}\n"))
    tally.deploy()
    file.write_text(text)
    write(tally, "dumped")
    tally.run(0, "backup", repository)
    assert site.ok("volume", "dump", "tally.rows", repository).strip() == "dumped"
    write(tally, "later")
    assert "dump" in tally.run(1, "backup").partition("no backup was made")[2]
    (note,) = (line for line in tally.run(0, "restore").splitlines() if "prints a dump" in line)
    assert site.ok(*note.split("'")[1].split()[1:]).strip() == "dumped"
    assert values(tally) == {"dumped"}
    tally.deploy()
    tally.run(0, "backup")


def test_a_timer_follows_releases_and_the_doctor_follows_the_timer(
    site: Site, tally: Project, pack: Path, tmp_path: Path
) -> None:
    def listed() -> list[int]:
        return [row["release"] for row in json.loads(site.argosy("app", "backups", "tally", "--json").stdout or "[]")]

    def advice() -> list[str]:
        return [one["summary"] for one in problems(site).values() if one["check"] == "backups"]

    assert problems(site)["no-backup/tally.rows"]["fix"] == "argosy app backup tally REPOSITORY --every daily"
    tally.run(0, "backup", str(tmp_path / "timed"), "--every", "*:*:0/20", "--keep=1", "--keep-daily=0", "--no-block")
    tally.deploy(EDITION="4")
    release = tally.status()["release"]
    wait_until("a backup of the new release", lambda: listed()[-1:] == [release], RELEASE_S, look_s=3)
    tally.run(0, "backup", "--every", "2099-01-01")
    assert (listed(), advice()) == ([release], ["the backups of the application tally reach back less than a week"])

    machine, container = site.container("tally-store")
    machine.ok("docker", "exec", "--detach", container, "redis-cli", "-r", "-1", "-i", "0.02", "incr", "counter")
    assert "it is unsafe" in tally.run(0, "backup", "--max-pause", "0")
    assert [row["safe"] for row in site.json("app", "backups", "tally")] == [True, False]
    assert "unsafe" in "".join(advice())
    assert "restores the last safe one" in tally.run(1, "restore")

    (tmp_path / "timed").rename(tmp_path / "unmounted")
    assert site.argosy("unit", "restart", "backup.tally").returncode == 1
    assert "the backup of the application tally has failed" in advice()
