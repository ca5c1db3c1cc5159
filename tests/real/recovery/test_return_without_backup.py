"""An application without a backup stays stopped after a takeover, until the first server brings its data back."""

from __future__ import annotations

from pathlib import Path

import pytest

from ...waiting import wait_until
from ..apps.project import RELEASE_S
from ..network.site import missing
from .pair import pair

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


def test_it_continues_with_its_data(tmp_path: Path) -> None:
    with pair(tmp_path) as book:
        site = book.site
        book.add_standby()
        book.argosy("machine", "list")
        site.inside("guestbook-db", "sync", "-f", "/var/lib/postgresql/data").check_returncode()
        site.lose(1)
        assert "guestbook: stays stopped" in book.take_over(status=1)
        site.power_on(1, "--join", site.address(2), "--token", site.token())
        wait_until("the standby", lambda: len(site.ready()) == 2, RELEASE_S)
        assert "volume forget" not in site.argosy("app", "status", "guestbook").stdout
        assert not book.lost()
