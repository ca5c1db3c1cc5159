"""A developer's checkout and screen, in front of a simulated cluster."""

from __future__ import annotations

import io
import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import chdir, contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any

import pytest

from argosy.cli.main import cli
from argosy.cli.output import screen

from ...journeys.site import Setting, Site, open_site

COMPOSE = """\
services:
  web:
    image: r.test/app:1
    restart: always
    ports: ["8080:80"]
    environment: {THEME: light, DB_PASSWORD: first-password}
    depends_on: [db]
    deploy: {update_config: {monitor: 2s}}
  worker:
    image: r.test/app:1
    restart: always
    deploy: {update_config: {monitor: 2s}}
  db:
    image: r.test/db:1
    restart: always
    ports: ["5432:5432"]
    volumes: ["rows:/rows"]
    deploy: {update_config: {monitor: 2s}}
volumes:
  rows:
"""
_GIT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"} | {
    f"GIT_{role}_{field}": value
    for role in ("AUTHOR", "COMMITTER")
    for field, value in {"NAME": "dev", "EMAIL": "dev@shop.test", "DATE": "1700000000 +0000"}.items()
}


class Terminal(io.StringIO):
    """A stream that keeps what stays on a screen when lines are erased and redrawn."""

    def isatty(self) -> bool:
        return True

    def getvalue(self) -> str:
        lines = [""]
        for piece in re.split(r"(\x1b\[[0-9;?]*\w|\r|\n)", super().getvalue()):
            if piece == "\n":
                lines.append("")
            elif piece == "\x1b[1A":  # The cursor moves up.
                assert not lines.pop()
            elif piece == "\x1b[2K":  # The line is erased.
                lines[-1] = ""
            elif not piece.startswith(("\x1b", "\r")):
                lines[-1] += piece
        return "\n".join(line.rstrip() for line in lines)


class Desk:
    """Edits the project ``shop``, and runs commands in its folder."""

    def __init__(self, site: Site, folder: Path, has_terminal: bool) -> None:
        self.site = site
        self.folder = folder
        self.transcript = ""
        self._has_terminal = has_terminal
        folder.mkdir()
        (folder / "compose.yaml").write_text(COMPOSE)
        for tag in ("db:1", "app:1", "app:2", "app:3", "app:3-crashes"):
            site.publish(f"r.test/{tag}")

    def edit(self, old: str, new: str) -> None:
        file = self.folder / "compose.yaml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def commit(self, subject: str) -> str:
        """Commit everything, and return the hash."""
        for words in (["init", "-q"], ["add", "."], ["commit", "-q", "--allow-empty", "-m", subject]):
            subprocess.run(["git", *words], cwd=self.folder, env=_GIT, check=True)
        return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=self.folder, env=_GIT, text=True).strip()

    def run(self, command: str, status: int = 0) -> str:
        """Return both streams of a command as they are interleaved, and add them to the transcript."""
        stream = Terminal() if self._has_terminal else io.StringIO()
        console = type(screen.console)(file=stream, width=300, highlight=False, _environ={"TERM": "xterm"})
        with (
            pytest.MonkeyPatch.context() as patch,
            chdir(self.folder),
            redirect_stdout(stream),
            redirect_stderr(stream),
        ):
            patch.setattr(screen, "console", console)
            patch.setattr("argosy.cli.images.docker.present", self.site.own_images)
            with pytest.raises(SystemExit) as ended:
                cli(command.split(), prog_name="argosy")
        output = stream.getvalue()
        assert ended.value.code == status, output
        self.transcript += f"$ argosy {command}\n{output}"
        return output

    def json(self, command: str) -> Any:
        return json.loads(self.site.run(*command.split(), "--json", cwd=self.folder).stdout)


@contextmanager
def open_desk(folder: Path, has_terminal: bool = False, has_storage: bool = False, machines: int = 1) -> Iterator[Desk]:
    with open_site(folder, Setting(seed=1, machines=machines, has_storage=has_storage)) as site:
        yield Desk(site, folder / "shop", has_terminal)
