"""One site with replicated storage, to which all projects of this package have moved."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ...network.site import Site
from ...pebble import INSTALLED, pebble
from ...storage.site import await_storage, load_images, missing, storage_site
from .stories import ADDRESS, STORIES, Story


@pytest.fixture(scope="package")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    if why := missing():
        pytest.skip(why)
    with storage_site(tmp_path_factory.mktemp("real-files")) as made:
        load_images(made, *{image.name: image for story in STORIES for image in story.images}.values())
        for machine in made.machines.values():
            machine.ok("mount", "--make-shared", "/run")  # as under systemd
        yield made


@pytest.fixture(scope="package")
def stories(site: Site) -> Iterator[dict[str, Story]]:
    """By name.  The ACME server's resolver leads every host name to :data:`ADDRESS`."""
    with pebble(site.folder / "pebble", INSTALLED, (ADDRESS, 80), site.client.address, site.client.command) as acme:
        made = [story(site, acme) for story in STORIES]
        interface = site[1].ok("ip", "-brief", "address", "show", "to", site[1].address).split()[0].partition("@")[0]
        site[1].ok("ip", "address", "add", f"{ADDRESS}/32", "dev", interface)
        for story in made:
            story.compose("up", "--detach")
        for story in made:
            story.write()
        for story in reversed(made):
            story.compose("stop")
        site[1].ok("ip", "address", "delete", f"{ADDRESS}/32", "dev", interface)
        site.ok("ingress", "enable", "--floating-address", ADDRESS)
        await_storage(site)
        for story in made:
            story.move()
        yield {story.name: story for story in made}
