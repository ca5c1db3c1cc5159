"""Builds and transfers report their progress in a pipe."""

from __future__ import annotations

import threading

import pytest

from argosy.cli.images import docker
from argosy.cli.output import pulse, show
from argosy_core.rules.unitfile.container.build_file import BuildFile

from ....waiting import wait_until


@pytest.fixture
def await_line(monkeypatch, capsys):
    monkeypatch.setattr(pulse, "FIRST_S", 0.01)
    monkeypatch.setattr(pulse, "NEXT_S", 0.01)
    return lambda text: wait_until(text, lambda: text in capsys.readouterr().err)


def test_a_transfer_is_reported_although_it_stalls(await_line):
    with show.progress("web", 2048) as advance:
        advance(1024)
        await_line("argosy: web: 1")


@pytest.mark.parametrize("step", ["Step 2/5 : RUN login secret", "#7 [linux/amd64 build  2/5] RUN login secret"])
def test_a_build_is_reported_without_its_commands(await_line, monkeypatch, tmp_path, step):
    program = tmp_path / "docker"
    program.write_text(f"#!/bin/sh\necho '{step}'\nuntil [ -e end ]; do sleep 0.01; done\n")
    program.chmod(0o755)
    monkeypatch.setattr(docker, "program", lambda: str(program))
    wanted = BuildFile(["web"], ".", "", [], inline="FROM scratch")
    build = threading.Thread(target=docker._build, args=("web.build", wanted, tmp_path, [], False))
    build.start()
    try:
        await_line("argosy: building web.build: step 2/5 (")
    finally:
        (tmp_path / "end").touch()
        build.join()
