"""Secrets on real machines: no value in any file but those of the units, and back after the loss of everything."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.storage.sealing import SealError, systemd_creds
from argosy.drivers.units.credentials import Credentials

from ...waiting import wait_until
from ..cluster import Cluster, port_offset, run_argosy, running
from ..conftest import Made
from ..membership.test_repair import host

VALUE = "s3cret-of-the-database"
#: Prints the path of its secrets, never their values; runs as a separate user where the tests may use one.
UNIT = f"""[Service]
{"User=nobody" if os.geteuid() == 0 else ""}
ExecStartPre=/bin/test -s ${{CREDENTIALS_DIRECTORY}}/db
ExecStart=/bin/sh -c 'echo "files $(ls $CREDENTIALS_DIRECTORY), variable of $${{#PW}}"; exec sleep 1000'
Restart=always
RestartSec=100ms
[X-Argosy]
OnPartition=keep
Secret=db
Secret=db,type=env,target=PW
"""


@pytest.fixture(scope="module")
def one(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A single machine."""
    with running(tmp_path_factory.mktemp("one"), 1) as made:
        yield made


def set_secret(cluster: Cluster, name: str, value: str) -> None:
    file = cluster.home / "value"
    file.write_text(value)
    cluster.ok("secret", "set", name, "--file", str(file))
    file.unlink()


def files_with(folder: Path, text: str) -> list[str]:
    """Every file below a folder that holds a text."""
    found = [path for path in folder.rglob("*") if path.is_file() and not path.is_symlink()]
    return [str(path.relative_to(folder)) for path in found if text.encode() in path.read_bytes()]


def started(cluster: Cluster, name: str) -> Path:
    """Start a unit with secrets; returns the directory of their files."""
    cluster.submit(name, UNIT)
    cluster.start(name)
    wait_until("its output", lambda: f"files db, variable of {len(VALUE)}" in cluster.log(name))
    return Credentials(cluster.dir / "m1").folder(f"{name}.service")


def test_a_process_gets_secrets_that_only_its_user_can_read(one: Cluster) -> None:
    set_secret(one, "db", VALUE)
    folder = started(one, "u")
    about = (folder / "db").stat()
    assert (folder / "db").read_text() == VALUE
    assert about.st_mode & 0o777 == 0o400
    assert about.st_uid == Path(f"/proc/{one.row('u')['pid_or_container']}").stat().st_uid
    set_secret(one, "db", VALUE[::-1])
    pid = one.row("u")["pid_or_container"]
    os.kill(pid, signal.SIGKILL)
    wait_until("its next run", lambda: (row := one.row("u"))["active"] == "active" and row["pid_or_container"] != pid)
    assert (folder / "db").read_text() == VALUE[::-1], "a run gets the value of its start"
    one.ok("unit", "stop", "u")
    assert not folder.exists(), "the files outlived the unit"
    one.destroy("u")


def test_no_file_of_a_machine_holds_a_secret_in_plain_text(one: Cluster) -> None:
    """Not the log of the store, its snapshots and backups, the shims' notes, or the units' logs."""
    set_secret(one, "db", VALUE)
    started(one, "v")
    one.ok("cluster", "snapshot", "save", str(one.dir / "backup"))
    one.ok("secret", "rotate")
    assert files_with(one.dir, VALUE) == []
    shown = one.ok("unit", "status", "v") + one.ok("secret", "list") + one.ok("unit", "cat", "v")
    assert VALUE not in shown
    one.destroy("v")


def test_a_unit_keeps_its_secrets_while_its_host_process_is_replaced(one: Cluster) -> None:
    set_secret(one, "db", VALUE)
    folder = started(one, "w")
    pid = one.row("w")["pid_or_container"]
    one.await_new_host("m1", one.kill_host("m1"))
    one.await_ready()
    assert one.row("w")["pid_or_container"] == pid
    assert (folder / "db").read_text() == VALUE
    one.destroy("w")
    assert not folder.exists()


def test_a_unit_without_its_secret_fails_and_says_which(one: Cluster) -> None:
    one.submit("x", UNIT.replace("Secret=db", "Secret=absent").replace("Restart=always", ""))
    refused = one.argosy("unit", "start", "x")
    assert refused.returncode == 1
    assert "secret absent is not kept in the cluster; argosy secret set absent" in refused.stderr
    one.destroy("x")


def can_seal() -> bool:
    try:
        return bool(systemd_creds("encrypt", b"x"))
    except SealError:
        return False


