"""Real engines, a slow registry that then refuses, and a service that has to move."""

from __future__ import annotations

import re

import pytest

from ...waiting import wait_until
from ..network.registries import registry_on
from ..network.site import missing, running_site
from .project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]
UNIT = "cache-box.service"
COMPOSE = "services:\n  box: {{image: '{}/box:2', command: sleep 1000, restart: always, stop_grace_period: 1s}}\n"


def test_a_service_follows_its_image_and_says_what_it_waits_for(tmp_path):
    def images_on(machine):
        return machine.ok("docker", "images", "--quiet", f"{registry.host}/box").split()

    def await_why(pattern):
        wait_until(pattern, lambda: re.search(pattern, site.ok("unit", "why", UNIT)), look_s=2.0)

    def prune(machine):
        machine.ok("docker", "container", "prune", "--force")
        machine.ok("docker", "image", "prune", "--all", "--force")
        return not images_on(machine)

    def start_without_the_image(machine):
        site.ok("unit", "stop", UNIT)
        # A stop is reported before its container is removed, and until then the engine keeps the image in silence.
        wait_until("the image's removal", lambda: prune(machine), look_s=1.0)
        site.ok("unit", "start", UNIT, "--no-block")

    with running_site(tmp_path, 1, 1) as site, registry_on(site) as registry:
        box = Project(site, "cache")
        (box.folder / "compose.yaml").write_text(COMPOSE.format(registry.host))
        box.deploy()
        first, _ = site.container(UNIT)
        (spare,) = set(site.machines.values()) - {first}
        wait_until("the spare image", lambda: images_on(spare), look_s=1.0)

        registry.is_limited = True
        start_without_the_image(first)
        running = site.container(UNIT)
        assert running[0] is spare, site.ok("unit", "logs", UNIT)

        drain = site.argosy("machine", "drain", spare.name)
        assert drain.returncode == 1 and re.search("toomanyrequests|429", drain.stderr), drain.stderr
        assert site.container(UNIT) == running
        site.ok("machine", "undrain", spare.name)

        start_without_the_image(spare)
        await_why("could not be pulled: .*(toomanyrequests|429)")
        registry.bytes_per_s = 1000.0
        registry.is_limited = False
        await_why(r"fetching the image \S+: [\d.]+[BK] of [\d.]+[KM]")
