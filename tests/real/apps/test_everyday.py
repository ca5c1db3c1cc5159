"""The everyday commands, with PostgreSQL on an agent."""

from __future__ import annotations

import os
import re
import shlex
import signal
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network

from ... import docker_compose
from ...waiting import PATIENCE_S, wait_until
from ..cluster import argosy_command, environment
from ..network.machine import child_of
from ..network.site import missing, running_site
from . import stock_images
from .project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

DATA = "/var/lib/postgresql/data"


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("everyday"), 1, 1) as site:
        for machine in site.machines.values():
            stock_images.load(machine.engine(), stock_images.POSTGRES)
        project = Project(site, "desk", TOKEN="t0ken")
        project.deploy()
        yield project


def piped(desk: Project, line: str, data: bytes = b"", status: int = 0) -> subprocess.CompletedProcess[bytes]:
    site = desk.site
    command = site.client.command(
        argosy_command(), f"--context={site.folder}/h1/context.toml", "app", *shlex.split(line)
    )
    done = subprocess.run(
        command, input=data, capture_output=True, env=environment(site.folder), timeout=PATIENCE_S, check=False
    )
    assert done.returncode == status, done.stderr.decode()
    return done


def await_no_one_off(desk: Project) -> None:
    def left() -> list[str]:
        names = [row["unit"] for row in desk.site.json("unit", "list")]
        for machine in desk.site.machines.values():
            with closing(machine.engine()) as engine:
                names += [one["Names"][0] for one in engine.containers(all=True)]
        return [name for name in names if "-run-" in name]

    wait_until("the end of all one-off containers", lambda: not left())


@pytest.mark.parametrize("verb", ["exec", "run --rm"])
def test_pipes_terminals_options_and_statuses_are_passed_on(desk: Project, verb: str) -> None:
    data = os.urandom(5_000_000)
    done = piped(desk, f"{verb} desk web sh -c 'cat; cat /run/secrets/token >&2; exit 7'", data, status=7)
    assert (done.stdout == data, done.stderr) == (True, b"t0ken")
    done = piped(desk, f"{verb} -u postgres desk db -w /usr -e 'A=$b %n' -- sh -c 'echo $(id -u) $PWD $A; pg_ctl -V'")
    assert done.stdout.startswith(b"999 /usr $b %n\npg_ctl")
    assert b"/dev/" in piped(desk, f"{verb} -it desk web tty").stdout


def test_a_one_off_container_says_why_it_cannot_start(desk: Project) -> None:
    assert "not found" in desk.run(127, "run", "web", "nothing")
    await_no_one_off(desk)


def test_a_database_gets_no_second_server(desk: Project) -> None:
    assert "second server" in desk.run(1, "run", "db")
    assert "second server" in desk.run(1, "scale", "db=2")
    assert "Read-only file system" in desk.run(1, "run", "db", "sh", "-c", "gosu postgres postgres")


def test_a_stopped_database_is_repaired_and_started_as_a_dependency(desk: Project, tmp_path: Path) -> None:
    desk.run(0, "stop", "db")
    assert "not running" in desk.run(1, "exec", "db", "true")
    assert "reset" in desk.run(0, "run", "-u", "postgres", "db", "pg_resetwal", DATA)
    (file := tmp_path / "postgresql.auto.conf").write_text("work_mem = 7MB\n")
    assert "none of its volumes" in desk.run(1, "cp", str(file), "db:/etc")
    desk.run(0, "cp", str(file), f"db:{DATA}")
    assert "7MB" in desk.run(0, "run", "report", "psql", "-Atc", "show work_mem")


def test_nothing_is_left_of_a_client_that_dies_and_a_slow_reader_loses_nothing(desk: Project) -> None:
    slow = desk.start("run", "web", "seq", "3000000")
    assert slow.stdout.readline() == "1\n"
    for number in (signal.SIGINT, signal.SIGKILL):
        for verb in ("exec", "run"):
            client = desk.start(verb, "web", "sh", "-c", "trap exit TERM; echo up; sleep 4321 & wait")
            assert client.stdout.readline() == "up\n"
            os.kill(child_of(client), number)
            client.communicate(timeout=PATIENCE_S)
    wait_until("the end of the commands", lambda: "4321" not in desk.shell("web", "ps").stdout)
    wait_until("only the slow one", lambda: sum("-run-" in unit for unit in desk.containers()) == 1)
    with slow:
        assert slow.stdout.read().count("\n") == 2_999_999
    assert slow.returncode == 0
    await_no_one_off(desk)