@pytest.mark.skipif(not can_seal(), reason="needs root and systemd-creds (systemd 250 or later)")
def test_a_moved_disk_gives_secrets_only_with_the_recovery_key(make_cluster: Made) -> None:
    """The data directory of a single voter holds no key in plain text, and another machine cannot unseal it."""
    cluster = make_cluster(1)
    set_secret(cluster, "db", VALUE)
    recovery_key = cluster.home / "recovery.key"
    recovery_key.write_text(cluster.ok("secret", "recovery-key"))
    key = recovery_key.read_text().split()[-1]
    assert files_with(cluster.dir, key) == []
    cluster.local("kill", "m1")
    move_to_another_machine(cluster.dir / "m1")
    cluster.local("boot", "m1")
    cluster.await_ready()
    cluster.submit("moved", UNIT)
    cluster.ok("unit", "start", "moved", "--no-block")
    wait_until("the reason", lambda: "argosy secret recover FILE" in cluster.argosy("unit", "status", "moved").stdout)
    cluster.ok("secret", "recover", str(recovery_key))
    wait_until("its output", lambda: f"files db, variable of {len(VALUE)}" in cluster.log("moved"))
    assert files_with(cluster.dir, key) == []
    cluster.destroy("moved")


@pytest.mark.skipif(not can_seal(), reason="needs root and systemd-creds (systemd 250 or later)")
def test_a_moved_disk_gets_the_keys_from_another_voter(make_cluster: Made) -> None:
    cluster = make_cluster(3)
    set_secret(cluster, "db", VALUE)
    folder = cluster.dir / "m3" / "identity"
    wait_until("the keys on m3", (folder / "keyring").exists)
    cluster.local("kill", "m3")
    move_to_another_machine(cluster.dir / "m3")
    before = (folder / "keyring").read_bytes()
    cluster.local("boot", "m3")
    wait_until("the keys on m3", lambda: (folder / "keyring").read_bytes() != before)
    assert (folder / "keyring.unreadable").read_bytes() == before
    assert "argosy secret recover FILE" in (cluster.dir / "m3" / "host.log").read_text()


def move_to_another_machine(folder: Path) -> None:
    """Make its keyring what it would be there: sealed with the key of a machine that is not this one."""
    path = folder / "identity" / "keyring"
    head, _, content = path.read_bytes().partition(b"\n")
    mark, _, sealed = head.rpartition(b":")
    path.write_bytes(mark + b":" + sealed[:-8] + sealed[-8:].swapcase() + b"\n" + content)


@pytest.mark.parametrize("has_key", [True, False])
def test_secrets_after_the_loss_of_all_machines(has_key: bool, make_cluster: Made, tmp_path: Path) -> None:
    """With the recovery key all units start; without it those without secrets do, and the rest report why not."""
    lost = make_cluster(1)
    set_secret(lost, "db", VALUE)
    lost.submit("needs", UNIT)
    lost.submit("free", "[Service]\nExecStart=/bin/sleep 1000\n")
    lost.start("needs", "free")
    key, saved = tmp_path / "recovery.key", tmp_path / "backup.snap"
    key.write_text(lost.ok("secret", "recovery-key"))
    lost.ok("cluster", "snapshot", "save", str(saved))
    lost.down()
    with port_offset(1) as offset:
        where = ["--data-dir", str(tmp_path / "new"), "--name", "again", "--transport", f"127.0.0.1:{7001 + offset}"]
        where += ["--client", f"127.0.0.1:{4001 + offset}"]
        more = ["--recovery-key", str(key)] if has_key else []
        done = run_argosy(tmp_path, "cluster", "snapshot", "restore", str(saved), *where, *more, "--json")
        assert done.returncode == 0, done.stderr
        assert json.loads(done.stdout)["locked"] == ({} if has_key else {"db": ["needs.service"]})
        context = ["--context", str(tmp_path / "new" / "context.toml")]

        def units() -> dict[str, tuple[str, str]]:
            listed = run_argosy(tmp_path, *context, "unit", "list", "--json")
            rows = json.loads(listed.stdout) if listed.returncode == 0 else []
            return {row["unit"]: (row["active"], row.get("problem", "")) for row in rows}

        with host(tmp_path, *where):
            wait_until("the unit without secrets", lambda: units().get("free.service", ("",))[0] == "active")
            if not has_key:
                missing = "the secret db is encrypted with the key"
                wait_until(
                    "the reason", lambda: missing in run_argosy(tmp_path, *context, "unit", "status", "needs").stdout
                )
                done = run_argosy(tmp_path, *context, "secret", "recover", str(key))
                assert done.returncode == 0, done.stderr
            wait_until("the unit with a secret", lambda: units()["needs.service"][0] == "active")
            done = run_argosy(tmp_path, *context, "unit", "destroy", "needs", "free")
            assert done.returncode == 0, done.stderr
