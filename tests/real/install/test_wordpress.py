"""The founding example: the demo plays it, and the commands of its page then run on the demo's machines."""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from argosy.cli.commands.demo import demo
from argosy.cli.demo.lab.cluster import NAMES, Cluster, missing, missing_for_storage
from argosy.cli.demo.wordpress import play
from argosy.cli.demo.wordpress.blog import HOST, TITLE

from ... import docker_compose
from ...test_tidy import ROOT
from ...waiting import PATIENCE_S, wait_until
from ..cluster import argosy_command, environment, port_offset, processes_of
from .test_docs import WORDPRESS, commands, elsewhere

#: Seconds for the whole demo, with the download of its packages, on a busy machine.
DEMO_S = 1500.0


@contextmanager
def playing(folder: Path, offset: int) -> Iterator[subprocess.Popen[bytes]]:
    """The demo, which writes to the file ``said``."""
    variables = environment(folder, XDG_CACHE_HOME=str(ROOT / ".cache"), ARGOSY_COMPOSE=str(docker_compose.program()))
    command = [argosy_command(), "demo", "--app=wordpress", f"--dir={folder}", f"--port-offset={offset}"]
    with (folder / "said").open("wb") as said:
        process = subprocess.Popen(command, env=variables, stdout=said, stderr=said, start_new_session=True)
    try:
        yield process
    finally:
        process.terminate()
        process.wait(PATIENCE_S)


def follow_the_tutorial(folder: Path, port: int) -> None:
    """The demo has done the first command and the edit; its machines are reached at a port of loopback."""
    own = folder / play.FOLDER
    for command in commands(WORDPRESS):
        if not elsewhere(command) and not command.stays_open:
            text = command.text.replace("examples/wordpress", shlex.quote(str(own / "wordpress")))
            text = text.replace("--resolve $DOMAIN:443:10.0.0.1", f"--connect-to ::127.0.0.1:{port} --noproxy '*'")
            variables = environment(folder, PATH=f"{own}:{os.environ['PATH']}", DOMAIN=HOST)
            done = subprocess.run(
                ["bash", "-c", text],
                cwd=folder,
                env=variables,
                capture_output=True,
                text=True,
                timeout=DEMO_S,
                check=False,
            )
            assert done.returncode == 0, f"{text}: {done.stderr}{done.stdout}"
            if text.startswith("curl"):
                assert TITLE in done.stdout
            elif text.startswith("argosy app deploy"):
                assert "nothing to change" in done.stdout
            elif text.startswith("argosy unit cat"):
                assert f"Route={HOST}" in done.stdout


@pytest.mark.timeout(2 * DEMO_S)
def test_the_demo_and_the_tutorial_work_and_leave_nothing_behind(tmp_path: Path) -> None:
    if reason := missing() or missing_for_storage():
        pytest.skip(reason)
    said = (tmp_path / "said").read_text
    with port_offset(3) as offset, playing(tmp_path, offset) as process:
        wait_until("the demo's last step", lambda: process.poll() is not None or "Ctrl-C" in said(), DEMO_S)
        assert process.poll() is None, said()
        assert re.findall(r"rehearsal \d of blog: (\w+)", said()) == ["failed", "passed"]
        assert re.search(r"broke only the clone: \d{2,} requests, 0 failed", said())
        assert re.search(r"version 2: \d{3,} requests, 0 failed", said())
        assert re.findall(r"cutting the power of \w+, which runs (\w+)", said())[0] == "db"
        assert sorted(re.findall(r"wrote another post without (\w+)", said())) == list(NAMES)
        assert len(set(re.findall(r"read the post and its picture back: (\S+)", said()))) == 1 + len(NAMES)
        spaces = list(Path("/run/netns").glob(f"argosy-{Cluster(tmp_path / play.FOLDER).tag}-*"))
        assert len(spaces) == 5
        follow_the_tutorial(tmp_path, play.PORT + offset)
        os.killpg(process.pid, signal.SIGINT)  # as a terminal does
        assert process.wait(PATIENCE_S) == 0, said()
    assert processes_of(tmp_path) == []
    assert [space for space in spaces if space.exists()] == []
    assert not (tmp_path / play.FOLDER).exists()


@pytest.mark.slow("It adds little to the merge check.")
def test_the_demo_says_that_it_needs_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    done = CliRunner().invoke(demo, ["--app=wordpress", f"--dir={tmp_path}"])
    assert (done.exit_code, "sudo make demo APP=wordpress" in done.output) == (1, True)
    assert list(tmp_path.iterdir()) == []
