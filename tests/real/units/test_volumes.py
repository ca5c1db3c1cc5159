"""Volumes between real hosts, each with a /var/lib of its own: moves, backups and restores."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

import pytest

from ... import restic
from ...waiting import wait_until
from .. import engine
from ..cluster import argosy_command, environment
from ..hosts import Hosts
from ..s3 import KEY, SECRET, s3_server

#: Start a host whose name is the fourth word in a mount namespace of its own.
OWN_STATE = """mkdir -p "$STATES/$4" "$STATES/cache" && mount --bind "$STATES/$4" /var/lib &&
mount --bind "$STATES/cache" /var/cache && exec "$@" """
VOLUME = "/var/lib/shop"
UNIT = """[Service]
StateDirectory=shop
ExecStart=/bin/sh -c 'echo started >> /var/lib/shop/rows; exec sleep 9999'
[X-Argosy]
LostAfter=1h
OnPartition=keep
"""
CONTAINER = f"""[Container]
Image={engine.IMAGE}
Volume=data:/www
User=1234
Exec=sh -c 'echo started >> /www/rows; exec sleep 9999'
StopTimeout=1
[X-Argosy]
LostAfter=1h
OnPartition=keep
"""


def _missing() -> str:
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode:
        return "as root, with the right to mount: sudo make test-all"
    return "" if shutil.which("restic") else "apt-get install restic"


pytestmark = [pytest.mark.skipif(bool(_missing()), reason=_missing())]


class Shop(Hosts):
    """A voter and an agent; one unit writes a row to its volume at each start."""

    def submit(self, name: str, text: str) -> None:
        (self.folder / name).write_text(text)
        (self.folder / "password").write_text("hunter2\n")
        self.ok("secret", "set", "restic-password", "--file", str(self.folder / "password"))
        self.ok("unit", "submit", str(self.folder / name))
        self.ok("machine", "drain", "h1")
        self.ok("unit", "start", "shop")
        self.ok("machine", "undrain", "h1")

    def data(self, machine: str) -> Path:
        return self.folder / "states" / machine / "shop"

    def folders(self, machine: str) -> list[str]:
        """The volume, and its staging directories."""
        return [name for name in os.listdir(self.data(machine).parent) if name.endswith("shop")]

    def row(self) -> dict:
        [row] = (row for row in self.json("volume", "list") if row["state"] != "left")
        return row

    def failure(self, *words: str) -> str:
        done = self.argosy(*words)
        assert done.returncode == 1, done
        return done.stderr

    def back_up(self, *words: str) -> None:
        done = self.argosy("volume", "backup", *words)
        assert done.returncode == 0, f"{done.stderr}{self.argosy('unit', 'logs', '*').stdout}"


def wait_for_rows(data: Path, count: int) -> None:
    wait_until(f"{count} starts in {data}", lambda: (data / "rows").read_text() == "started\n" * count)


def running_shop(folder: Path) -> AbstractContextManager[Shop]:
    script = f"{restic.mount_command()} && {OWN_STATE}"
    before = ("env", f"STATES={folder / 'states'}", "unshare", "--mount", "sh", "-c", script, "sh")
    return Shop.at_free_ports(folder, 3, *before)


@pytest.fixture
def bare(tmp_path: Path) -> Iterator[Shop]:
    with running_shop(tmp_path) as made:
        yield made


@pytest.fixture
def shop(bare: Shop) -> Shop:
    """The unit runs on the agent, h2."""
    bare.found(voters=1, agents=1)
    bare.submit("shop.service", UNIT)
    wait_for_rows(bare.data("h2"), 1)
    return bare


def test_a_move_brings_the_data_and_the_unit_to_another_machine(shop: Shop) -> None:
    """It works both ways between a voter and an agent, and deletes the old copy. An occupied path stops nothing."""
    shop.data("h1").mkdir()
    (shop.data("h1") / "theirs").touch()
    assert "on h1: there is other data in its place, /var/lib/shop" in shop.failure("volume", "move", VOLUME, "h1")
    assert "move to h1 failed" in shop.ok("volume", "list")
    (shop.data("h1") / "theirs").unlink()
    for count, (source, target) in enumerate((("h2", "h1"), ("h1", "h2")), 2):
        assert shop.ok("volume", "move", VOLUME, target) == f"{VOLUME} is on {target}\n"
        wait_for_rows(shop.data(target), count)
        assert (shop.folders(source), shop.folders(target)) == ([], ["shop"])
        assert (shop.row()["machine"], shop.row()["operation"]) == (target, "")


def test_a_move_outlives_its_client_and_the_leader(shop: Shop) -> None:
    rows = os.urandom(100_000_000)
    (shop.data("h2") / "large").write_bytes(rows)
    command = [argosy_command(), "--context", str(shop.folder / "h1/context.toml"), "volume", "move", VOLUME, "h1"]
    with subprocess.Popen(command, env=environment(shop.folder), stderr=subprocess.PIPE, text=True) as client:
        assert client.stderr.readline() == f"{VOLUME}: checking\n"
        shop.running[2].send_signal(signal.SIGSTOP)  # the move cannot end before the client does
        client.send_signal(signal.SIGINT)
        assert "the cluster goes on" in client.stderr.read() and client.wait() == 130
        shop.running[2].send_signal(signal.SIGCONT)
    wait_until("the first bytes", lambda: list(shop.data("h1").parent.rglob("large")))
    shop.kill(1)
    shop.start(1)
    wait_for_rows(shop.data("h1"), 2)
    assert (shop.data("h1") / "large").read_bytes() == rows
    wait_until("the old copy to be gone", lambda: not shop.folders("h2"))


def test_a_move_to_a_disk_that_fills_up_is_rolled_back(shop: Shop) -> None:
    """The volume's path is a mount point there, with too few inodes, which no check foresees."""
    shop.data("h1").mkdir()
    there = ("nsenter", "--mount", f"--target={shop.running[1].pid}")
    subprocess.run([*there, "mount", "-t", "tmpfs", "-o", "nr_inodes=20", "tmpfs", VOLUME], check=True)
    for number in range(30):
        (shop.data("h2") / str(number)).touch()
    assert "No space left on device" in shop.failure("volume", "move", VOLUME, "h1")
    wait_for_rows(shop.data("h2"), 2)
    assert subprocess.check_output([*there, "ls", "-A", VOLUME]) == b""
    subprocess.run([*there, "mount", "-o", "remount,nr_inodes=100", VOLUME], check=True)
    shop.ok("volume", "move", VOLUME, "h1")
    assert len(subprocess.check_output([*there, "ls", "-A", VOLUME]).split()) == 31


