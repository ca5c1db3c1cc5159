"""The plan finds the volumes of an image that only a registry has."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network

from ...network.site import missing, running_site
from ...registry import Registry
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


def test_they_are_found_and_stay_when_the_image_cannot_be_examined(tmp_path: Path) -> None:
    with running_site(tmp_path, 1, 0) as site:
        with in_network(site[1].process):
            registry = Registry(volumes=("/data",))
        with registry:
            threading.Thread(target=registry.serve_forever, daemon=True).start()
            try:
                box = Project(site, "cache", TAG="2")
                (box.folder / "compose.yaml").write_text(
                    f"services:\n  box:\n    image: {registry.host}/box:$TAG\n    command: sleep 1000\n"
                )
                assert "/data as cache.box_1_data" in box.start("plan").communicate()[0]
                box.deploy()
                assert [row["volume"] for row in site.json("volume", "list")] == ["cache.box_1_data"]
                plan = box.start("plan", TAG="missing").communicate()[0]
                assert "could not be examined" in plan and "/data as cache.box_1_data" in plan
            finally:
                registry.shutdown()
