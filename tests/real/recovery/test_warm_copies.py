"""A real standby follows the backups of the first server with restic."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from ... import restic
from ...waiting import wait_until
from ..apps.project import RELEASE_S
from ..network.site import missing
from .guestbook import servers
from .takeover import install_on_pair

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(bool(missing()), reason=missing())]


def test_the_copy_follows_the_backups_and_outlasts_the_repository(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = restic.wrapper_folder(restic.CURRENT)
    monkeypatch.setattr(restic, "wrapper_folder", lambda _: folder)
    with servers(tmp_path / "site", 2) as site:
        book = install_on_pair(site, tmp_path)

        def copy() -> dict:
            (found,) = json.loads(site.argosy("app", "status", "guestbook", "--json").stdout)["standby_copies"]
            return found

        def has_copy_of(backup: str) -> bool:
            index = site.folder / "h2/warm-copies/index.json"
            entries = json.loads(index.read_text()).values() if index.exists() else ()
            copied = {entry.get("copy", {}).get("backup", "")[: len(backup)] for entry in entries}
            return copied == {backup} and copy()["is_up_to_date"]

        first = book.backups()[-1]
        wait_until("the first copy", lambda: has_copy_of(first), RELEASE_S, 1.0)
        book.write()
        book.argosy("app", "backup", "guestbook")
        second = book.backups()[-1]
        wait_until("the second copy", lambda: has_copy_of(second), RELEASE_S, 1.0)
        assert "Copy on the standby h2: " in book.argosy("app", "status", "guestbook")

        Path(book.repository).rename(tmp_path / "unmounted")
        site.stop_host(2)
        site.start(2)
        wait_until("the reason", lambda: "the standby cannot read" in copy()["reason"], RELEASE_S, 1.0)
        assert copy()["age"] is not None
