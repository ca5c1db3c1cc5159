"""Real engines: units start on the standby although the first server and the registry are gone."""

from __future__ import annotations

import pytest

from ...waiting import wait_until
from ..apps.project import RELEASE_S, Project
from ..cluster import argosy_command
from ..network.registries import registry_on
from ..network.site import missing
from .guestbook import servers

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]
COMPOSE = """\
services:
  box: {{image: '{}/box:2', pull_policy: always, command: sleep 1000, restart: always, stop_grace_period: 1s}}
  built: {{image: 'built:1', command: sleep 1000, restart: always, stop_grace_period: 1s}}
"""
LONE = "[Container]\nImage={}/lone:1\nExec=sleep 1000\nNetwork=none\n"


def test_the_very_images_start_without_a_registry(tmp_path):
    def images_on(number):
        return set(site[number].ok("docker", "images", "--all", "--quiet").split())

    def running_on(number):
        ids = site[number].ok("docker", "ps", "--quiet").split()
        return set(site[number].ok("docker", "inspect", "--format={{.Image}}", *ids).split()) if ids else set()

    with servers(tmp_path / "site", 2) as site:
        for number in (1, 2):
            site[number].ok("mount", "--make-shared", "/run")
        site.found(1)
        site.ok("network", "enable", "--mode", "routes")
        with registry_on(site) as registry:
            registry.publish("lone:1", [registry.busybox], {"Env": ["PATH=/bin", "LONE=1"]})
            project = Project(site, "cache")
            (project.folder / "compose.yaml").write_text(COMPOSE.format(registry.host))
            registry.publish("built:1", [registry.busybox], {"Env": ["PATH=/bin", "BUILT=1"]})
            built, archive = f"{registry.host}/built:1", str(site.folder / "built.tar")
            for words in (("pull", built), ("save", "--output", archive, built), ("rmi", built)):
                site[1].ok("docker", *words)
            site.ok("image", "push", "built:1", "--input", archive)
            project.deploy()
            (site.folder / "lone.container").write_text(LONE.format(registry.host))
            site.ok("unit", "start", str(site.folder / "lone.container"))
            site.container("lone.service")
            running = running_on(1)
            for moved in ("box:2", "lone:1"):
                registry.publish(moved, [registry.busybox], {"Env": ["PATH=/bin", f"MOVED={moved}"]})
            site.join(2)
            wanted = {image.removeprefix("sha256:")[:12] for image in running}
            assert len(wanted) == 3
            wait_until("the images on the standby", lambda: wanted <= images_on(2), RELEASE_S, look_s=1.0)
            wait_until("the tag", lambda: site[2].ok("docker", "images", "--quiet", f"{registry.host}/lone:1"))
        site.cut_power(1)
        site.asked = 2
        site.stop_host(2)
        recover = ("cluster", "recover", "--data-dir", str(site.folder / "h2"), "--confirm=h2")
        site[2].ok(argosy_command(), *recover, "--old-machines-are-off", seconds=RELEASE_S)
        site.start(2)
        wait_until("the same images to run", lambda: running_on(2) == running, RELEASE_S, look_s=1.0)