def rotate_password(shop: Shop, repository: str) -> None:
    """Follow the guide, after trying the two slips."""

    def key(password: Path, *words: str) -> str:
        return subprocess.check_output(
            ["restic", "--no-cache", "-r", repository, "-p", password, "key", *words], text=True
        )

    old = shop.folder / "password"
    new = shop.folder / "new-password"
    new.write_text("swordfish\n")
    change = ("secret", "set", "restic-password", "--file", str(new))
    assert f"{repository} could not be opened with the new password" in shop.failure(*change)
    assert repository in shop.failure("secret", "delete", "restic-password")
    key(old, "add", "--new-password-file", str(new))
    shop.ok(*change)
    key(new, "remove", key(old, "list").partition("*")[2].split()[0])


def test_a_volume_is_backed_up_and_restored(shop: Shop) -> None:
    """What was written after the backup is gone; a restore that cannot work stops nothing."""
    data, repository = shop.data("h2"), str(shop.folder / "backups")
    shop.back_up(VOLUME, repository, "--every", "daily")
    (data / "later").touch()
    shop.back_up(VOLUME, repository)
    first, _ = shop.json("volume", "backups", VOLUME)
    rotate_password(shop, repository)
    (data / "rows").write_text("damaged")
    assert "Is there a repository" in shop.failure("volume", "restore", VOLUME, repository + "x")
    assert "has no backup 0000000" in shop.failure("volume", "restore", VOLUME, "--snapshot", "0000000")
    assert (data / "rows").read_text() == "damaged" and shop.units()["shop.service"]["active"] == "active"
    assert (
        shop.ok("volume", "restore", VOLUME, repository, "--snapshot", first["snapshot"]) == f"{VOLUME} is restored\n"
    )
    wait_for_rows(data, 2)
    assert os.listdir(data) == ["rows"] and len(shop.folders("h2")) == 2
    assert len(shop.json("volume", "backups", VOLUME)) == 2
    assert f"volume.restore snapshot {first['id']}; volume {VOLUME}: done" in shop.ok("access", "log")
    (kept,) = shop.json("volume", "snapshots", VOLUME)
    shop.ok("volume", "restore", VOLUME, "--snapshot", kept["snapshot"], "--no-keep")
    assert os.listdir(data) != ["rows"]
    wait_until("the kept data to be gone", lambda: shop.folders("h2") == ["shop"])


