"""Shipped files as real processes and containers see them, and an import into a real volume."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.cli.files.imports import fill_volumes
from argosy.cli.files.shipping import ship_files
from argosy.cli.session import ClientSession
from argosy.cli.units.files import read_files
from argosy.drivers.units.shipped_files import root_of

from ...waiting import wait_until
from .. import booted, engine
from ..cluster import STAYS, Cluster, running

SCRIPT = """#!/bin/sh
cd "$1"
echo $(cat text link) $(od -An -tx1 binary) $(stat -c %a empty text run) $(touch text 2>/dev/null || echo read-only)
"""
SEEN = "hello hello 00 ff 0a 755 644 755 read-only"
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def write_site(folder: Path) -> Path:
    site = folder / "site"
    (site / "empty").mkdir(parents=True, exist_ok=True)
    (site / "text").write_text("hello\n")
    (site / "binary").write_bytes(b"\0\xff\n")
    (site / os.fsdecode(b"caf\xe9")).write_text("a name that is not UTF-8")
    (site / "-no content, at all: $x%i").touch(0o600)
    (site / "run").write_text(SCRIPT)
    (site / "run").chmod(0o700)
    if not (site / "link").is_symlink():
        (site / "link").symlink_to("text")
    return site


def start(cluster: Cluster, name: str, text: str, own: str) -> None:
    write_site(cluster.home)
    cluster.ok("unit", "start", str(cluster.write_unit(name, f"{text}\n[X-Argosy]\n{STAYS}\n{own}\n")))


def process(settings: str) -> str:
    command = "/bin/sh -c '${ARGOSY_FILES}/site/run ${ARGOSY_FILES}/site; exec sleep 999'"
    return f"[Service]\nExecStart={command}\n{settings}"


def sees_the_site(cluster: Cluster, unit: str, times: int = 1) -> None:
    wait_until(f"{unit} to read its files", lambda: cluster.log(unit).count(SEEN) == times)


@as_root
def test_a_process_has_its_files_and_no_other_user_does(tmp_path: Path) -> None:
    with running(tmp_path, 1) as cluster:
        start(cluster, "web.service", process("User=nobody"), "File=site\nFile=site/text,target=key,mode=0400")
        sees_the_site(cluster, "web.service")
        root = root_of(cluster.dir / "m1")

        def can_read(user: int, path: str) -> bool:
            command = ["cat", root / "web.service/files" / path]
            return not subprocess.run(command, user=user, group=65534, capture_output=True, check=False).returncode

        assert can_read(65534, "key") and not can_read(1, "site/text")
        cluster.local("kill", "m1")
        (root / "gone.service").mkdir()
        cluster.local("boot", "m1")
        sees_the_site(cluster, "web.service", 2)
        cluster.destroy("web")
        wait_until("all files to be removed", lambda: not root.exists())


@pytest.fixture
def with_engine(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "cluster").mkdir()
    with engine.running_engine() as here, running(tmp_path / "cluster", 1, engine=here.url) as cluster:
        yield cluster
        cluster.destroy_all()


@pytest.mark.skipif(bool(engine.missing()), reason=engine.missing())
def test_a_container_has_its_files_and_an_imported_volume(with_engine: Cluster) -> None:
    cluster, volume = with_engine, f"imported-{os.getpid()}"
    commands = "/srv/run /srv; cat /etc/greeting ${ARGOSY_FILES}/site/text /srv/-no* /etc/none; stat -c %%u:%%a /srv/data/text; sleep 999"
    text = (
        f"[Container]\nImage={engine.IMAGE}\nNetwork=host\nPull=never\nUser=33\nStopTimeout=0\nVolume={volume}:/srv/data\n"
        f"Exec=sh -c '{commands}'\n[X-Argosy]\n{STAYS}\n"
        "File=site,target=/srv\nFile=site/text,target=/etc/greeting,mode=0400,uid=33\nFile=site/text\n"
        "File=site/-no content, at all: $x%%i,target=/etc/none\n"
    )
    path, data = cluster.write_unit("box.container", text), write_site(cluster.home / "data")
    write_site(cluster.home)
    os.chown(data / "text", 999, 999)
    (data / "text").chmod(0o640)
    session = ClientSession(context=str(cluster.context))
    fill_volumes(session, ship_files(session, read_files([str(path)]), dry_run=True), {volume: data}, dry_run=False)
    session.client().close()
    cluster.ok("unit", "start", str(path))
    wait_until("the container's output", lambda: cluster.log("box.service")[-4:] == [SEEN, "hello", "hello", "999:640"])


@pytest.mark.in_booted_machine
def test_units_of_systemd_have_their_files(tmp_path: Path) -> None:
    with running(tmp_path, 1) as cluster:
        for name, settings in (
            ("strict.service", "User=nobody\nProtectSystem=strict\nPrivateTmp=yes\nProtectHome=yes"),
            ("dynamic.service", "DynamicUser=yes\nExecStartPre=+/bin/test -x ${ARGOSY_FILES}/site/run"),
        ):
            start(cluster, name, process(settings), "File=site")
            sees_the_site(cluster, name)


@pytest.mark.skipif(bool(booted.missing()), reason=booted.missing())
def test_the_test_of_this_file_passes_where_systemd_runs_units(tmp_path: Path) -> None:
    (tmp_path / "shared").mkdir()
    machine = booted.Booted(tmp_path, tmp_path / "shared")
    try:
        machine.start()
        words = ("-p", "no:cacheprovider", "--basetemp=/tmp/tests", "-m", "in_booted_machine")
        file = str(Path(__file__).relative_to(booted.ROOT))
        done = machine.run(sys.executable, "-m", "pytest", *words, file, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
    finally:
        machine.end()
