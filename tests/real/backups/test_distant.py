"""Commands wait for a large and slow repository, and show how far its listing has come."""

from __future__ import annotations

import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from actors.operator.verbs.backups import rebuild as verbs
from argosy.cli.output.listing_progress import LINE_S
from argosy.cli.session import ClientSession
from transport.local import SOCKET_NAME

from ...outside.distant_repository import grow, serving
from ...waiting import PATIENCE_S, wait_until
from . import distant

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("restic"), reason="needs root and restic")
SNAPSHOTS = 300


def test_a_listing_outlasts_the_commands_timeout_and_serves_the_whole_rebuild(tmp_path: Path, capsys) -> None:
    distant.back_up_and_lose(tmp_path)
    own = set(os.listdir(tmp_path / "repository/snapshots"))
    grow(tmp_path / "repository", distant.PASSWORD, SNAPSHOTS)
    others = set(os.listdir(tmp_path / "repository/snapshots")) - own
    with serving(tmp_path / "repository") as server, distant.cluster(tmp_path / "new", 1) as new:
        requests = count()
        is_shown = threading.Event()
        server.admit = lambda: next(requests) < 100 or is_shown.wait(PATIENCE_S)
        printed: list[str] = []

        def list_through(endpoint: str) -> int:
            """The timeout would end before the first line of progress."""
            query = verbs.LIST.query(server.address, {"restic-password": distant.PASSWORD.encode()})
            with closing(ClientSession(str(new.folder / "h1/context.toml"), endpoint)) as session:
                return len(session.fetch(query, LINE_S))

        def both_show_progress() -> bool:
            printed.append(capsys.readouterr().err)
            return "".join(printed).count(f"reading the repository's snapshots: 100 of {SNAPSHOTS}") >= 2

        with ThreadPoolExecutor() as threads:
            listed = threads.map(list_through, [new.address(1), f"unix://{new.folder}/h1/{SOCKET_NAME}"])
            wait_until("the progress", both_show_progress)
            is_shown.set()
            assert list(listed) == [SNAPSHOTS - 1] * 2  # One is the note that records a success, and no backup.

        new.ok(*distant.rebuild_command(tmp_path, server.address))
        distant.await_starts(new, 2)
        assert new.json("app", "backups", "shop")
        assert {server.fetched[snapshot] for snapshot in others} == {1}