def test_detached_commands_go_on(desk: Project) -> None:
    desk.run(0, "exec", "-d", "web", "sh", "-c", "until test -e /tmp/go; do sleep 0.1; done; echo on > /tmp/went")
    assert desk.read("web", "touch /tmp/go; cat /tmp/went") == "on"
    unit = desk.run(0, "run", "-d", "web", "echo", "from afar").split()[-1]
    wait_until("its log", lambda: "from afar" in desk.site.ok("unit", "logs", unit))
    await_no_one_off(desk)


def test_files_are_copied_both_ways_and_no_link_is_followed(desk: Project, tmp_path: Path) -> None:
    (tree := tmp_path / "tree/sub").mkdir(parents=True)
    (tree / "big").write_bytes(data := os.urandom(9_000_000))
    (tree / "link").symlink_to("/etc")
    desk.run(0, "cp", str(tree.parent), "web:/tmp")
    desk.run(0, "cp", "web:/tmp/tree", str(tmp_path / "back"))
    assert (tmp_path / "back/sub/big").read_bytes() == data and (tmp_path / "back/sub/link").readlink() == Path("/etc")
    piped(desk, "cp desk - web:/www", piped(desk, "cp desk web:/tmp/tree/sub -").stdout)
    desk.run(0, "cp", "web:/www/sub/.", str(tmp_path))
    assert (tmp_path / "big").read_bytes() == data
    assert "no such file" in desk.run(1, "cp", "web:/nothing", str(tmp_path))
    assert "no such file" in desk.run(1, "cp", str(tree / "big"), "web:/no/thing")
    assert "is a link" in desk.run(1, "cp", str(tree / "big"), "web:/www/sub/link")
    (tree / "link").unlink()
    (tree / "link").mkdir()
    (tree / "link/planted").touch()
    desk.run(1, "cp", str(tree), "web:/www")
    assert desk.shell("web", "test -e /etc/planted").returncode == 1


def test_a_forwarded_database_serves_a_pool_and_asks_for_its_password(desk: Project) -> None:
    hello = struct.pack("!II", 23, 3 << 16) + b"user\0postgres\0\0"
    with desk.start("forward", "db", "0:5432") as client, ExitStack() as stack:
        stack.callback(os.kill, child_of(client), signal.SIGTERM)
        address = "127.0.0.1", int(re.search(r":(\d+)", client.stdout.readline())[1])
        with in_network(desk.site.client.process):
            pool = [stack.enter_context(socket.create_connection(address, PATIENCE_S)) for _ in range(20)]
        for connection in pool:
            connection.sendall(hello)
            assert b"SCRAM-SHA-256" in connection.recv(100)
        pool[0].shutdown(socket.SHUT_WR)
        assert pool[0].recv(100) == b""
    assert "port 5432; unit desk-db.service" in desk.site.ok("access", "log", "--json")


def test_replicas_share_the_name_until_a_deployment_whose_job_runs_on_time(desk: Project) -> None:
    desk.run(0, "scale", "web=2")
    assert desk.run(0, "exec", "--index=2", "web", "sh", "-c", "echo $ARGOSY_UNIT") == "desk-web@2.service\n"
    ask = partial(desk.run, 0, "run", "web", "sh", "-c", "for n in $(seq 20); do probe get web 80; done; true")
    wait_until("answers of both", lambda: {"desk-web.service", "desk-web@2.service"} <= set(ask().split()))
    assert desk.status()["schedules"][0]["last"] is None
    (desk.folder / "stray.timer").touch()
    assert "not deployed (stray.timer)" in desk.deploy(WHEN="*:*:0/10")
    wait_until("the job", lambda: desk.status()["schedules"][0]["result"] == "succeeded")
    assert "NEXT RUN" in desk.run(0, "status") and "web@2" not in desk.containers()
    desk.run(0, "exec", "-u", "postgres", "db", "psql", "-c", "table reports")
    desk.run(0, "stop")
    assert (desk.containers(), desk.status()["state"]) == ({}, "stopped")
    desk.run(0, "start")
    assert desk.status()["state"] == "running"
