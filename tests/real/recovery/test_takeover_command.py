"""``argosy cluster takeover`` on two servers with Docker, from a workstation whose first endpoint drops packets."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from argosy_core.rules.rebuild.records import CONFIRMATION
from transport.context import Context

from ..apps.project import RELEASE_S
from ..cluster import output_of, run_argosy
from ..network.site import missing
from .guestbook import servers
from .takeover import install_on_pair

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


def test_the_site_answers_when_the_command_ends(tmp_path: Path) -> None:
    with servers(tmp_path / "site", 2) as site:
        book = install_on_pair(site, tmp_path)
        context = Path(shutil.copy(site.folder / "h1/context.toml", tmp_path))
        assert Context.load(context).endpoints == (site.address(1), site.address(2))
        saved = set(book.acknowledged)
        book.write()
        site.lose(1)

        words = ("--context", str(context), "cluster", "takeover", CONFIRMATION)
        done = run_argosy(site.folder, *words, before=site.operator, seconds=RELEASE_S)
        output = output_of(done)
        print(done.stderr, output)
        site.asked = 2
        assert set(book._request("GET")) == saved
        assert "later writes are lost" in output and "guestbook: running" in output and "book.test" in output
        assert site.running[2].poll() is None and Context.load(context).endpoints == (site.address(2),)