def test_the_doctor_follows_backups_from_a_new_empty_volume_to_one_that_was_emptied(shop: Shop) -> None:
    def problems() -> list[dict]:
        found = json.loads(shop.argosy("doctor", "--json").stdout)["problems"]
        return [problem for problem in found if problem["check"] == "backups"]

    def fix(problem: dict) -> None:
        shop.ok(*problem["fix"].replace("REPOSITORY", str(shop.folder / "repository")).split()[1:])

    rows = shop.data("h2") / "rows"
    wait_until("the first row", rows.exists)
    rows.unlink()
    fix(*problems())
    assert not problems()
    rows.write_text("data")
    shop.ok("unit", "restart", "backup-var-lib-shop")
    rows.unlink()
    assert shop.argosy("unit", "restart", "backup-var-lib-shop").returncode == 1
    (failed,) = wait_until("the failure to be reported", problems)
    rows.write_text("data")
    fix(failed)
    wait_until("the problem to end", lambda: not problems())


def test_the_volume_of_a_lost_machine_is_restored_from_s3(shop: Shop) -> None:
    with s3_server(shop.folder / "s3") as address:
        repository = f"s3:{address}/backups"
        assert "argosy secret set s3-access-key-id" in shop.failure("volume", "backup", VOLUME, repository)
        for name, value in (("s3-access-key-id", KEY), ("s3-secret-access-key", SECRET)):
            (shop.folder / "value").write_text(value)
            shop.ok("secret", "set", name, "--file", str(shop.folder / "value"))
        shop.back_up(VOLUME, repository)
        shop.kill(2)
        wait_until("the loss", lambda: shop.row()["state"] == "lost")
        assert len(shop.json("volume", "backups", VOLUME)) == 1
        shop.ok("volume", "restore", VOLUME, "--machine", "h1")
    wait_for_rows(shop.data("h1"), 2)
    assert SECRET not in "".join(path.read_text() for path in shop.folder.glob("h?.log"))


def test_no_backup_replaces_the_repository_of_an_absent_share(bare: Shop) -> None:
    bare.found(voters=1)
    project = bare.folder / "shop"
    project.mkdir()
    (project / "db.service").write_text(f"{UNIT}Update=monitor 1s\n")
    (bare.folder / "password").write_text("x")
    bare.ok("secret", "set", "restic-password", "--file", str(bare.folder / "password"))
    bare.ok("app", "deploy", str(project))
    share = bare.folder / "share"
    bare.back_up(VOLUME, str(share))

    unmounted = share.rename(bare.folder / "unmounted")
    for words in (("volume", "backup", VOLUME), ("app", "backup", "shop"), ("cluster", "backup")):
        assert "check that its share or disk is mounted" in bare.failure(*words, str(share))
    bare.failure("unit", "restart", "backup-var-lib-shop")  # as its timer would
    assert "check that its share or disk is mounted" in bare.ok("unit", "logs", "backup-var-lib-shop")
    assert not share.exists()

    bare.ok("cluster", "backup", str(share), "--new-repository")
    share.rename(bare.folder / "second")
    unmounted.rename(share)
    bare.ok("--timeout=120", "unit", "restart", "backup._cluster")
    assert "is another repository than at the last backup" in bare.ok("unit", "logs", "backup._cluster")
    assert len(bare.json("volume", "backups", VOLUME)) == 1


