"""Writes the README's pictures into ``docs/images``, and all views into the folder that is given."""

from __future__ import annotations

import sys
from pathlib import Path

from ..browser import chromium
from ..real.console.running import console
from .scene import await_kills, await_requests, cause_trouble, healthy_cluster
from .views import take_all, take_for_manual

if __name__ == "__main__":
    folder = Path(sys.argv[1])
    folder.mkdir(parents=True, exist_ok=True)
    with healthy_cluster() as cluster, console(cluster) as url, chromium() as browser:
        await_requests(cluster)
        take_for_manual(browser, url, "overview")
        cause_trouble(cluster)
        await_kills(cluster, 6)  # the graphs show 15 minutes
        take_for_manual(browser, url, "unit")
        take_all(browser, url, folder)
