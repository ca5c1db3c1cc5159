"""Presses Tab in an interactive bash, against a real host."""

from __future__ import annotations

import os
import pty
import select
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import Cluster, argosy_command, environment, running

#: Ctrl-T writes the line into a file, and clears it.
START = """
eval "$(_ARGOSY_COMPLETE=bash_source argosy)"
bind -x '"\\C-t": printf %s "$READLINE_LINE" > typed && mv typed line; READLINE_LINE='
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        names = ("api@.service", "db\\x2dold:1.service")
        made.ask("unit.submit", files=[{"name": name, "content": "[Service]\nExecStart=/bin/true\n"} for name in names])
        made.ask("unit.load", units=["api@17"], no_block=True)
        yield made


@pytest.fixture
def tab(tmp_path: Path) -> Iterator[Callable[[str], tuple[str, bytes]]]:
    """Types a text and Tab; returns the line, and what the terminal has shown."""
    (tmp_path / "bashrc").write_text(START)
    path = f"{Path(argosy_command()).parent}:{os.environ['PATH']}"
    variables = environment(tmp_path, PATH=path, HOME=str(tmp_path), TERM="dumb", INPUTRC=os.devnull)
    ours, theirs = pty.openpty()
    command = ["setsid", "--ctty", "bash", "--noprofile", "--rcfile", "bashrc", "-i"]
    shell = subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, cwd=tmp_path, env=variables)

    def press(text: str) -> tuple[str, bytes]:
        line, shown = tmp_path / "line", b""
        line.unlink(missing_ok=True)
        os.write(ours, text.encode() + b"\t\x14")
        wait_until("bash has completed the line", line.exists)
        while select.select([ours], [], [], 0)[0]:
            shown += os.read(ours, 65536)
        return line.read_text(), shown

    try:
        press("")
        yield press
    finally:
        shell.kill()
        shell.wait()
        os.close(ours)
        os.close(theirs)


def test_bash_completes_names(cluster: Cluster, tab: Callable[[str], tuple[str, bytes]]) -> None:
    start = f"argosy --context {cluster.context} --endpoint {cluster.transport(1)} "
    for typed, completed in (
        ("unit status api@1", "unit status api@17.service "),
        ("unit cat d", "unit cat db\\\\x2dold:1.service "),
        ("unit cat db\\\\x2dold:", "unit cat db\\\\x2dold:1.service "),
        ("unit cat 'db", "unit cat 'db\\x2dold:1.service' "),
        ("unit logs --machine=", "unit logs --machine=m1 "),
        ("unit submit bashr", "unit submit bashrc "),
    ):
        wait_until(completed, lambda: tab(start + typed)[0] == start + completed)  # it gives up on a busy machine


def test_bash_shows_no_error(tab: Callable[[str], tuple[str, bytes]]) -> None:
    line, shown = tab("argosy --context missing.toml unit cat a")
    assert line == "argosy --context missing.toml unit cat a" and b"argosy:" not in shown