def test_a_file_of_settings_schedules_backups_to_s3_and_deletes_none_without_consent(bare: Shop) -> None:
    def apply(keep: int, *options: str) -> subprocess.CompletedProcess[str]:
        backup = {"repository": repository, "every": "daily", "keep": keep}
        file.write_text(json.dumps({"applications": {"shop": {"backup": backup}}}))
        return bare.argosy("cluster", "apply", str(file), *options)

    def await_backup() -> None:
        wait_until("the backup", lambda: " backups are kept" in bare.ok("unit", "logs", "backup.shop", "-n", "1"))

    bare.found(voters=1)
    file, project = bare.folder / "cluster.yaml", bare.folder / "shop"
    project.mkdir()
    (project / "db.service").write_text(f"{UNIT}Update=monitor 1s\n")
    bare.ok("app", "deploy", str(project))
    with s3_server(bare.folder / "s3") as address:
        repository = f"s3:{address}/backups"
        assert "'argosy secret set s3-access-key-id'" in apply(5).stderr
        for name, value in (("restic-password", "x"), ("s3-access-key-id", KEY), ("s3-secret-access-key", SECRET)):
            (bare.folder / "value").write_text(value)
            bare.ok("secret", "set", name, "--file", str(bare.folder / "value"))
        assert "1 applied" in apply(5).stdout, "the bucket does not exist yet"
        await_backup()
        exported = bare.ok("cluster", "export")
        assert repository in exported and SECRET not in exported
        (first,) = bare.json("app", "backups", "shop")
        bare.ok("unit", "destroy", "backup.shop.timer", "backup.shop.service")
        assert "deletes 1 of those that this cluster has made" in apply(1).stdout
        assert bare.json("app", "backups", "shop", repository) == [first]
        assert "1 applied" in apply(1, "--allow", "retention").stdout
        deleted = f"deleted the old backups {first['snapshot']}\n"
        wait_until("the id that was listed", lambda: deleted in bare.ok("unit", "logs", "backup.shop"))
        (second,) = bare.json("app", "backups", "shop")
        assert second != first


@pytest.mark.skipif(bool(engine.missing()), reason=engine.missing())
def test_a_volume_of_the_engine_moves_with_its_backups(bare: Shop) -> None:
    """The old engine forgets it, and backups go on although the engines keep their data at different paths."""
    with ExitStack() as stack:
        engines = {name: engine.EngineHere() for name in ("h1", "h2")}
        for one in engines.values():
            stack.callback(one.end)
            one.start()
            one.make_image()
        stack.callback(bare.stop)
        bare.found(1, 0, "--engine", engines["h1"].url)
        bare.join(2, "agent", "--engine", engines["h2"].url)
        wait_until("the agent", lambda: len(bare.ready()) == 2)
        bare.submit("shop.container", CONTAINER)
        data = {name: one.dir / "data/volumes/data/_data" for name, one in engines.items()}
        wait_for_rows(data["h2"], 1)
        bare.back_up("data", str(bare.folder / "backups"))
        bare.ok("volume", "move", "data", "h1")
        wait_for_rows(data["h1"], 2)
        client = stack.enter_context(engines["h2"].client())
        assert not client.volumes()["Volumes"], json.dumps(client.volumes())
        bare.ok("unit", "restart", "backup-data")
        bare.ok("volume", "restore", "data", "--machine", "h2")
        wait_for_rows(data["h2"], 3)
        assert data["h2"].stat().st_mode == data["h1"].stat().st_mode == 0o41777

        with engines["h1"].client() as other:  # the operator has put the volume into a directory of their own
            other.remove_volume("data")
            (bare.folder / "srv").mkdir()
            other.create_volume("data", driver_opts={"type": "none", "o": "bind", "device": str(bare.folder / "srv")})
        bare.ok("volume", "move", "data", "h1")
        wait_for_rows(bare.folder / "srv", 4)
