"""Writes the README's pictures into ``docs/images``, and all views into the folder that is given."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from ..browser import chromium
from ..real.console.running import console
from .scene import await_kills, troubled_cluster
from .views import take_all, take_for_readme

IMAGES = Path(__file__).parents[2] / "docs" / "images"


def take(url: str, folder: Path) -> None:
    """Take all pictures of the console at a URL."""
    folder.mkdir(parents=True, exist_ok=True)
    with chromium() as browser:
        for path in take_for_readme(browser, url, IMAGES):
            subprocess.run(["pngquant", "--force", "--strip", "--nofs", "--ext", ".png", "128", path], check=True)
        take_all(browser, url, folder)


if __name__ == "__main__":
    with troubled_cluster() as cluster, console(cluster) as address:
        await_kills(cluster, 6)  # the graphs show 15 minutes
        take(address, Path(sys.argv[1]))
